"""The panel of an experiment's effect on the spans: the stages that changed or, unfolded, a table of all spans."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from operator import attrgetter, itemgetter
from typing import NamedTuple

from core.model.loop import UNTIMED, Loop, SpanTree
from core.model.spans import DEPTH, INDEX
from core.model.text.plain_text import duration
from core.model.toggles import Toggles, differences
from core.observe.analysis.changed_spans import changed_spans, main_changes
from core.observe.analysis.interleaved import Result, SpanResult
from core.observe.analysis.ratios import ratio_text
from core.observe.analysis.statistics import OWN_PARENT
from core.observe.report.experiment_words import interval_line, reach_of
from tui.figures import milliseconds, shortened
from tui.view import View
from tui.widgets.columns import DrawnColumn, drawn_only, figures, item_row, saved_only, set_columns, table_rows
from tui.widgets.compare.experiment_text import ExperimentWords
from tui.widgets.compare.stages import BAR_LINES, StageRows
from tui.widgets.panel import Part, Row, fit
from tui.widgets.program.labels import name_cell
from tui.widgets.spans import span_label
from tui.widgets.table import RowKey, Table
from tui.widgets.table_panel import TablePanel

_BAR_CELLS_MIN = 10
_GAIN_CELLS = 28
VAGUE = 3.0
"""Log half-width above which a span's interval is hidden as uninformative: a factor of about 20 either way."""


class SpanRatiosPanel(TablePanel):
    """Shows the stages that changed or, if unfolded, sorted or filtered, every span with its ratio and interval."""

    _left_out = 0

    def remark(self) -> str:
        return (f" · {self._left_out} hidden" if self._left_out else "") + super().remark()

    def new_table(self) -> Table[ShownRatio]:
        return Table(lambda shown: RowKey("span", shown.span.name), ())

    def heading(self, view: View) -> str:
        state = view.experiment
        if state is not None and len(state.cells) > 2:
            return "Per setting"
        return "Per span" if self._shows_all(view) else "Stages that changed"

    def _shows_all(self, view: View) -> bool:
        return view.is_unfolded or self.table.is_arranged

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        state = view.experiment
        loop = view.snapshot.loop
        self._left_out = 0
        if state is None or (result := state.result) is None:
            return [(Part("An experiment's result shows here where the cycle gained or lost time.", "muted"),)]
        if not result.spans:
            self._left_out = max(0, len(result.cell_ms) - (height - 1))
            return _cells(result, height, loop)
        sides = ExperimentWords(state, loop).sides
        spans = [span for span in result.spans if span.name not in view.table.idle or span.first_ms or span.second_ms]
        columns = _SpanColumns(result, view, sides, width).all()
        if not self._shows_all(view):
            set_columns(self.table, columns)
            return self._stage_rows(
                main_changes(result, loop.spans), StageRows(result, loop.spans, sides, width), height
            )
        spans = _in_tree_order(spans, loop.spans)
        if not self.table.is_arranged and len(spans) > height - 1:
            kept = _most_changed(spans, loop.spans, max(1, height - 1))
            self._left_out = len(spans) - len(kept)
            spans = [spans[k] for k in kept]
        items = [ShownRatio(span, _depth(loop.spans, span.name)) for span in spans]
        return table_rows(self.table, columns, items, height)

    def _stage_rows(self, changes: list[tuple[SpanResult, SpanResult]], stages: StageRows, height: int) -> list[Row]:
        room = max(1, height - 1)
        lines = next((count for count in (BAR_LINES + 1, BAR_LINES) if count * len(changes) <= room), 1)
        causes = dict(changes)
        shown = self.table.show([ShownRatio(span, 1) for span in causes], 0, room, lambda _: lines)
        self._left_out = len(changes) - len(shown)
        rows = [row for each in shown for row in stages.changed(each.span, causes[each.span], lines)]
        if not changes:
            rows.append((Part("No stage shows a clear change."),))
        return rows + stages.unchanged(list(causes), height - len(rows))


def _cells(result: Result, height: int, loop: Loop) -> list[Row]:
    """Return the cycle time under each setting of a factorial experiment."""
    first = result.design.cells[0]

    def changes(cell: tuple[Toggles, float]) -> Row:
        toggles, _ = cell
        return (Part(f"  {', '.join(differences(toggles, first, loop.switches)) or loop.in_words(toggles)}", "muted"),)

    columns: list[DrawnColumn[tuple[Toggles, float]]] = [
        figures("mean cycle" if result.by_means else "median cycle", itemgetter(1), 15, duration),
        drawn_only("  the first setting, then changes from it", changes),
    ]
    cells = list(zip(result.design.cells, result.cell_ms, strict=True))[: height - 1]
    return [tuple(Part(each.heading, "muted") for each in columns), *(item_row(columns, cell) for cell in cells)]


