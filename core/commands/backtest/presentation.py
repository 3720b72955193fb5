"""Presents a backtest: the summary that the command prints, and the JSON, CSV and HTML files."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, Final

import numpy as np

from core.commands.backtest import charts
from core.commands.backtest.grid import Search, in_words
from core.commands.backtest.outcome import ORDER_COLUMNS, BacktestOutcome, FillRule
from core.commands.backtest.period import time_text
from core.commands.backtest.review import material_changes
from core.commands.backtest.search.screen import TRIALS_EXACT
from core.market.market_time import bar_time
from core.model.text.formats import format_amount
from core.model.text.plain_text import Cell, as_cell
from core.observe.ledger.round_trips import ROUND_TRIP_COLUMNS
from core.observe.report.layout import Document, Items, Paragraph, ReportTable, Section, to_html
from core.observe.report.spreadsheet import write_table
from core.observe.report.trading.page import TradingResult, figure_text, result_sections, trip_sections
from core.observe.report.trading.pictures import Curves
from core.session.process.output_file import output_file, write_json
from core.session.settings import ConfigError

ORDERS_SHOWN: Final = 200
TRIPS_IN_NOTEBOOK: Final = 10
_FURTHER_FIGURES: Final = (
    *("average share invested", "Sharpe ratio, annualised", "orders", "of which at the final close"),
    *("turnover", "spread charged, bps", "buy and hold: drawdown"),
)
"""The rows of `summary_rows` that the open part of the page does not show."""


def title(outcome: BacktestOutcome) -> str:
    """Return a heading that names the strategy, its parameters, the data and the period."""
    parameters = f" ({in_words(outcome.parameters)})" if outcome.parameters else ""
    start = outcome.dates[0]
    until = time_text(outcome.data, outcome.period.stop - 1, with_zone=True)
    return f"{outcome.strategy}{parameters} on {outcome.data.spec.name}, {start} to {until}"


def conditions(outcome: BacktestOutcome) -> str:
    """Return a line with the number of bars and the assumptions about the account, fills, fees and liquidity."""
    modelled = f"modelled liquidity, spread {outcome.exchange.liquidity.spread_bps:g} bps"
    ticks = outcome.data.spec.tick_sizes
    tick = " to ".join(as_cell(each) for each in sorted({min(ticks), max(ticks)}))
    quotes = f"{'recorded order books' if outcome.has_books else modelled}; tick {tick}"
    price = "the close"
    if outcome.fill is FillRule.NEXT_OPEN:
        price = "the next bar's open" if outcome.has_opens else "the next close (the data has no opens)"
    line = f"{len(outcome.period):,} bars; {outcome.account} account; fills at {price}; fee {outcome.fee_bps:g} bps"
    line += f"; {quotes}"
    if outcome.start_bars:
        line += f"; start() got {outcome.start_bars:,} of {outcome.period.first:,} earlier bars (see fit_history)"
    return line


def summary_rows(outcome: BacktestOutcome) -> tuple[tuple[str, str], ...]:
    found = outcome.to_dict()
    spread = found["spread_charged_bps"]
    account = found["starting_equity"]
    invested = found["average_invested"]
    return (
        ("final equity", format_amount(found["final_equity"], account)),
        ("return", f"{found['return']:+.2%}"),
        ("annual return", outcome.statistics.annual_return_text),
        ("average share invested", "–" if invested is None else f"{invested:.2%}"),
        ("largest drawdown", f"{found['max_drawdown']:.2%}"),
        ("Sharpe ratio, annualised", "–" if found["bankrupt"] else outcome.curve.sharpe_ratio_told),
        ("orders", f"{found['orders']:,}"),
        ("of which at the final close", f"{found['final_close_orders']:,}"),
        *outcome.statistics.trip_rows(account),
        ("turnover", format_amount(found["turnover"], account)),
        ("fees", format_amount(found["fees"], account)),
        ("spread charged, bps", "–" if spread is None else f"{spread:,.2f}"),
        ("buy and hold: return", f"{found['buy_and_hold_return']:+.2%}"),
        ("buy and hold: drawdown", f"{found['buy_and_hold_max_drawdown']:.2%}"),
        *_fit_rows(outcome.fits_s),
    )


def _fit_rows(fits_s: tuple[float, ...]) -> tuple[tuple[str, str], ...]:
    if not fits_s:
        return ()
    return (("fits", f"{len(fits_s):,}"), ("longest / all fits, seconds", f"{max(fits_s):,.2f} / {sum(fits_s):,.2f}"))


def notes(outcome: BacktestOutcome, search: Search | None) -> list[str]:
    """Return what the user can act on: warnings, failed combinations, and the rules that changed the result."""
    found = list(outcome.warnings)
    if search is not None and (failed := search.failed):
        found.append(
            f"{len(failed):,} of {len(search.trials):,} combinations failed and were left out; with"
            f" {in_words(failed[0].parameters)}: {failed[0].error}"
        )
    if search is not None and (lost := sum(bool(trial.figures.get("bankrupt")) for trial in search.trials)):
        found.append(f"{lost:,} of {len(search.trials):,} combinations went bankrupt in the search, and rank last")
    if search is not None and search.varied and all(each.figures == search.trials[0].figures for each in search.trials):
        found.append(
            "every combination gave the same result, so none was chosen on merit: check that the strategy uses these"
            " parameters, and empty any cache that an earlier backtest has filled"
        )
    return [*found, *material_changes(outcome)]


def search_table(search: Search) -> ReportTable:
    """Return the best combinations, with their figures on the training period."""
    best = [trial for trial in search.trials[:TRIALS_EXACT] if not trial.error]
    formats = {"sharpe": ".2f", "return": "+.2%", "max_drawdown": ".2%", "orders": ","}
    rows = tuple(
        (in_words(trial.parameters), *(format(trial.figures[name], form) for name, form in formats.items()))
        for trial in best
    )
    caption = (
        f"The best {len(best)} of {len(search.trials):,} combinations from {search.dates[0]} to {search.dates[1]}."
        " The first was chosen, and its result is reported on the later bars, which the search did not see."
    )
    if search.estimated:
        caption += f" These rows are exact; {search.estimated:,} worse combinations were only estimated."
    return ReportTable(("parameters", "Sharpe ratio", "return", "largest drawdown", "orders"), rows, caption)


def to_dict(outcome: BacktestOutcome, search: Search | None) -> dict[str, Any]:
    """Return what `--json` writes, including the parameter search if there was one."""
    return outcome.to_dict() | ({} if search is None else {"grid": search.to_dict()})


def _trading_result(outcome: BacktestOutcome, warnings: list[str]) -> TradingResult:
    found = outcome.to_dict()
    equity = outcome.curve.equity
    account = found["starting_equity"]
    curves = Curves(
        times_ns=outcome.times_ns,
        growth=equity / account,
        held=1.0 + outcome.buy_and_hold(),
        invested=np.divide(outcome.curve.exposure, equity, out=np.zeros(len(equity)), where=equity > 0.0),
    )
    return TradingResult(
        account=account,
        final_equity=found["final_equity"],
        profit=found["final_equity"] - account,
        total_return=found["return"],
        is_bankrupt=found["bankrupt"],
        fees=found["fees"],
        curves=curves,
        statistics=outcome.statistics,
        trips=outcome.round_trips,
        conditions=f"{conditions(outcome)}.",
        warnings=warnings,
        figures=(*(row for row in summary_rows(outcome) if row[0] in _FURTHER_FIGURES), *_fit_rows(outcome.fits_s)),
    )


def _orders_table(outcome: BacktestOutcome) -> ReportTable | Paragraph:
    def text(name: str, cell: Cell) -> str:
        if cell is None or isinstance(cell, str):
            return cell or ""
        return format_amount(cell, outcome.curve.equity[0]) if name == "fee" else figure_text(cell, digits=8)

    rows = tuple(tuple(map(text, ORDER_COLUMNS, row)) for row in islice(outcome.order_rows(), ORDERS_SHOWN))
    count = len(outcome.orders)
    caption = f"The first {len(rows)} of {count:,}; `--orders FILE` has them all." if len(rows) < count else ""
    columns = tuple(name.replace("_", " ") for name in ORDER_COLUMNS)
    return ReportTable(columns, rows, caption, text_columns=4) if rows else Paragraph("No order was sent.")


def document_of(outcome: BacktestOutcome, search: Search | None, *, in_notebook: bool = False) -> Document:
    """Return the page of a backtest. A notebook's has fewer round trips, and no orders."""
    result = _trading_result(outcome, notes(outcome, search))
    sections = list(result_sections(result))
    if search is not None:
        heat_map = [charts.heat_map(search)] if len(search.varied) > 1 else []
        chosen = Paragraph(
            f"The parameters are the best of {len(search.trials):,} combinations, on bars before those above."
        )
        sections.append(Section("Parameter search", (chosen, *heat_map)))
        sections.append(Section("The best combinations", (search_table(search),), is_folded=True))
    changes = tuple(change.sentence() for change in outcome.changes)
    changed = Items(changes) if changes else Paragraph("No order was cut, vetoed, denied or left unfilled.")
    sections.append(Section("Changed trades", (changed,), is_folded=True))
    sections.append(Section("Prices and fills", (charts.fills_picture(outcome),), is_folded=True))
    time_of = partial(bar_time, outcome.data)
    if in_notebook:
        sections += trip_sections(result, time_of, "result.round_trip_rows", TRIPS_IN_NOTEBOOK)
    else:
        sections += trip_sections(result, time_of, "--round-trips FILE")
        sections.append(Section("Orders", (_orders_table(outcome),), is_folded=True))
    return Document("Backtest", title(outcome), tuple(sections))


