"""A program's stages by their share of the total time: as a tree, and as a ranking.

Medians would hide a stage that runs in one cycle of twelve, so every bar and rank here is based on totals.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from core.analysis.statistics import SpanRow, SpanTable
from core.analysis.what_if import amdahl, is_sequential, shares
from core.model.loop import UNTIMED
from core.runtime.plain_text import duration
from tui.figures import percent
from tui.view import View
from tui.widgets.panel import Part, Row
from tui.widgets.program.words import name_cell, running_for
from tui.widgets.ranking import RankingPanel, verdict
from tui.widgets.spans import HIDDEN_SHARE, ShownSpan, SpansPanel, bar
from tui.widgets.table import Column, RowKey, Table

TIME_CELLS: Final = 9
NAME_CELLS_MAX: Final = 64


def ranked_tree(table: SpanTable, rows: int) -> list[ShownSpan]:
    """Return the tree in at most `rows` rows, the larger of two siblings first, and `untimed` last.

    Half of the rows go to the stages with the most own time, so that a long chain of callers cannot hide them, and the
    rest to the largest with their nested stages. Any other stage is folded into the nearest ancestor that is shown.
    """
    tree, whole = table.tree, shares(table)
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


def _time(value_ms: float) -> str:
    return (duration(value_ms) if value_ms else "–").rjust(TIME_CELLS)


def _cycles_words(view: View) -> str:
    return "the last cycle" if view.table.cycles == 1 else f"the last {view.table.cycles:,} timed cycles"


class StagesPanel(SpansPanel):
    """The tree of stages. With a cursor, a filter or a sort order it has a row for every stage."""

    def new_table(self) -> Table[ShownSpan]:
        return Table(
            lambda shown: RowKey("span", shown.span.name),
            (
                Column("stage", lambda shown: shown.span.name),
                Column("calls", lambda shown: shown.span.count / self._cycles),
                Column("mean ms", lambda shown: shown.span.inclusive_ms / self._cycles),
                Column("max ms", lambda shown: shown.span.max_ms),
                Column("own share", lambda shown: shown.exclusive_share),
            ),
            is_small=lambda shown: shown.span.depth > 0 and shown.exclusive_share < HIDDEN_SHARE,
        )

    def heading(self, view: View) -> str:
        return (
            f"Share of total time in {_cycles_words(view)}" if view.table.cycles else "No cycle with these switches yet"
        )

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        table, has_calls = view.table, width >= 96
        free = width - 2 * TIME_CELLS - 6 - 7 * has_calls
        name = min(NAME_CELLS_MAX, free - 14)
        room = height - 1
        is_whole = self.table.is_arranged or self.table.cursor is not None
        spans = ranked_tree(table, len(table.rows) if is_whole else room)
        largest = max(spans[1:], key=lambda span: span.exclusive_ms)
        whole, running, head = shares(table), running_for(view.snapshot), self.table.head
        out: list[Row] = [
            (
                head("stage", "stage".ljust(name)),
                head("calls", "  calls" * has_calls),
                head("mean ms", "mean".rjust(TIME_CELLS)),
                head("max ms", "max".rjust(TIME_CELLS)),
                head("own share", "  own "),
                Part(f"0 {'─' * (free - name - 8)} 100 %", "muted"),
            )
        ]
        for span in self.table.show(spans, 1, room):
            row, is_largest = span.span, span is largest and span.exclusive_ms > 0.0
            style = "strong" if is_largest or not row.depth else "plain"
            indent = 0 if self.table.sorted_by else row.depth
            parts = name_cell(row.name, name, style, indent, f" +{span.folded}" if span.folded else "")
            if has_calls:
                calls = _count(row.count / self._cycles) if row.count and row.name != UNTIMED else "–"
                parts.append(Part(f"{calls:>7}", "muted"))
            parts += [Part(_time(row.inclusive_ms / self._cycles)), Part(_time(row.max_ms), "muted")]
            share = percent(span.exclusive_share) if span.exclusive_ms else ""
            parts.append(Part(f"{share:>5} ", "largest" if is_largest else "plain"))
            if row.name in running:
                parts.append(Part(f"▶ {running[row.name]}", "warning"))
            elif row.background_ms and not row.inclusive_ms:
                parts.append(Part(f"{duration(row.background_ms / self._cycles)} async", "muted"))
            elif row.depth:
                parts += bar(span.exclusive_share, whole.get(row.name, 0.0), 0.0, 1.0, free - name, is_largest)
            out.append(tuple(parts))
        return out


class StageRankingPanel(RankingPanel):
    """Ranks stages by exclusive time, with the gain from halving each stage if Amdahl's law applies to it."""

    def new_table(self) -> Table[SpanRow]:
        def per_cycle(total: float) -> float:
            return total / max(1, self._view.table.cycles if self._view else 1)

        return Table(
            lambda row: RowKey("span", row.name),
            (
                Column("stage", lambda row: row.name),
                Column("share", lambda row: row.exclusive_share),
                Column("own ms", lambda row: per_cycle(row.exclusive_ms)),
                Column("running ms", lambda row: per_cycle(row.inclusive_ms)),
                Column("share of cycles", lambda row: per_cycle(row.cycles_run)),
                Column("p50 ms", lambda row: row.p50_ms),
                Column("max ms", lambda row: row.max_ms),
            ),
            is_small=lambda row: row.exclusive_share < HIDDEN_SHARE,
        )

    def heading(self, view: View) -> str:
        return f"Where to start: mean times of {_cycles_words(view)}" if view.table.cycles else "Where to start"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        table, wide = view.table, width >= 104
        name = min(NAME_CELLS_MAX, width - 41 - 26 * wide)
        head, cycles = self.table.head, max(1, table.cycles)
        heads = [head("stage", "stage".ljust(name)), head("share", " share")]
        heads += [head(f"{each} ms", each.rjust(TIME_CELLS)) for each in ("own", "running")]
        if wide:
            heads += [head(f"{each} ms", each.rjust(TIME_CELLS)) for each in ("p50", "max")]
            heads.append(head("share of cycles", " runs in"))
        out: list[Row] = [(*heads, Part("    ÷2 verdict", "muted"))]
        ranked = sorted(table.rows[1:], key=lambda row: -row.exclusive_ms)
        for row in self.table.show(ranked, 1, height - 1):
            is_largest = row is ranked[0] and row.exclusive_ms > 0.0
            parts = name_cell(row.name, name, "largest" if is_largest else "plain")
            parts.append(Part(f"{percent(row.exclusive_share):>6}", "largest" if is_largest else "plain"))
            parts += [Part(_time(row.exclusive_ms / cycles)), Part(_time(row.inclusive_ms / cycles), "muted")]
            if wide:
                ran = f"{percent(row.cycles_run / cycles):>8}"
                parts.append(Part(f"{_time(row.p50_ms)}{_time(row.max_ms)}{ran}", "muted"))
            out.append((*parts, *_advice(table, row, is_largest)))
        return out


def _advice(table: SpanTable, row: SpanRow, is_largest: bool) -> Sequence[Part]:
    if not is_sequential(table.tree, row.name):
        return Part("     – ", "muted"), Part("overlaps", "warning")
    return Part(f"{amdahl(row.exclusive_share, 2.0):>5.2f}× "), Part(*verdict(row, is_largest, 0.0))
