"""Presents a bot's ledger as the text and the JSON of `tradetui pnl`."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict
from decimal import Decimal
from typing import Any, Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

from core.market.market_time import market_time
from core.model.closed_trades import UNKNOWN_REASON
from core.model.text.formats import amount_decimals, format_amount
from core.model.text.plain_text import Cell, plain
from core.observe.ledger.records import ZERO, Entry
from core.observe.ledger.totals import Ledger
from core.observe.ledger.trade_statistics import TripResults
from core.observe.report.trading.page import figure_text
from core.session.process.consoles import remarks

LISTED_MAX: Final = 10
"""How many round trips and stop orders are printed."""
PERIODS_MAX: Final = 14
"""How many days are printed. With more days, this many months are."""


class Earnings:
    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._fills = ledger.fills
        self._account = float(ledger.first_equity + ledger.transferred)
        profits = defaultdict(list)
        for trip in ledger.round_trips:
            profits[trip.symbol].append(trip.profit)
        self._trips = {symbol: TripResults.of(profits[symbol]) for symbol in ledger.symbols}
        self._symbols = {name: each for name, each in ledger.symbols.items() if each.position or each.paid or each.fees}

    def show(self, console: Console) -> None:
        ledger = self._ledger
        for text in ledger.missing:
            remarks(console).print(Text(plain(f"not included: {text}"), "yellow"))
        _print_lines(console, self._totals())
        if ledger.round_trips:
            _print_table(console, ("round trips", ""), ledger.statistics.trip_rows(self._account))
        self._show_symbols(console)
        self._show_periods(console)
        self._show_trips(console)
        console.print()
        _print_lines(console, (*self._stop_lines(), *self._fee_lines(), *ledger.records[-1].notes))

    def to_dict(self) -> dict[str, Any]:
        """Return what `--json` writes. A field that `backtest --json` also has means the same there."""
        ledger = self._ledger
        history = ledger.history
        return {
            "from": self._time(ledger.began_ns),
            "until": self._time(history.times_ns.item(-1)),
            "sessions": [record.name for record in ledger.records],
            "not_included": list(ledger.missing),
            "starting_equity": float(ledger.first_equity),
            "transfers": float(ledger.transferred),
            "profit": float(ledger.profit),
            "final_equity": float(ledger.equity),
            "return": ledger.total_return,
            **ledger.statistics.to_dict(),
            "buy_and_hold_return": ledger.buy_and_hold_return,
            "turnover": float(ledger.turnover),
            "fees": float(ledger.fees),
            "slippage_bps": ledger.slippage_bps,
            "by_symbol": {symbol: self._symbol_fields(symbol) for symbol in self._symbols},
            "by_month": [asdict(each) for each in ledger.by_period("M")],
            "by_day": [asdict(each) for each in ledger.by_period("D")],
            "warnings": list(ledger.records[-1].notes[1:]),
        }

    def trip_rows(self) -> Iterator[tuple[Cell, ...]]:
        return (trip.row(self._time) for trip in self._ledger.round_trips)

    def _symbol_fields(self, symbol: str) -> dict[str, float]:
        totals = self._symbols[symbol]
        return {
            "position": float(totals.position),
            "price": float(totals.price),
            "profit": float(totals.profit),
            "round_trips": self._trips[symbol].count,
            "winning_round_trips": self._trips[symbol].wins,
            "fees": float(totals.fees),
            "turnover": float(totals.turnover),
            "slippage": totals.slippage,
        }

    def _totals(self) -> Iterator[str]:
        ledger = self._ledger
        count = len(ledger.records)
        sessions = f"in {count:,} sessions" if count > 1 else "in one session"
        since = market_time(ledger.began_ns, with_zone=True)
        yield f"since {since}, {sessions}, from an equity of {self._money(ledger.first_equity)}"
        gain = "" if ledger.total_return is None else f" ({ledger.total_return:+.2%})"
        yield f"equity {self._money(ledger.equity)}, profit {self._money(ledger.profit, signed=True)}{gain}"
        decimals = amount_decimals(self._account)
        if transfers := sum(1 for each in ledger.transfers if each.quantity or round(each.cash, decimals)):
            worth = self._money(ledger.transferred, signed=True)
            yield f"transfers, such as deposits and trades by hand: {transfers:,}, worth {worth}; they are not profit"
        statistics = ledger.statistics
        held = "unknown" if ledger.buy_and_hold_return is None else f"{ledger.buy_and_hold_return:+.2%}"
        yield f"annual return {statistics.annual_return_text}; buy and hold, in all: {held}"
        curve = statistics.curve
        yield f"largest drawdown {self._money(curve.max_drawdown_amount)} ({curve.max_drawdown:.2%})"
        trips = statistics.trips
        closed = f"{trips.wins:,} of {trips.count:,} round trips won, with a profit of {self._signed(trips.profit)}"
        rest = float(ledger.profit) - trips.profit
        if not trips.count:
            closed = "no round trip has ended yet"
        elif round(rest, decimals):
            closed += f"; open positions and all else made {self._signed(rest)}"
        yield closed
        if ledger.slippage_bps is not None:
            yield (
                f"turnover {self._money(ledger.turnover)}; fees {self._money(ledger.fees)}; slippage "
                f"{ledger.slippage_bps:.2f} bp against the quote at decision time"
            )

    def _show_symbols(self, console: Console) -> None:
        rows = [
            (
                symbol,
                figure_text(totals.position),
                self._signed(totals.profit),
                f"{self._trips[symbol].wins:,} of {self._trips[symbol].count:,}",
                self._money(totals.fees),
                self._money(totals.turnover),
                self._money(totals.slippage),
            )
            for symbol, totals in self._symbols.items()
        ]
        _print_table(console, ("symbol", "position", "profit", "trips won", "fees", "turnover", "slippage"), rows)

    def _show_periods(self, console: Console) -> None:
        name = "day"
        periods = self._ledger.by_period("D")
        if len(periods) > PERIODS_MAX:
            name = "month"
            periods = self._ledger.by_period("M")
        rows = [(each.name, self._signed(each.profit), self._money(each.equity)) for each in periods[-PERIODS_MAX:]]
        if earlier := periods[:-PERIODS_MAX]:
            profit = sum(each.profit for each in earlier)
            rows.insert(0, ("earlier", self._signed(profit), self._money(earlier[-1].equity)))
        _print_table(console, (name, "profit", "equity"), rows)

    def _show_trips(self, console: Console) -> None:
        trips = self._ledger.round_trips
        rows = [
            (
                self._time(trip.exit_ns),
                trip.symbol,
                figure_text(trip.side * trip.quantity),
                figure_text(trip.entry_value / trip.quantity, digits=6),
                figure_text(trip.exit_value / trip.quantity, digits=6),
                self._signed(trip.profit),
                trip.exit_reason,
            )
            for trip in trips[-LISTED_MAX:]
        ]
        _print_table(console, ("closed", "symbol", "quantity", "entry", "exit", "profit", "reason"), rows)
        if len(trips) > LISTED_MAX:
            console.print(f"these are the last {LISTED_MAX} round trips; --round-trips FILE writes all {len(trips):,}")

    def _stop_lines(self) -> Iterator[str]:
        """List the stop orders that traded, because they may do so while nobody watches."""
        orders: defaultdict[tuple[str, Decimal, int], list[Entry]] = defaultdict(list)
        for fill in self._fills:
            if fill.trigger is not None:
                orders[fill.symbol, fill.trigger, fill.bar].append(fill)
        if orders:
            listed = f". The last {LISTED_MAX} follow" if len(orders) > LISTED_MAX else ""
            yield f"stop orders that traded: {len(orders):,}; their slippage is measured from the trigger{listed}"
        for (symbol, trigger, _), fills in list(orders.items())[-LISTED_MAX:]:
            quantity = sum((each.quantity for each in fills), ZERO)
            price = sum(each.quantity * each.price for each in fills) / quantity
            last = fills[-1]
            stop = "stop (kind unknown)" if last.reason == UNKNOWN_REASON else last.reason
            verb = "bought" if quantity > 0 else "sold"
            yield (
                f"  {market_time(last.time_ns, with_zone=True)}: {stop} at {figure_text(trigger)} "
                f"{verb} {figure_text(abs(quantity))} {symbol} at {figure_text(price, 8)}"
            )

    def _fee_lines(self) -> Iterator[str]:
        groups: defaultdict[tuple[bool | None, str], list[Entry]] = defaultdict(list)
        for fill in self._fills:
            groups[fill.is_maker, "" if fill.commission is None else fill.commission.asset].append(fill)
        for (is_maker, asset), fills in groups.items():
            role = {True: "as maker", False: "as taker", None: "whose asset and role are not on record"}[is_maker]
            fees = sum(each.fee for each in fills)
            turnover = sum(abs(each.quantity) * each.price for each in fills)
            amount = self._money(fees)
            if asset:
                amount = f"{figure_text(sum(each.commission.amount for each in fills if each.commission))} {asset}"
            yield f"fees {role}: {amount}, {fees / turnover:.3%} of {self._money(turnover)}"

    def _time(self, time_ns: int) -> str:
        return market_time(time_ns, daily=False if self._ledger.is_live else None)

    def _money(self, amount: float | Decimal, *, signed: bool = False) -> str:
        return format_amount(amount, self._account, signed=signed)

    def _signed(self, amount: float | Decimal) -> str:
        return self._money(amount, signed=True)


def _print_lines(console: Console, lines: Iterable[str]) -> None:
    for line in lines:
        console.print(Text(plain(line)))


def _print_table(console: Console, columns: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    if not rows:
        return
    table = Table(box=None, pad_edge=False)
    for at, name in enumerate(columns):
        table.add_column(name, no_wrap=True, justify="right" if at else "left")
    for row in rows:
        table.add_row(*(Text(plain(cell)) for cell in row))
    # Rich would cut the last digits of a table that is wider than the terminal.
    table.width = console.measure(table, options=console.options.update_width(sys.maxsize)).maximum
    console.print()
    console.print(table, crop=False)
