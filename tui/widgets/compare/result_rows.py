"""Lays out the rows of the table of results: figures, the gain, and stage bars on one scale."""

from __future__ import annotations

from collections import Counter
from typing import Final

from rich.cells import cell_len

from core.analysis.results.table import ResultRow
from core.analysis.stages import Group
from core.model.loop import function_of
from core.report.results.row_text import ResultWords, basis_text, gain_text, harm_of, is_overloaded
from core.runtime.plain_text import plain
from tui.widgets.panel import EMPTY, Part, Row, fit, row_cells

_TEXTURES: Final = dict(zip(Group, "▒█▓░", strict=True))
"""Each kind of stage has its own texture, so that a bar can be read without colour."""
_MARK_CELLS: Final = 4
_GAIN_CELLS: Final = 26
_BASIS_CELLS: Final = 20
_LABEL_CELLS_MIN: Final = 15
_LABEL_CELLS_MAX: Final = 36
_BAR_CELLS_MIN: Final = 8
_FIGURE_CELLS: Final = (8, 8, 7, 8)


class ResultRows:
    """Draws each row on `lines` lines. On one line, a narrow panel leaves out the bar and the last figures."""

    def __init__(self, words: ResultWords, width: int, lines: int) -> None:
        self._words = words
        self._lines = lines
        rows = words.table.rows
        self._scale_ms = max((row.figures.cycle_ms for row in rows if row.figures), default=0.0) or 1.0
        self._stages = _named_stages(words)
        self._basis_cells = max(_BASIS_CELLS, *(len(self._basis(row)) + 2 for row in rows))
        room = width - _MARK_CELLS - _GAIN_CELLS - (self._basis_cells if lines == 1 else 0)
        self._cells = list(_FIGURE_CELLS[: len(words.figure_names)])
        if lines > 1 and width >= 100:
            self._cells = [cells + 4 for cells in self._cells]
        while len(self._cells) > 1 and room - sum(self._cells) < _LABEL_CELLS_MIN - 1:
            self._cells.pop()
        room -= sum(self._cells)
        longest = max(_LABEL_CELLS_MIN, *(cell_len(words.label(row)) + 1 for row in rows))
        self._label_cells = max(1, min(room, longest, _LABEL_CELLS_MAX) if lines == 1 else min(room, _LABEL_CELLS_MAX))
        self._bar_cells = room - self._label_cells if lines == 1 else self._label_cells + sum(self._cells)

    @property
    def is_complete(self) -> bool:
        return self._bar_cells >= _BAR_CELLS_MIN and len(self._cells) == len(self._words.figure_names)

    def head(self) -> Row:
        figures = self._aligned(self._words.figure_names)
        return (Part(f"{' ' * (_MARK_CELLS + self._label_cells)}{figures}  gain (95 % interval)", "muted"),)

    def legend(self) -> Row:
        parts = [Part("● running  ", "muted")]
        if self._bar_cells >= _BAR_CELLS_MIN:
            for group, name in (*self._stages.items(), (Group.OTHER, "other")):
                parts += [Part(_TEXTURES[group] * 2, group), Part(f" {plain(function_of(name))}  ", "muted")]
        return tuple(parts)

    def draw(self, row: ResultRow, *, is_selected: bool) -> list[Row]:
        mark = "●" if row.toggles == self._words.table.present else " "
        has_warning = bool(harm_of(row.gain)) or is_overloaded(row)
        line = (
            Part(mark, "accent"),
            Part(f"{row.number:>2}{'›' if is_selected else ' '}", "muted"),
            *fit([Part(self._label(row), "strong")], self._label_cells),
            Part(self._aligned(self._words.figures(row))),
            Part(" !" if has_warning else "  ", "warning"),
            *fit([Part(gain_text(row), _gain_style(row))], _GAIN_CELLS - 2),
        )
        basis = self._basis(row)
        if self._lines == 1:
            return [(*line, *fit([Part(f" {basis}", "muted")], self._basis_cells), *self._bar(row))]
        below = (Part(" " * _MARK_CELLS), *fit(self._bar(row), self._bar_cells), Part(f"  {basis}", "muted"))
        return [line, below, EMPTY][: self._lines]

    def _label(self, row: ResultRow) -> str:
        label = self._words.label(row)
        return label if cell_len(label) <= self._label_cells else self._words.short_label(row)

    def _basis(self, row: ResultRow) -> str:
        times = self._words.compared_times(row)
        return f"vs {row.reference_number}: {times}" if times else basis_text(row)

    def _aligned(self, texts: tuple[str, ...]) -> str:
        return "".join(text.rjust(cells) for text, cells in zip(texts, self._cells, strict=False))

    def _bar(self, row: ResultRow) -> list[Part]:
        figures = row.figures
        if figures is None or self._bar_cells < _BAR_CELLS_MIN:
            return []
        parts: list[Part] = []
        end_ms = 0.0
        for group in (*self._stages, Group.OTHER):
            stage_ms = figures.cycle_ms if group is Group.OTHER else figures.stages_ms.get(self._stages[group], 0.0)
            end_ms = min(figures.cycle_ms, end_ms + stage_ms)
            cells = round(self._bar_cells * end_ms / self._scale_ms) - row_cells(parts)
            parts.append(Part(_TEXTURES[group] * cells, group))
        return parts if row_cells(parts) else [Part("▏", "muted")]


def _named_stages(words: ResultWords) -> dict[Group, str]:
    """Return the stage that each style stands for. A program's largest stages borrow the styles of a swarm's."""
    if words.loop.is_swarm:
        return {group: group.value for group in Group if group is not Group.OTHER}
    totals_ms = Counter[str]()
    for row in words.table.rows:
        if row.figures is not None:
            totals_ms.update(row.figures.stages_ms)
    largest = (name for name, _ in totals_ms.most_common())
    return dict(zip((Group.CONSENSUS, Group.ANALYSIS, Group.ORDERS), largest, strict=False))


def _gain_style(row: ResultRow) -> str:
    if row.is_unclear or harm_of(row.gain):
        return "warning"
    if row.clear_ratio == 1.0:
        return "plain"
    return "good" if row.clear_ratio > 1.0 else "error"
