"""Ranks spans by cost, with their percentiles, the gain from halving each, and a toggle to try."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf, isfinite

from core.analysis.adviser.next_key import is_off
from core.analysis.percentiles import Percentiles
from core.analysis.statistics import SpanRow
from core.analysis.what_if import amdahl, shortened_spans
from core.model.toggles import Toggles, pressed
from tui.figures import milliseconds, percent, shortened
from tui.view import View
from tui.widgets.columns import DrawnColumn, drawn_only, figures, table_rows
from tui.widgets.panel import Part, Row
from tui.widgets.spans import HIDDEN_SHARE
from tui.widgets.table import RowKey, Table
from tui.widgets.table_panel import TablePanel
from tui.widgets.toggles import value_name
from tui.widgets.waiting import overload_line

LARGE_SHARE = 0.1
SMALL_SHARE = 0.02
WORTH_TRYING = "bmspcod"
"""The default keys of `remedy`, for released programs. The screen passes the keys of `View.advice`."""
LONG_TAIL = 5.0
"""Ratio of p99 to p50 above which a span is reported as stalling."""


def verdict(row: SpanRow, largest: bool, tail: float) -> tuple[str, str]:
    """Return short advice on whether to optimise a span, such as "start here", and the style to show it in. `tail` is
    the span's p99 / p50 ratio if the span causes the slow cycles, otherwise 0."""
    if largest:
        return "start here", "largest"
    if row.exclusive_share < SMALL_SHARE:
        return "leave it", "muted"
    if tail > LONG_TAIL:
        return "stalls", "warning"
    return ("worth it", "accent") if row.exclusive_share >= LARGE_SHARE else ("small", "plain")


def _tail(row: SpanRow, ranks: Percentiles | None, cycle: Percentiles | None) -> float:
    """Return p99 / p50 if the span itself accounts for most of a slow cycle's extra time, otherwise 0.

    The condition is needed because on a busy machine every span has a long tail, and a parent inherits the tails of its
    nested spans.
    """
    if ranks is None or cycle is None or not ranks.p50_ms or row.exclusive_ms < row.inclusive_ms / 2:
        return 0.0
    extra_ms = ranks.p99_ms - ranks.p50_ms
    return ranks.p99_ms / ranks.p50_ms if extra_ms > max(cycle.p99_ms - cycle.p50_ms, cycle.p50_ms) / 2 else 0.0


def remedy(name: str, toggles: Toggles, keys: Iterable[str] = WORTH_TRYING) -> str:
    """Describe the first of `keys` that acts on span `name` and is not on yet, such as `b → on`; empty if none does."""
    for key in keys:
        after = pressed(toggles, key)
        if is_off(toggles, key) and name in shortened_spans(key, after, ()):
            return f"{key} → {value_name(after, key)}"
    return ""


def _key_to_try(name: str, view: View) -> str:
    """Name the advised key that acts on span `name`: `b → on` for the key to try next, and `then p` for a later one."""
    for index, each in enumerate(view.advice or ()):
        if text := remedy(name, view.snapshot.toggles, [each.key]):
            return f"then {each.key}" if index else text
    return ""


def overload_rows(view: View, width: int) -> list[Row]:
    """Return the line that replaces the verdicts on an overloaded machine; an empty list under normal load."""
    return [] if view.overload_share is None else [overload_line(view.overload_share, width)]


class RankingPanel(TablePanel):
    """Spans by exclusive time, the largest first."""

    def new_table(self) -> Table[SpanRow]:
        return Table(lambda row: RowKey("span", row.name), (), is_small=lambda row: row.exclusive_share < HIDDEN_SHARE)

    def heading(self, view: View) -> str:
        if not view.histogram_cycles:
            return "Where to start"
        own, all_of_them = view.table.cycles, view.histogram_cycles
        return f"Where to start: own time of the last {own} cycles, percentiles of all {all_of_them:,}"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        table, wide, idle = view.table, width >= 110, view.table.idle
        name = min(33, width - 85) if wide else 24
        bar = width - name - (85 if wide else 50)
        ranked = sorted((row for row in table.rows[1:] if row.name not in idle), key=lambda row: -row.exclusive_ms)
        warning = overload_rows(view, width)
        largest = ranked[0] if ranked[0].exclusive_ms > 0.0 and not warning else None

        def style(row: SpanRow) -> str:
            return "largest" if row is largest else "plain"

        def label(row: SpanRow) -> Row:
            return (Part(f"{shortened(row.name, name - 1)} ", style(row)),)

        def percentile(title: str, field: str, is_shown: bool) -> DrawnColumn[SpanRow]:
            def value(row: SpanRow) -> float | None:
                return getattr(view.percentiles.get(row.name), field, None)

            unknown = "" if wide else "–"
            return figures(title, value, 7 * is_shown, lambda ms: unknown if ms is None else milliseconds(ms), "muted")

        columns: list[DrawnColumn[SpanRow]] = [
            DrawnColumn("span", lambda row: row.name, "span".ljust(name), label),
            figures("own ms", lambda row: row.exclusive_ms / max(1, table.cycles), 7, milliseconds),
            figures("share", lambda row: row.exclusive_share, 6, percent, style),
            percentile("p50", "p50_ms", wide),
            percentile("p90", "p90_ms", wide),
            percentile("p99", "p99_ms", wide),
            percentile("p99.9", "p999_ms", True),
            percentile("max", "max_ms", wide),
            figures("", lambda row: amdahl(row.exclusive_share, 2.0), 6 + wide, _gain, title="÷2"),
            figures("", lambda row: amdahl(row.exclusive_share, inf), 7 * wide, _gain, title="gone"),
            drawn_only("  verdict     try", lambda row: () if warning else _advice(row, view, bar, row is largest)),
        ]
        return table_rows(self.table, columns, ranked, height, warning)


def _gain(ratio: float) -> str:
    return f"{ratio:.2f}×" if isfinite(ratio) else "∞"


def _advice(row: SpanRow, view: View, bar: int, is_largest: bool) -> list[Part]:
    """Return the verdict, the key to try, and the span's share as a bar of up to `bar` cells."""
    tail = _tail(row, view.percentiles.get(row.name), view.percentiles.get(view.table.root.name))
    word, style = verdict(row, is_largest, tail)
    parts = [Part(f"  {word:<11} ", style)]
    advice = _key_to_try(row.name, view) if row.exclusive_share >= SMALL_SHARE else ""
    if not advice and is_largest and view.advice:
        advice = f"{view.advice[0].key} first"
    if not advice and (is_largest or row.exclusive_share >= LARGE_SHARE):  # No toggle is left to try.
        parts += [Part("e", "key", "app.export"), Part(" profile")]
    else:
        parts.append(Part(f"{advice:<9}"))
    if bar >= 8:
        parts.append(Part(" " + "█" * round(row.exclusive_share * (bar - 1)), "own"))
    return parts
