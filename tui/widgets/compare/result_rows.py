"""Defines the columns of the table of results: the two times, the gain, other figures, and stage bars on one scale."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from rich.cells import cell_len

from core.model.loop import function_of
from core.model.text.plain_text import plain
from core.observe.analysis.results.table import ResultRow
from core.observe.analysis.stages import Group
from core.observe.report.results.document import row_values
from core.observe.report.results.row_text import ResultWords, basis_text, gain_text, harm_of, is_overloaded, times_text
from tui.widgets.columns import DrawnColumn, drawn_only, item_row, saved_only
from tui.widgets.panel import EMPTY, Part, Row, fit, row_cells
from tui.widgets.table import Value

_TEXTURES: Final = dict(zip(Group, "▒█▓░", strict=True))
"""Each kind of stage has its own texture, so that a bar can be read without colour."""
_MARK_CELLS: Final = 2
_TIMES_CELLS_MIN: Final = 15
_GAIN_CELLS_MIN: Final = 24
_BASIS_CELLS: Final = 14
_SWARM_LABEL_CELLS: Final = 17
_LABEL_CELLS_MAX: Final = 36
_BAR_CELLS_MIN: Final = 8
_FIGURES: Final = {"to fill": ("fill_ms", 8), "bytes": ("bytes", 7), "rounds": ("rounds", 7)}
"""The name and the width of each further column, by heading, in the order in which they get room."""


class ResultRows:
    """Draws each row on `lines` lines. A narrow panel leaves out the bar and the last figures, never the two times."""

    def __init__(
        self,
        words: ResultWords,
        rows: Sequence[ResultRow],
        *,
        width: int,
        lines: int,
        mark: Callable[[ResultRow], Row],
    ) -> None:
        """`rows` are at least one row of any tables. `mark` draws the `_MARK_CELLS` cells before a row's name."""
        self._words = words
        self._rows = rows
        self._lines = lines
        self._scale_ms = max((row.figures.cycle_ms for row in rows if row.figures), default=0.0) or 1.0
        self._stages = _named_stages(words, rows)
        times_cells = max(_TIMES_CELLS_MIN, *(len(times_text(row)) + 1 for row in rows))
        gain_cells = max(_GAIN_CELLS_MIN, *(len(gain_text(row)) for row in rows))
        self._warning_cells = 3 if any(map(_has_warning, rows)) else 2
        room = width - _MARK_CELLS - times_cells - self._warning_cells - gain_cells
        longest = max(cell_len(words.label(row)) + 2 * row.is_continuation for row in rows)
        # A swarm's rows have short labels to fall back on, and more columns that need the room.
        label_cells_max = max(_SWARM_LABEL_CELLS, width // 7) if words.loop.is_swarm else _LABEL_CELLS_MAX
        label_cells = max(1, min(room, longest, label_cells_max))
        room -= label_cells
        self._name_cells_max = width // 6
        longest_start = max(len("from"), *(cell_len(self._start_name(row)) for row in rows))
        start_cells = min(longest_start, self._name_cells_max) + 1
        self._origin_cells = max(len(self._origin(row)) for row in rows)
        if lines == 1:
            room -= start_cells
        has_basis = lines == 1 and room >= _BASIS_CELLS + _FIGURES["to fill"][1]
        if has_basis:
            room -= _BASIS_CELLS
        figure_cells = self._figure_cells(room, is_roomy=lines > 1 and width >= 100)
        room -= sum(figure_cells.values())
        if lines > 1:  # the bar runs below the name and the times, so they take the spare room
            label_cells += max(0, min(room, _LABEL_CELLS_MAX - label_cells))
        self._bar_cells = room - 1 if lines == 1 else label_cells + times_cells
        self._figures_below = [heading for heading in words.figures(rows[0]) if heading not in figure_cells]
        """The figures without a column, which go on a row's second line if it has one."""
        self.is_complete = self._bar_cells >= _BAR_CELLS_MIN and (lines > 1 or not self._figures_below)
        start = self._column("reference_setting", " from".ljust(start_cells), partial(self._start, start_cells))
        self.columns: list[DrawnColumn[ResultRow]] = [
            *(saved_only(name, partial(self._value, name)) for name in row_values(words, rows[0])),
            drawn_only(" " * _MARK_CELLS, mark),
            self._column("key", " " * label_cells, partial(self._label, label_cells)),
            *([start] if lines == 1 else []),
            self._column(
                "cycle_ms", "cycle".rjust(times_cells), lambda row: [Part(times_text(row).rjust(times_cells))]
            ),
            drawn_only(" " * self._warning_cells, self._warning),
            self._column("ratio", "gain (95 % interval)".ljust(gain_cells), partial(_gain, gain_cells)),
            *(
                self._column(_FIGURES[heading][0], heading.rjust(cells), partial(self._figure, heading, cells))
                for heading, cells in figure_cells.items()
            ),
        ]
        if has_basis:
            self.columns.append(self._column("basis", "  measured".ljust(_BASIS_CELLS), _basis))
        if lines == 1:
            self.columns.append(drawn_only(" ", lambda row: [Part(" "), *self._bar(row)]))

    def legend(self) -> Row:
        parts = [Part("● running  ", "muted")]
        if self._bar_cells >= _BAR_CELLS_MIN:
            for group, name in (*self._stages.items(), (Group.OTHER, "other")):
                parts += [Part(_TEXTURES[group] * 2, group), Part(f" {plain(function_of(name))}  ", "muted")]
        return tuple(parts)

    def draw(self, row: ResultRow) -> list[Row]:
        figures = self._words.figures(row)
        details = [
            self._origin(row).ljust(self._origin_cells if self._figures_below else 0),
            *(f"{each} {figures[each]}" for each in self._figures_below),
        ]
        note = Part(" " * self._warning_cells + "  ".join(details), "muted")
        below = (Part(" " * _MARK_CELLS), *fit(self._bar(row), self._bar_cells), note)
        return [item_row(self.columns, row), below, EMPTY][: self._lines]

    def _start_name(self, row: ResultRow) -> str:
        """Name the setting that a row started from. If the name is too long, point to its row or leave out spaces."""
        name = "" if row.reference is None else self._words.short_name(row.reference)
        if cell_len(name) <= self._name_cells_max:
            return name
        return "above" if row.reference_number == row.number - 1 else name.replace(" + ", "+")

    def _origin(self, row: ResultRow) -> str:
        """Say where a row's change started from, and how it was measured."""
        start = "" if row.reference is None else f"from {self._start_name(row)}"
        return ", ".join(filter(None, (start, basis_text(row))))

    def _start(self, cells: int, row: ResultRow) -> Row:
        return fit([Part(f" {self._start_name(row)}", "muted")], cells)

    def _figure_cells(self, room: int, *, is_roomy: bool) -> dict[str, int]:
        """Return the width of each further column that fits in `room`, in the order in which they are drawn."""
        headings = self._words.figures(self._rows[0])
        widths = {}
        for heading, (_, least) in _FIGURES.items():
            if heading in headings:
                cells = max(least, *(len(self._words.figures(row)[heading]) + 1 for row in self._rows))
                room -= cells + 2 * is_roomy
                if room >= 0:
                    widths[heading] = cells + 2 * is_roomy
        return {heading: widths[heading] for heading in headings if heading in widths}

    def _column(self, name: str, heading: str, cell: Callable[[ResultRow], Sequence[Part]]) -> DrawnColumn[ResultRow]:
        return DrawnColumn(name, partial(self._value, name), heading, cell)

    def _value(self, name: str, row: ResultRow) -> Value:
        return row_values(self._words, row)[name]

    def _label(self, cells: int, row: ResultRow) -> Row:
        prefix = "└ " if row.is_continuation else ""
        label = prefix + self._words.label(row)
        if cell_len(label) > cells:
            label = prefix + self._words.short_label(row)
        return fit([Part(label, "plain" if row.is_continuation else "strong")], cells)

    def _warning(self, row: ResultRow) -> Row:
        return (Part((" !" if _has_warning(row) else "").ljust(self._warning_cells), "warning"),)

    def _figure(self, heading: str, cells: int, row: ResultRow) -> Row:
        return (Part(self._words.figures(row)[heading].rjust(cells)),)

    def _bar(self, row: ResultRow) -> list[Part]:
        figures = row.figures
        if figures is None or self._bar_cells < _BAR_CELLS_MIN:
            return []
        parts: list[Part] = []
        end = 0.0
        for group in (*self._stages, Group.OTHER):
            end = 1.0 if group is Group.OTHER else min(1.0, end + figures.shares.get(self._stages[group], 0.0))
            cells = round(self._bar_cells * end * figures.cycle_ms / self._scale_ms) - row_cells(parts)
            parts.append(Part(_TEXTURES[group] * cells, group))
        return parts if row_cells(parts) else [Part("▏", "muted")]


def _named_stages(words: ResultWords, rows: Sequence[ResultRow]) -> dict[Group, str]:
    """Return the stage that each style stands for. A program's largest stages borrow the styles of a swarm's."""
    if words.loop.is_swarm:
        return {group: group.value for group in Group if group is not Group.OTHER}
    totals_ms = Counter[str]()
    for row in rows:
        if row.figures is not None:
            totals_ms.update({name: share * row.figures.cycle_ms for name, share in row.figures.shares.items()})
    largest = (name for name, _ in totals_ms.most_common())
    return dict(zip((Group.CONSENSUS, Group.ANALYSIS, Group.ORDERS), largest, strict=False))


def _has_warning(row: ResultRow) -> bool:
    return bool(harm_of(row)) or is_overloaded(row)


def _basis(row: ResultRow) -> Row:
    return fit([Part(f"  {basis_text(row)}", "muted")], _BASIS_CELLS)


def _gain(cells: int, row: ResultRow) -> Row:
    style = "plain"
    if row.is_unclear or row.is_uncompared or harm_of(row):
        style = "warning"
    elif row.clear_ratio != 1.0:
        style = "good" if row.clear_ratio > 1.0 else "error"
    return fit([Part(gain_text(row), style)], cells)
