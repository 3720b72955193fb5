"""Lays out what a strategy earned: one sentence, its equity against buy and hold, and its trades."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import numpy as np

from core.model.text.formats import format_amount
from core.model.text.plain_text import counted
from core.observe.ledger.round_trips import RoundTrip
from core.observe.ledger.trade_statistics import TradeStatistics, TripResults
from core.observe.report.layout import Block, Headline, Items, Note, Paragraph, ReportTable, Section, Tiles
from core.observe.report.trading.pictures import Curves, equity_picture, trades_picture

TRIPS_SHOWN: Final = 200
WARNING_WORDS_MAX: Final = 160
"""How many words of warnings stand on the open page. Further warnings are folded."""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class TradingResult:
    """What a bot or a backtest earned. Money is in the quote currency, and returns are fractions."""

    account: float
    """The equity that was put in, which sets the decimals of all amounts."""
    final_equity: float
    profit: float
    total_return: float | None
    """None if there was no equity at the start."""
    fees: float
    curves: Curves
    statistics: TradeStatistics
    trips: Sequence[RoundTrip]
    conditions: str
    """A sentence on the prices and costs behind the figures."""
    warnings: Sequence[str] = ()
    is_bankrupt: bool = False
    figures: tuple[tuple[str, str], ...]
    """A label and a text for each further figure."""

    def money(self, amount: float | None, *, signed: bool = False) -> str:
        return "–" if amount is None else format_amount(amount, self.account, signed=signed)


def result_sections(result: TradingResult) -> tuple[Section, ...]:
    """Return the opening section, the warnings, the trades, and the folded figures."""
    opening: list[Block] = [Headline(result_sentence(result))]
    if result.warnings:
        warnings = "warning" if len(result.warnings) == 1 else f"{len(result.warnings):,} warnings"
        opening.append(Paragraph(f"Read the {warnings} below before you rely on this result."))
    opening += [_account_tiles(result), equity_picture(result.curves), Note(result.conditions)]
    return (
        Section("", tuple(opening)),
        *_warning_sections(result.warnings),
        Section("Trades", _trade_blocks(result)),
        Section("Further figures", (ReportTable(("", ""), result.figures),), is_folded=True),
    )


def result_sentence(result: TradingResult) -> str:
    verb = "lost" if result.profit < 0.0 else "earned"
    sentence = f"The strategy {verb} {result.money(abs(result.profit))}"
    if result.is_bankrupt:
        sentence += " and went bankrupt"
    if result.total_return is not None:
        sentence += f": {result.total_return:+,.2%}"
        if result.curves.held is not None:
            sentence += f", against {result.curves.held[-1] - 1.0:+,.2%} for buy and hold"
    return f"{sentence}."


def _account_tiles(result: TradingResult) -> Tiles:
    statistics = result.statistics
    profit = ("profit", result.money(result.profit, signed=True))
    has_annual_return = statistics.curve.annual_return is not None
    return Tiles(
        (
            ("final equity", result.money(result.final_equity)),
            ("annual return", statistics.annual_return_text) if has_annual_return else profit,
            ("largest drawdown", f"{statistics.curve.max_drawdown:.2%}"),
            ("fees", result.money(result.fees)),
        )
    )


def _warning_sections(warnings: Sequence[str]) -> list[Section]:
    words = np.cumsum([len(each.split()) for each in warnings])
    shown = max(1, int(np.searchsorted(words, WARNING_WORDS_MAX, side="right")))
    sections = [Section("Warnings", (Items(tuple(warnings[:shown])),))] if warnings else []
    if rest := tuple(warnings[shown:]):
        sections.append(Section(counted(len(rest), "further warning"), (Items(rest),), is_folded=True))
    return sections


def _trade_blocks(result: TradingResult) -> tuple[Block, ...]:
    statistics = result.statistics
    trips = statistics.trips
    if not trips.count:
        return (Paragraph("No round trip has ended."),)
    tiles = (
        ("round trips won", f"{trips.wins:,} of {trips.count:,}"),
        ("profit factor", statistics.profit_factor_text),
        ("average win", result.money(trips.average_win, signed=True)),
        ("average loss", result.money(trips.average_loss, signed=True)),
    )
    rows = [_results_row(reason, each, result) for reason, each in statistics.by_exit_reason.items()]
    rest = result.money(result.profit - trips.profit, signed=True)
    if rest != result.money(0.0, signed=True):
        rows.append(("open positions and all else", "", "", rest))
    if len(rows) > 1:
        rows.append(("total", f"{trips.count:,}", f"{trips.win_rate:.0%}", result.money(result.profit, signed=True)))
    return (
        Tiles(tiles),
        trades_picture(np.array([trip.profit for trip in result.trips])),
        ReportTable(("exit by", "trips", "won", "profit"), tuple(rows), wrapped=(0,)),
    )


def _results_row(name: str, trips: TripResults, result: TradingResult) -> tuple[str, ...]:
    return name, f"{trips.count:,}", f"{trips.win_rate:.0%}", result.money(trips.profit, signed=True)


def trip_sections(
    result: TradingResult, time_text: Callable[[int], str], where_all: str, count: int = TRIPS_SHOWN
) -> tuple[Section, ...]:
    """Return the folded lists of round trips: by instrument, and the last `count`. `where_all` names the whole list."""
    if not result.trips:
        return ()
    profits = defaultdict(list)
    for trip in result.trips:
        profits[trip.symbol].append(trip.profit)
    ranked = sorted(profits, key=lambda symbol: -sum(profits[symbol]))
    symbols = tuple(_results_row(symbol, TripResults.of(profits[symbol]), result) for symbol in ranked)
    rows = tuple(_trip_row(trip, result, time_text) for trip in reversed(result.trips[-count:]))
    columns = ("instrument", "side", "entry", "exit", "exit by", "bars", "quantity", "entry price", "exit price")
    caption = "The newest comes first."
    if len(rows) < len(result.trips):
        caption = f"The last {len(rows):,} of {len(result.trips):,}, the newest first; `{where_all}` has them all."
    listing = ReportTable((*columns, "fees", "profit", "return"), rows, caption, text_columns=5)
    by_symbol = ReportTable(("instrument", "trips", "won", "profit"), symbols)
    return (
        Section("Round trips by instrument", (by_symbol,), is_folded=True),
        Section("Round trips", (listing,), is_folded=True),
    )


def _trip_row(trip: RoundTrip, result: TradingResult, time_text: Callable[[int], str]) -> tuple[str, ...]:
    return (
        trip.symbol,
        "long" if trip.side > 0 else "short",
        time_text(trip.entry_ns),
        time_text(trip.exit_ns),
        trip.exit_reason,
        f"{trip.bars:,}",
        figure_text(trip.quantity),
        figure_text(trip.entry_value / trip.quantity, digits=6),
        figure_text(trip.exit_value / trip.quantity, digits=6),
        result.money(trip.fees),
        result.money(trip.profit, signed=True),
        f"{trip.profit / trip.entry_value:+.2%}",
    )


def figure_text(number: float | Decimal, digits: int = 10) -> str:
    """Format a quantity or a price without an exponent."""
    return f"{Decimal(f'{number:.{digits}g}').normalize():,f}"