@dataclass(frozen=True, slots=True)
class Outputs:
    """The files to write; each field has the name of its flag."""

    json: Path | None = None
    orders: Path | None = None
    html: Path | None = None
    round_trips: Path | None = None

    def check(self, inputs: Iterable[Path]) -> None:
        """Raise ConfigError if a file cannot be written, or would overwrite one of `inputs` or another output."""
        taken = {path.resolve(): "an input of this backtest" for path in inputs}
        for name, path in asdict(self).items():
            flag = name.replace("_", "-")
            if path is None:
                continue
            try:
                output_file(str(path))
            except argparse.ArgumentTypeError as error:
                raise ConfigError(f"--{flag}: {error}") from None
            if path.resolve() in taken:
                raise ConfigError(f"--{flag} {path} would overwrite {taken[path.resolve()]}; name another file")
            taken[path.resolve()] = f"the file of --{flag}"

    def write(self, outcome: BacktestOutcome, search: Search | None) -> None:
        """Write the files. Raises OSError and SessionError."""
        if self.json is not None:
            write_json(self.json, to_dict(outcome, search))
        if self.orders is not None:
            write_table(self.orders, ORDER_COLUMNS, outcome.order_rows(), overwrite=True)
        if self.round_trips is not None:
            write_table(self.round_trips, ROUND_TRIP_COLUMNS, outcome.round_trip_rows(), overwrite=True)
        if self.html is not None:
            self.html.write_text(to_html(document_of(outcome, search)), encoding="utf-8")
