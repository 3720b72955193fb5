"""Ranks spans by cost, with their percentiles, the gain from halving each, and a toggle to try."""

from __future__ import annotations

from collections.abc import Callable
from math import isfinite

from core.analysis.percentiles import Percentiles
from core.analysis.statistics import SpanRow
from core.analysis.what_if import ACTS_ON, amdahl, family
from core.model.toggles import FIELD_OF_KEY, Consensus, DtwKernel, Serialization, Toggles, pressed
from tui.figures import milliseconds, percent, shortened
from tui.view import View
from tui.widgets.panel import Part, Row
from tui.widgets.spans import HIDDEN_SHARE
from tui.widgets.table import Column, RowKey, Table
from tui.widgets.table_panel import TablePanel
from tui.widgets.toggles import value_name

LARGE_SHARE = 0.1
SMALL_SHARE = 0.02
WORTH_TRYING = "bmspcod"
"""Toggle keys in the order in which they are suggested, largest saving first. `x` is omitted: it needs packet loss."""
LONG_TAIL = 5.0
"""Ratio of p99 to p50 above which a span is reported as stalling."""


def verdict(row: SpanRow, largest: bool, tail: float) -> tuple[str, str]:
    """Return a word of advice and its style. `tail` is p99 / p50 of a span that delays the slow cycles, else 0."""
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


def remedy(name: str, toggles: Toggles) -> str:
    """Suggest a toggle that acts on span `name` and is not on yet, such as `b → on`; empty if there is none."""
    for key in WORTH_TRYING:
        is_slow = getattr(toggles, FIELD_OF_KEY[key]) in (False, Serialization.MSGPACK, Consensus.BFT, DtwKernel.PYTHON)
        if is_slow and any(name in family(span) for span in ACTS_ON[key]):
            return f"{key} → {value_name(pressed(toggles, key), key)}"
    return ""


class RankingPanel(TablePanel):
    """Spans by exclusive time, the largest first."""

    def new_table(self) -> Table[SpanRow]:
        def ranked(value: Callable[[Percentiles], float]) -> Callable[[SpanRow], float | None]:
            def of(row: SpanRow) -> float | None:
                ranks = self._view.percentiles.get(row.name) if self._view is not None else None
                return None if ranks is None else value(ranks)

            return of

        return Table(
            lambda row: RowKey("span", row.name),
            (
                Column("span", lambda row: row.name),
                Column("own ms", lambda row: row.exclusive_ms / max(1, self._view.table.cycles if self._view else 1)),
                Column("share", lambda row: row.exclusive_share),
                Column("p50", ranked(lambda ranks: ranks.p50_ms)),
                Column("p90", ranked(lambda ranks: ranks.p90_ms)),
                Column("p99", ranked(lambda ranks: ranks.p99_ms)),
                Column("p99.9", ranked(lambda ranks: ranks.p999_ms)),
                Column("max", ranked(lambda ranks: ranks.max_ms)),
            ),
            is_small=lambda row: row.exclusive_share < HIDDEN_SHARE,
        )

    def heading(self, view: View) -> str:
        if not view.histogram_cycles:
            return "Where to start"
        own, all_of_them = view.table.cycles, view.histogram_cycles
        return f"Where to start: own time of the last {own} cycles, percentiles of all {all_of_them:,}"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        wide = width >= 110
        name = min(33, width - 85) if wide else 24
        bar = width - name - (85 if wide else 50)
        head = self.table.head
        heads = [head("span", f"{'span':<{name}}"), head("own ms", f"{'own ms':>7}"), head("share", f"{'share':>6}")]
        if wide:
            heads += [head(each, f"{each:>7}") for each in ("p50", "p90", "p99", "p99.9", "max")]
            heads.append(Part(f"{'÷2':>7}{'gone':>7}  ", "muted"))
        else:
            heads += [head("p99.9", f"{'p99.9':>7}"), Part(f"{'÷2':>6}  ", "muted")]
        idle = view.table.idle
        ranked = sorted((row for row in view.table.rows[1:] if row.name not in idle), key=lambda row: -row.exclusive_ms)
        return [
            (*heads, Part(f"{'verdict':<11} try", "muted")),
            *(
                _row(row, view, wide, name, bar, row is ranked[0] and row.exclusive_ms > 0.0)
                for row in self.table.show(ranked, 1, height - 1)
            ),
        ]


def _row(row: SpanRow, view: View, wide: bool, name: int, bar: int, largest: bool) -> Row:
    ranks = view.percentiles.get(row.name)
    own_ms = row.exclusive_ms / max(1, view.table.cycles)
    word, style = verdict(row, largest, _tail(row, ranks, view.percentiles.get(view.table.rows[0].name)))
    parts = [
        Part(f"{shortened(row.name, name - 1)} ", "largest" if largest else "plain"),
        Part(f"{milliseconds(own_ms):>7}"),
        Part(f"{percent(row.exclusive_share):>6}", "largest" if largest else "plain"),
    ]
    half, gone = amdahl(row.exclusive_share, 2.0), amdahl(row.exclusive_share, float("inf"))
    if wide:
        values = (ranks.p50_ms, ranks.p90_ms, ranks.p99_ms, ranks.p999_ms, ranks.max_ms) if ranks else ()
        parts.append(Part("".join(f" {milliseconds(value):>6}" for value in values) or " " * 35, "muted"))
        parts.append(Part(f"{half:>6.2f}×{f'{gone:.2f}×' if isfinite(gone) else '∞':>7}  "))
    else:
        parts.append(Part(f"{milliseconds(ranks.p999_ms) if ranks else '–':>7}", "muted"))
        parts.append(Part(f"{half:>5.2f}×  "))
    parts.append(Part(f"{word:<11} ", style))
    advice = remedy(row.name, view.snapshot.toggles) if row.exclusive_share >= SMALL_SHARE else ""
    if not advice and (largest or row.exclusive_share >= LARGE_SHARE):  # No toggle is left to try.
        parts += [Part("e", "key", "app.export"), Part(" profile")]
    else:
        parts.append(Part(f"{advice:<9}"))
    if bar >= 8:
        parts.append(Part(" " + "█" * round(row.exclusive_share * (bar - 1)), "own"))
    return tuple(parts)
