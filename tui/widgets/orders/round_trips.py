"""The statistics of the bot's round trips, from its ledger."""

from __future__ import annotations

from core.model.text.formats import format_amount
from core.model.text.plain_text import plain
from core.observe.ledger.bot_results import BotResults
from tui.view import View
from tui.widgets.orders.trading import figure_rows, sign_style
from tui.widgets.panel import Part, Row, fold


def round_trips_heading(view: View) -> str:
    reading = view.ledger
    if reading.results is None:
        return "Round trips"
    trips = reading.results.statistics.trips
    heading = f"Round trips: {trips.wins:,} of {trips.count:,} won" if trips.count else "Round trips: none yet"
    now = view.snapshot.results
    if now is not None and now.turnover != reading.turnover:
        heading += f" ({max(0, view.now_ns - reading.read_ns) / 1e9:,.0f} s ago)"
    return heading


def round_trip_rows(view: View, width: int, height: int) -> list[Row]:
    """Return the figures that fit in `height` rows, or why there are none."""
    height = max(1, height)
    reading = view.ledger
    if reading.results is None:
        text = f"no ledger: {plain(reading.problem)}; see `tradetui pnl`" if reading.problem else "reading the ledger…"
        return fold((Part(text, "muted"),), width, 0)[:height]
    return figure_rows(_figures(reading.results, view.snapshot.equity), width, height)


def _figures(bot: BotResults, equity: float) -> list[tuple[str, Part]]:
    statistics = bot.statistics
    trips = statistics.trips

    def money(amount: float | None) -> Part:
        if amount is None:
            return Part("–")
        return Part(format_amount(amount, equity, signed=True, brief=True), sign_style(amount))

    figures = [] if bot.is_complete else [("earlier sessions", Part("missing", "warning"))]
    figures.append(("annual return", Part(statistics.annual_return_text)))
    if trips.count:
        figures += [
            ("profit factor", Part(statistics.profit_factor_text)),
            ("average win", money(trips.average_win)),
            ("average loss", money(trips.average_loss)),
        ]
    by_reason = statistics.by_exit_reason.items()
    return figures + [(f"{each.count:,} by {reason}", money(each.profit)) for reason, each in by_reason]
