"""A program's stages by their share of the total time: as a tree, and as a ranking.

Medians would hide a stage that runs in one cycle of twelve, so every bar and rank here is based on totals.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cached_property
from typing import Final

from core.model.loop import UNTIMED, function_of
from core.model.text.plain_text import duration
from core.observe.analysis.statistics import SpanRow, SpanTable
from tui.figures import percent
from tui.view import View
from tui.widgets.columns import DrawnColumn, drawn_only, figures, saved_only, table_rows
from tui.widgets.panel import Part, Row
from tui.widgets.profile.ranking import RankingPanel, answer_line, best_part, verdict
from tui.widgets.program.labels import label, name_cell, running_for
from tui.widgets.spans import HIDDEN_SHARE, ShownSpan, SpansPanel, bar
from tui.widgets.table import Item
from tui.widgets.waiting import WAITING, WaitingTracker, overload_line, waiting_legend

TIME_CELLS: Final = 9
NAME_CELLS_MAX: Final = 64


def ranked_tree(table: SpanTable, rows: int) -> list[ShownSpan]:
    """Return the tree of stages in at most `rows` rows. Siblings are sorted largest first, and `untimed` comes last.

    Half of the rows go to the stages with the most exclusive time, so that a long chain of callers cannot hide them.
    The rest go to those with the most inclusive time. Any other stage is folded into its nearest visible ancestor.
    """
    tree, whole = table.tree, table.shares()
    by_name = {row.name: row for row in table.rows}
    stages, room = table.rows[1:-1], max(0, rows - 2)
    hottest = sorted((row for row in stages if row.exclusive_share >= HIDDEN_SHARE), key=lambda row: -row.exclusive_ms)
    largest = sorted(stages, key=lambda row: (-whole[row.name], row.depth))
    wanted = dict.fromkeys(row.name for row in (*hottest[: (room + 1) // 2], *largest))
    below: dict[str, list[str]] = {name: [] for name in (tree.root, *list(wanted)[:room])}
    groups = {name: [by_name[name]] for name in below}
    for row in stages:
        above = next(name for name in tree.ancestors(row.name) if name in below)
        if row.name in below:
            below[above].append(row.name)
        else:
            groups[above].append(row)
    shown, waiting = [], [(tree.root, 0)]
    while waiting:
        name, depth = waiting.pop()
        # By whole percent, so that two stages of nearly equal size do not keep swapping.
        waiting += [(each, depth + 1) for each in sorted(below[name], key=lambda each: -round(whole[each], 2))][::-1]
        group = groups[name]
        own_ms, share = sum(row.exclusive_ms for row in group), sum(row.exclusive_share for row in group)
        shown.append(ShownSpan(replace(group[0], depth=depth), own_ms, share, len(group) - 1))
    return [*shown, ShownSpan(table.untimed, table.untimed.exclusive_ms, table.untimed.exclusive_share, 0)]


def _count(per_cycle: float) -> str:
    if per_cycle >= 99_999.5:
        return f"{per_cycle / 1e3:,.0f}k"
    return f"{per_cycle:,.0f}" if per_cycle >= 9.95 else f"{per_cycle:.2g}" if per_cycle >= 0.01 else "<0.01"


def _times(name: str, value: Callable[[Item], float], style: str = "plain", is_shown: bool = True) -> DrawnColumn[Item]:
    return figures(f"{name} ms", value, TIME_CELLS * is_shown, lambda ms: duration(ms) if ms else "–", style, name)


def _is_current(row: SpanRow, view: View) -> bool:
    """Return False for a stage that ran only before another cycle was chosen."""
    program = view.snapshot.program
    return not (program and program.former_cycles and row.depth) or row.inclusive_ms > 0


def _cycles_words(view: View) -> str:
    return "the last cycle" if view.table.cycles == 1 else f"the last {view.table.cycles:,} timed cycles"


class StagesPanel(SpansPanel):
    """Shows a profiled program's stages as a tree. Stages that do not fit are folded into their parents, unless the
    user selects a row, filters or sorts."""

    @cached_property
    def _waiting(self) -> WaitingTracker:
        return WaitingTracker(is_own_time=True)

    def heading(self, view: View) -> str:
        if not view.table.cycles:
            return "No cycle with these switches yet"
        legend = waiting_legend("█") if self._waiting.shares(view.snapshot) and not self.remark() else ""
        return f"Share of total time in {_cycles_words(view)}{legend}"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        table, has_calls = view.table, width >= 96
        free = width - 2 * TIME_CELLS - 6 - 7 * has_calls
        name = min(NAME_CELLS_MAX, free - 14)
        is_whole = self.table.is_arranged or self.table.cursor is not None
        spans = ranked_tree(table, len(table.rows) if is_whole else height - 1)
        spans = [span for span in spans if _is_current(span.span, view)]
        timed = (span for span in spans[1:] if span.exclusive_ms > 0.0 and view.overload_share is None)
        largest = max(timed, key=lambda span: span.exclusive_ms, default=None)
        whole, running, cycles = table.shares(), running_for(view.snapshot), max(1, table.cycles)
        waiting = self._waiting.shares(view.snapshot)

        def name_of(span: ShownSpan) -> list[Part]:
            row = span.span
            style = "strong" if span is largest or not row.depth else "plain"
            indent = 0 if self.table.sorted_by else row.depth
            return name_cell(row.name, name, style, indent, f" +{span.folded}" if span.folded else "")

        def calls(span: ShownSpan) -> Row:
            text = _count(span.span.count / cycles) if span.span.count and span.span.name != UNTIMED else "–"
            return (Part(f"{text:>7}", "muted"),)

        def own_share(span: ShownSpan) -> Row:
            text = percent(span.exclusive_share) if span.exclusive_ms else ""
            return (Part(f"{text:>5} ", "largest" if span is largest else "plain"),)

        def share_bar(span: ShownSpan) -> list[Part]:
            row = span.span
            if row.name in running:
                return [Part(f"▶ {running[row.name]}", "warning")]
            if row.background_ms and not row.inclusive_ms:
                return [Part(f"{duration(row.background_ms / cycles)} async", "muted")]
            cells = free - name if row.depth else 0
            parts = bar(span.exclusive_share, whole.get(row.name, 0.0), 0.0, 1.0, cells, span is largest)
            if parts and span.exclusive_share * cells >= 0.5:  # the first part is the stage's own time
                solid = parts[0].text
                text = solid[: round(len(solid) * (1 - waiting.get(row.name, 0.0)))].ljust(len(solid), WAITING)
                parts[0] = parts[0]._replace(text=text)
            return parts

        columns: list[DrawnColumn[ShownSpan]] = [
            DrawnColumn("stage", lambda span: span.span.name, "stage".ljust(name), name_of),
            DrawnColumn("calls", lambda span: span.span.count / cycles, "  calls" * has_calls, calls),
            _times("mean", lambda span: span.span.inclusive_ms / cycles),
            _times("max", lambda span: span.span.max_ms, "muted"),
            DrawnColumn("own share", lambda span: span.exclusive_share, "  own ", own_share),
            drawn_only(f"0 {'─' * (free - name - 8)} 100 %", share_bar),
        ]
        return table_rows(self.table, columns, spans, height)


class StageRankingPanel(RankingPanel):
    """Ranks stages by exclusive time, with the gain from halving each. Unfolded, it shows their inclusive times."""

    def heading(self, view: View) -> str:
        if not view.table.cycles:
            return "Where to start"
        title = "Time with nested stages" if view.is_unfolded else "Where to start: mean own time"
        return f"{title} in {_cycles_words(view)}"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        ranked = sorted(view.table.rows[1:], key=lambda row: -row.exclusive_ms)
        ranked = [row for row in ranked if _is_current(row, view)] or ranked
        best = best_part(ranked, view)
        first = best or ranked[0]
        name = "code outside the timed stages" if first.name == UNTIMED else label(function_of(first.name), width - 36)
        above = [answer_line(view, best, name, width)]
        if view.overload_share is not None:
            above.append(overload_line(view, width))
        columns = _ranking_columns(view, width, best)
        rows = table_rows(self.table, columns, ranked, height - 1, above)
        return [*rows, self._last_line(view, len(rows) - len(above) - 1, width)]


def _ranking_columns(view: View, width: int, largest: SpanRow | None) -> list[DrawnColumn[SpanRow]]:
    cycles = max(1, view.table.cycles)
    is_folded = not view.is_unfolded
    runs_cells = 8 if width >= 104 or view.is_unfolded else 0
    name_cells = min(NAME_CELLS_MAX, width - runs_cells - (38 if is_folded else 3 * TIME_CELLS))

    def style(row: SpanRow) -> str:
        return "largest" if row is largest else "plain"

    def name_of(row: SpanRow) -> list[Part]:
        return name_cell(row.name, name_cells, style(row))

    def advice(row: SpanRow) -> Row:
        if largest is None:
            return ()
        gain = view.gains[row.name]
        return Part(f"{gain.halved!s:>11} "), Part(*verdict(gain, is_best=row is largest))

    return [
        DrawnColumn("stage", lambda row: row.name, "stage".ljust(name_cells), name_of),
        figures("share", lambda row: row.exclusive_share, 6 if is_folded else 0, percent, style),
        _times("own", lambda row: row.exclusive_ms / cycles, is_shown=is_folded),
        figures(
            "running ms", lambda row: row.inclusive_ms / cycles, 0 if is_folded else TIME_CELLS, duration, title="mean"
        ),
        saved_only("share of cycles", lambda row: row.cycles_run / cycles),
        _times("p50", lambda row: row.p50_ms, is_shown=view.is_unfolded),
        _times("max", lambda row: row.max_ms, is_shown=view.is_unfolded),
        figures("share of cycles", lambda row: row.cycles_run / cycles, runs_cells, percent, "muted", "runs in"),
        drawn_only("  if halved verdict" if is_folded else "", advice),
    ]
