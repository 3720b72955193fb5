"""The panel of an experiment's effect on the spans: the stages that changed or, unfolded, a table of all spans."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from core.analysis.changed_spans import changed_spans, main_changes
from core.analysis.interleaved import Result, SpanResult
from core.analysis.statistics import OWN_PARENT
from core.analysis.what_if import amdahl, is_sequential
from core.model.loop import UNTIMED, Loop, SpanTree
from core.model.spans import DEPTH, INDEX
from core.model.toggles import differences
from core.report.experiment_words import interval_line, reach_of
from core.runtime.plain_text import duration
from tui.figures import milliseconds, shortened
from tui.view import View
from tui.widgets.compare.experiment_text import ExperimentWords
from tui.widgets.compare.stages import BAR_LINES, StageRows
from tui.widgets.panel import Part, Row
from tui.widgets.program.labels import name_cell
from tui.widgets.spans import span_label
from tui.widgets.table import Column, RowKey, Table
from tui.widgets.table_panel import TablePanel

_BAR_CELLS_MIN = 18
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
        self.table.columns = _columns(view, sides)
        if not self._shows_all(view):
            return self._stage_rows(
                main_changes(result, loop.spans), StageRows(result, loop.spans, sides, width), height
            )
        spans = [span for span in result.spans if span.name not in view.table.idle or span.first_ms or span.second_ms]
        if not self.table.is_arranged:
            self._left_out = max(0, len(spans) - max(1, height - 1))
        changed = changed_spans(result, loop.spans)
        if result.main.ratio.excludes_one:
            changed.add(loop.spans.root)
        return _span_rows(spans, view, sides, width=width, height=height, table=self.table, changed=changed)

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
    head = "mean cycle" if result.by_means else "median cycle"
    if loop.is_swarm:
        head += " ms"
    rows = [(Part(f"{head:>15}  the first setting, then changes from it", "muted"),)]
    first = result.design.cells[0]
    return rows + [
        (
            Part(f"{milliseconds(ms) if loop.is_swarm else duration(ms):>15}  "),
            Part(", ".join(differences(toggles, first, loop.switches)) or loop.in_words(toggles), "muted"),
        )
        for toggles, ms in list(zip(result.design.cells, result.cell_ms, strict=True))[: height - 1]
    ]


class ShownRatio(NamedTuple):
    span: SpanResult
    depth: int


class _Layout(NamedTuple):
    """The widths of the name, of each time and of the interval's picture, and the end of that picture's axis."""

    name: int
    cells: int
    bar: int
    reach: float


def _figure(shown: ShownRatio, name: str) -> float | None:
    return None if shown.span.ratio is None else float(getattr(shown.span.ratio, name))


def _columns(view: View, words: Sequence[str]) -> tuple[Column[ShownRatio], ...]:
    first, second = words
    return (
        Column("span", lambda shown: shown.span.name, label=lambda shown: span_label(view, shown.span.name)),
        Column(f"ms, {first}", lambda shown: shown.span.first_ms),
        Column(f"ms, {second}", lambda shown: shown.span.second_ms),
        *(Column(name, partial(_figure, name=name)) for name in ("ratio", "low", "high")),
    )


def _depth(tree: SpanTree, name: str) -> int:
    if name in tree:
        return tree.depths[tree.index[name]]
    return DEPTH[INDEX[OWN_PARENT]] + 1 + name.count("/") if tree.is_swarm and name != UNTIMED else 1


def _span_rows(
    spans: Sequence[SpanResult],
    view: View,
    words: Sequence[str],
    *,
    width: int,
    height: int,
    table: Table[ShownRatio],
    changed: set[str],
) -> list[Row]:
    """Return the table that compares each span's time under both settings. If it exceeds `height`, keep only the spans
    that changed most, unless the user has sorted or filtered it."""
    tree = view.snapshot.loop.spans
    columns = table.columns
    place = {name: at for at, name in enumerate(tree.family(tree.root))} | {UNTIMED: len(tree.depths)}
    spans = sorted(spans, key=lambda span: place.get(span.name, place.get(OWN_PARENT, len(place)) + 0.5))
    whole_ms = spans[0].first_ms
    order: Sequence[int] = range(len(spans))
    if len(spans) > height - 1 and not table.is_arranged:
        order = _most_changed(spans, tree, max(1, height - 1))
    words = [shortened(word.removeprefix("MessagePack "), 11).rstrip() for word in words]
    cells = max(8 if tree.is_swarm else 9, *(len(word) + 1 for word in words))
    name = min(36 if tree.is_swarm else 44, max(12, width - 31 - 2 * cells))
    bar = width - name - 31 - 2 * cells
    shown = table.show([ShownRatio(spans[k], _depth(tree, spans[k].name)) for k in order], 1, height - 1)
    reach = reach_of([each.span.ratio for each in shown if each.span.ratio is not None])
    header = (
        table.head("span", f"{'span':<{name}}"),
        *(table.head(column.name, word.rjust(cells)) for column, word in zip(columns[1:3], words, strict=True)),
        table.head("ratio", f"{'ratio':>8}"),
        Part(f"  {'95 % interval':<{_interval_cells(bar)}}{'alone':>6}", "muted"),
    )
    layout = _Layout(name=name, cells=cells, bar=bar, reach=reach)
    rows = [_span_row(each, view, layout, whole_ms=whole_ms, is_changed=each.span.name in changed) for each in shown]
    return [header, *rows]


def _most_changed(spans: Sequence[SpanResult], tree: SpanTree, count: int) -> list[int]:
    """Return the indices of the `count` spans whose own time changed most, each preceded by its parents."""
    paths: list[list[int]] = []
    for k, span in enumerate(spans):
        paths.append([*(paths[-1][: _depth(tree, span.name)] if paths else ()), k])
    paths.sort(key=lambda path: -abs(spans[path[-1]].first_own_ms - spans[path[-1]].second_own_ms))
    return sorted(list(dict.fromkeys(k for path in paths for k in path))[:count])


def _span_row(shown: ShownRatio, view: View, layout: _Layout, *, whole_ms: float, is_changed: bool) -> Row:
    tree = view.snapshot.loop.spans
    span, depth = shown
    name, cells, bar, reach = layout
    times = span.first_ms, span.second_ms
    if tree.is_swarm:
        label = " " * (2 if name >= 36 else 1) * depth + span_label(view, span.name)
        parts = [Part(f"{shortened(label, name - 1)} ", "strong" if depth == 0 else "plain" if depth == 1 else "muted")]
        parts += [Part(f"{milliseconds(ms) if ms else '–':>{cells}}") for ms in times]
    else:
        parts = name_cell(span.name, name, "plain" if depth else "strong", depth)
        parts += [Part(f"{duration(ms) if ms else '–':>{cells}}") for ms in times]
    alone = _alone(span, depth, whole_ms) if is_sequential(tree, span.name) else Part(f"{'–':>6}", "muted")
    ratio = span.ratio
    if ratio is None:
        return (*parts, Part(f"{'–':>8}  {'':<{_interval_cells(bar)}}", "muted"), alone)
    style = "muted"
    mark = ""
    if is_changed:
        style = "good" if ratio.ratio > 1.0 else "error"
        mark = "faster" if ratio.ratio > 1.0 else "slower"
    digits = 2 if ratio.ratio < 1_000.0 else 0
    parts += [
        Part(f"{ratio.ratio:>8.{digits}f}", style),
        Part(f"  {'–' if ratio.half_width > VAGUE else f'{ratio.low:.{digits}f}–{ratio.high:.{digits}f}':<15}", style),
    ]
    if bar < _BAR_CELLS_MIN:
        return (*parts, alone)
    return (*parts, Part(f"{mark:<7}", style), alone, Part(f" {interval_line(ratio, bar - 8, reach)}", style))


def _interval_cells(bar: int) -> int:
    """Return the width of the confidence interval column. It also shows the verdict if `bar` is wide enough to draw."""
    return 15 if bar < _BAR_CELLS_MIN else 22


def _alone(span: SpanResult, depth: int, whole_ms: float) -> Part:
    """Format the cycle's speed-up if only this span's exclusive time had changed (Amdahl's law)."""
    if depth == 0 or whole_ms <= 0.0 or not span.second_own_ms or not span.first_own_ms:
        return Part(f"{'':>6}")
    gain = amdahl(min(1.0, span.first_own_ms / whole_ms), span.first_own_ms / span.second_own_ms)
    return Part(f"{gain:>5.2f}×", "muted" if abs(gain - 1.0) < 0.01 else "plain")
