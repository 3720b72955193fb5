"""Presents a backtest: the summary that the command prints, and the JSON, CSV and HTML files."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from core.backtest.grid import Search, in_words
from core.backtest.outcome import ORDER_COLUMNS, BacktestOutcome, FillRule
from core.report.layout import Block, Document, Figure, Headline, Items, Paragraph, ReportTable, Section, to_html
from core.report.spreadsheet import as_cell, write_table
from core.runtime.output_file import output_file, write_json
from core.runtime.settings import ConfigError

TRIALS_SHOWN: Final = 10
ORDERS_SHOWN: Final = 200


def title(outcome: BacktestOutcome) -> str:
    """Return a heading that names the strategy, its parameters, the data and the period."""
    parameters = f" ({in_words(outcome.parameters)})" if outcome.parameters else ""
    start, until = outcome.dates
    return f"{outcome.strategy}{parameters} on {outcome.data.spec.name}, {start} to {until}"


def conditions(outcome: BacktestOutcome) -> str:
    """Return a line with the number of bars and the assumptions about fills, fees and liquidity."""
    recorded = outcome.data.spec.has_depth and outcome.fill is FillRule.CLOSE
    quotes = (
        "recorded order books"
        if recorded
        else f"modelled liquidity, spread {outcome.exchange.liquidity.spread_bps:g} bps"
    )
    price = "the close"
    if outcome.fill is FillRule.NEXT_OPEN:
        price = "the next bar's open" if outcome.has_opens else "the next close (the data has no opens)"
    return f"{len(outcome.period):,} bars; fills at {price}; fee {outcome.fee_bps:g} bps; {quotes}"


def summary_rows(outcome: BacktestOutcome) -> tuple[tuple[str, str], ...]:
    found = outcome.figures()
    return (
        ("final equity", f"{found['final_equity']:,.2f}"),
        ("return", f"{found['return']:+.2%}"),
        ("largest drawdown", f"{found['max_drawdown']:.2%}"),
        ("Sharpe ratio, annualised", outcome.curve.sharpe_ratio_told),
        ("orders", f"{found['orders']:,}"),
        ("of which at the final close", f"{found['final_close_orders']:,}"),
        ("winning / all round trips", f"{found['winning_round_trips']:,} / {found['round_trips']:,}"),
        ("turnover", f"{found['turnover']:,.2f}"),
        ("fees", f"{found['fees']:,.2f}"),
    )


def notes(outcome: BacktestOutcome, search: Search | None) -> list[str]:
    """Return notes for the user: rules that reduced or blocked orders, warnings, and failed parameter combinations."""
    found = [*(change.sentence() for change in outcome.changes), *outcome.warnings]
    if search is not None and (failed := search.failed):
        found.append(
            f"{len(failed):,} of {len(search.trials):,} combinations failed and were left out; with"
            f" {in_words(failed[0].parameters)}: {failed[0].error}"
        )
    return found


def search_table(search: Search) -> ReportTable:
    """Return the best combinations, with their figures on the training period."""
    best = [trial for trial in search.trials[:TRIALS_SHOWN] if not trial.error]
    formats = {"sharpe": ".2f", "return": "+.2%", "max_drawdown": ".2%", "orders": ","}
    rows = tuple(
        (in_words(trial.parameters), *(format(trial.figures[name], form) for name, form in formats.items()))
        for trial in best
    )
    caption = (
        f"The best {len(best)} of {len(search.trials):,} combinations from {search.dates[0]} to {search.dates[1]}."
        " The first was chosen, and its result is reported on the later bars, which the search did not see."
    )
    return ReportTable(("parameters", "Sharpe ratio", "return", "largest drawdown", "orders"), rows, caption)


def to_dict(outcome: BacktestOutcome, search: Search | None) -> dict[str, Any]:
    """Return what `--json` writes, including the parameter search if there was one."""
    return outcome.to_dict() | ({} if search is None else {"grid": search.to_dict()})


def document_of(outcome: BacktestOutcome, search: Search | None) -> Document:
    found, held = outcome.figures(), f"buy and hold {outcome.buy_and_hold()[-1]:+,.2%}"
    plotted = (
        "Equity in the quote currency, drawdown from its peak, and the value of all positions. Buy and hold spends"
        " the starting equity on equal amounts of all instruments at the first close, without fees or limits."
    )
    result: list[Block] = [
        Headline(f"Return {found['return']:+.2%} ({held}), largest drawdown {found['max_drawdown']:.2%}."),
        Figure("earned", plotted),
        ReportTable(("", ""), summary_rows(outcome), f"{conditions(outcome)}."),
    ]
    said = tuple(notes(outcome, search))
    changed = Items(said) if said else Paragraph("No order was cut, vetoed, denied or left unfilled.")
    shown = zip(range(ORDERS_SHOWN), outcome.order_rows(), strict=False)
    rows = tuple(tuple(cell if isinstance(cell, str) else as_cell(cell) for cell in row) for _, row in shown)
    caption = f"The first {len(rows)} of {found['orders']:,} orders; --orders writes all of them as CSV."
    orders = ReportTable(ORDER_COLUMNS, rows, caption if len(rows) < found["orders"] else "", text_columns=4)
    return Document(
        "Backtest",
        title(outcome),
        (
            Section("Result", tuple(result)),
            Section("Changed trades and warnings", (changed,)),
            *(() if search is None else (Section("Parameter search", (search_table(search),)),)),
            Section("Orders", (orders if rows else Paragraph("The strategy sent no orders."),)),
        ),
    )


@dataclass(frozen=True, slots=True)
class Outputs:
    """The files to write; each field has the name of its flag."""

    json: Path | None = None
    orders: Path | None = None
    html: Path | None = None

    def check(self, inputs: Iterable[Path]) -> None:
        """Raise ConfigError if a file cannot be written, or would overwrite one of `inputs` or another output."""
        taken = {path.resolve(): "an input of this backtest" for path in inputs}
        for flag, path in asdict(self).items():
            if path is None:
                continue
            try:
                output_file(str(path))
            except argparse.ArgumentTypeError as error:
                raise ConfigError(f"--{flag}: {error}") from None
            if path.resolve() in taken:
                raise ConfigError(f"--{flag} {path} would overwrite {taken[path.resolve()]}; name another file")
            taken[path.resolve()] = f"the file of --{flag}"

    def write(self, outcome: BacktestOutcome, search: Search | None) -> list[str]:
        """Write the files, and return any warnings for the user. Raises OSError and SessionError."""
        if self.json is not None:
            write_json(self.json, to_dict(outcome, search))
        if self.orders is not None:
            write_table(self.orders, ORDER_COLUMNS, outcome.order_rows(), overwrite=True)
        if self.html is None:
            return []
        from core.report.plots import PlotLibraryError, draw_equity  # it imports the reports of swarms too

        plots, problems = {}, []
        try:
            plots = draw_equity(outcome.curve, outcome.times_ns, outcome.buy_and_hold())
        except PlotLibraryError as error:
            problems.append(f"{self.html} was written without its plot: {error}")
        self.html.write_text(to_html(document_of(outcome, search), plots), encoding="utf-8")
        return problems