class ShownRatio(NamedTuple):
    span: SpanResult
    depth: int


class _SpanColumns:
    """The columns that compare each span's time under the two settings of an experiment."""

    def __init__(self, result: Result, view: View, sides: Sequence[str], width: int) -> None:
        self._view = view
        self._tree = view.snapshot.loop.spans
        self._sides = sides
        self._changed = changed_spans(result, self._tree)
        if result.main.ratio.excludes_one:
            self._changed.add(self._tree.root)
        self._reach = reach_of(span.ratio for span in result.spans if span.ratio is not None)
        self._headings = [shortened(side.removeprefix("MessagePack "), 11).rstrip() for side in sides]
        self._time_cells = max(8 if self._tree.is_swarm else 9, *(len(each) + 1 for each in self._headings))
        room = width - _GAIN_CELLS - 2 * self._time_cells
        self._name_cells = min(36 if self._tree.is_swarm else 44, max(12, room))
        self._bar_cells = room - self._name_cells - 1

    def all(self) -> list[DrawnColumn[ShownRatio]]:
        first, second = self._sides
        return [
            DrawnColumn("span", attrgetter("span.name"), "span".ljust(self._name_cells), self._name, self._label),
            figures(f"ms, {first}", attrgetter("span.first_ms"), self._time_cells, self._time, title=self._headings[0]),
            figures(
                f"ms, {second}", attrgetter("span.second_ms"), self._time_cells, self._time, title=self._headings[1]
            ),
            DrawnColumn(
                "ratio", partial(_figure, name="ratio"), "  gain (95 % interval)".ljust(_GAIN_CELLS), self._gain
            ),
            *(saved_only(name, partial(_figure, name=name)) for name in ("low", "high")),
            drawn_only(" " if self._bar_cells >= _BAR_CELLS_MIN else "", self._picture),
        ]

    def _label(self, shown: ShownRatio) -> str:
        return span_label(self._view, shown.span.name)

    def _name(self, shown: ShownRatio) -> Sequence[Part]:
        span, depth = shown
        if not self._tree.is_swarm:
            return name_cell(span.name, self._name_cells, "plain" if depth else "strong", depth)
        label = " " * (2 if self._name_cells >= 36 else 1) * depth + self._label(shown)
        style = {0: "strong", 1: "plain"}.get(depth, "muted")
        return [Part(f"{shortened(label, self._name_cells - 1)} ", style)]

    def _time(self, time_ms: float) -> str:
        if not time_ms:
            return "–"
        return milliseconds(time_ms) if self._tree.is_swarm else duration(time_ms)

    def _style(self, span: SpanResult) -> str:
        if span.ratio is None or span.name not in self._changed:
            return "muted"
        return "good" if span.ratio.ratio > 1.0 else "error"

    def _gain(self, shown: ShownRatio) -> Row:
        ratio = shown.span.ratio
        text = "–" if ratio is None or ratio.half_width > VAGUE else ratio_text(ratio)
        return fit([Part(f"  {text}", self._style(shown.span))], _GAIN_CELLS)

    def _picture(self, shown: ShownRatio) -> Row:
        if shown.span.ratio is None:
            return ()
        return (Part(f" {interval_line(shown.span.ratio, self._bar_cells, self._reach)}", self._style(shown.span)),)


def _figure(shown: ShownRatio, name: str) -> float | None:
    return None if shown.span.ratio is None else float(getattr(shown.span.ratio, name))


def _depth(tree: SpanTree, name: str) -> int:
    if name in tree:
        return tree.depths[tree.index[name]]
    return DEPTH[INDEX[OWN_PARENT]] + 1 + name.count("/") if tree.is_swarm and name != UNTIMED else 1


def _in_tree_order(spans: Sequence[SpanResult], tree: SpanTree) -> list[SpanResult]:
    place = {name: at for at, name in enumerate(tree.family(tree.root))} | {UNTIMED: len(tree.depths)}
    return sorted(spans, key=lambda span: place.get(span.name, place.get(OWN_PARENT, len(place)) + 0.5))


def _most_changed(spans: Sequence[SpanResult], tree: SpanTree, count: int) -> list[int]:
    """Return the indices of the `count` spans whose own time changed most, each preceded by its parents."""
    paths: list[list[int]] = []
    for k, span in enumerate(spans):
        paths.append([*(paths[-1][: _depth(tree, span.name)] if paths else ()), k])
    paths.sort(key=lambda path: -abs(spans[path[-1]].first_own_ms - spans[path[-1]].second_own_ms))
    return sorted(list(dict.fromkeys(k for path in paths for k in path))[:count])
