"""`tradetui pnl`: a session's profit and loss, by instrument."""

from __future__ import annotations

import argparse
import sys
from math import floor, log10
from typing import TYPE_CHECKING, SupportsFloat

from rich.console import Console
from rich.table import Table

from core.commands.arguments import Commands, add_command
from core.commands.hosts.gather import add_local_flag, gathered
from core.commands.session_argument import NEWEST, add_session_argument, newest_session
from core.formats import amount_decimals, format_amount
from core.runtime.consoles import remarks
from core.runtime.errors import SessionError
from core.runtime.hosts.records import Part

if TYPE_CHECKING:
    from core.runtime.session import Session

_COLUMNS = (
    "Columns: 'FIFO' is realised profit after fees; 'average' is realised profit at average cost, before fees; "
    "'open' is unrealised profit after entry fees, from the price 'at' of the lots that FIFO leaves open; "
    "'slip' is the cost relative to the mid price at the order's market step"
)


def add_pnl_command(commands: Commands) -> None:
    pnl = add_command(
        commands,
        "pnl",
        "show the profit, drawdown, turnover, hit rate and slippage of a session",
        example="tradetui pnl first",
    )
    add_session_argument(pnl, NEWEST)
    add_local_flag(pnl)
    pnl.set_defaults(run=_pnl)


def _pnl(arguments: argparse.Namespace, console: Console) -> int:
    session = newest_session(arguments.session, console)
    with gathered(session, trading_parts(session), console, local=arguments.local) as found:
        found.warn(console)
        show_performance(found.session, console, found.last_step)
    return 0


def trading_parts(session: Session) -> tuple[Part, ...]:
    """Return the parts of the members' records from which profit and loss are computed."""
    settings = session.settings()
    trades = (Part.LOG, Part.JOURNAL) if settings.venue_address else (Part.VENUE,)
    return (*trades, Part.PRICES) if settings.market else trades


def show_performance(session: Session, console: Console, last_step: int | None = None) -> None:
    """Print the session's profit and loss up to `last_step`, by default the last one in its recording.

    Raises SessionError if its record of trades is missing or damaged.
    """
    from core.accounting.stop_trades import stop_trade_lines
    from core.accounting.trading_record import last_recorded_step, performance_of
    from core.gateway.release import GatewayJournalError
    from core.market.live.live_bars import LiveBars
    from core.model.market_time import market_time, step_time_ns
    from core.recorder.recording import RecordingError
    from core.runtime.session.market import market_data
    from core.venue.journal import JournalError
    from core.venue.process import journal_path

    settings = session.settings()
    if not settings.venue_address and session.is_spread() and not journal_path(session.directory / "venue").exists():
        raise SessionError("the trades are recorded on the gateway's host, and its records could not be fetched")
    data = market_data(session, settings, with_steps=True)
    spec = data.spec
    try:
        unknown = "the recording holds no cycle"
        last_step = last_recorded_step(session) if last_step is None else last_step
    except RecordingError as error:
        last_step, unknown = -1, str(error)
    try:
        found, commissions = performance_of(session, settings, data, last_step)
    except (OSError, ValueError, JournalError, GatewayJournalError) as error:
        raise SessionError(f"{session.directory.name}: {error}") from error
    account = found.starting_cash * spec.quantum

    def money(quanta: SupportsFloat, *, signed: bool = False, brief: bool = False) -> str:
        return format_amount(float(quanta) * spec.quantum, account, signed=signed, brief=brief)

    table = Table(box=None, pad_edge=False)
    table.add_column("instrument", no_wrap=True)
    for name in ("position", "at", "FIFO", "average", "open", "fees", "turnover", "slip"):
        table.add_column(name, no_wrap=True, justify="right")
    for name, tick_size, lot_size, row in zip(
        spec.symbols, spec.tick_sizes, spec.lot_sizes, found.instruments, strict=True
    ):
        if not (row.turnover or row.position_lots or row.realised_fifo):
            continue
        amounts = (row.realised_fifo, row.realised_average_cost, row.unrealised, row.fees, row.turnover, row.slippage)
        entry = _price(row.entry_ticks * tick_size) if row.position_lots else "-"
        cells = [money(each, brief=True) for each in amounts]
        table.add_row(name, f"{row.position_lots * lot_size:,.10g}", entry, *cells)
    # Rich would cut the last digits of a table that is wider than the terminal.
    table.width = console.measure(table, options=console.options.update_width(sys.maxsize)).maximum
    console.print(table, crop=False)
    profit = found.equity - found.starting_cash
    console.print(
        f"equity {money(found.equity)}, profit {money(profit)}; largest drawdown {money(found.drawdown)}"
        f" ({found.drawdown_fraction:.2%}); turnover {money(found.turnover)}; {found.winning_trades} of"
        f" {found.closed_trades} closed trades won ({found.hit_rate:.1%}); slippage {found.slippage_bps:.2f} bp against"
        " the quote at decision time"
    )
    for line in stop_trade_lines(session, data, found.stop_trades):
        console.print(line, markup=False)
    if found.transfers:
        net = money(found.transferred, signed=True)
        text = f"transfers, such as deposits and trades by hand: {found.transfers:,}, worth {net}"
        console.print(f"{text}; that amount counts in equity, but not in profit or drawdown")
    valued = f"open positions are valued at the close of step {found.step:,}"
    valued += f" ({market_time(step_time_ns(data, found.step), with_zone=True)})"
    if last_step < 0:
        valued += f", the last with an order; equity and drawdown leave out any later steps, because {unknown}"
    if spec.is_live and len(data.ts_ns) <= data.layout.first_trading_row:
        valued = "no bar of this session is recorded, so open positions are valued at the last close before it began"
    console.print(valued, markup=False)
    if isinstance(data.events, LiveBars):
        known = data.events.known(0, data.layout.row_of(found.step) + 1)
        for name, row, is_known in zip(spec.symbols, found.instruments, known.T, strict=True):
            if row.position_lots and not is_known[-1]:
                stale = f"the price of {name} is stale: its last {int(is_known[::-1].argmax()):,} bars are unknown"
                console.print(stale, markup=False, style="yellow")
    for paid in commissions:
        rate = f"{paid.quanta / paid.turnover:.3%} of {money(paid.turnover)}"
        amount = f"{paid.amount:,.8g} {paid.asset}" if paid.asset else format_amount(paid.amount, account)
        text = f"fees as {'maker' if paid.is_maker else 'taker'}: {amount}, {rate}"
        console.print(text, markup=False)
    if round(found.rounding * spec.quantum, amount_decimals(account)):
        text = f"rounding to whole lots and ticks changed profit by {money(-found.rounding, signed=True)}"
        console.print(f"{text}; a leftover fraction of a lot stays in the account, but is not valued")
    remarks(console).print(_COLUMNS, style="dim")


def _price(price: float) -> str:
    """Format a price with two decimals, or with four significant digits if it is below 1."""
    return f"{price:,.{2 if price >= 1 else 3 - floor(log10(price))}f}"
