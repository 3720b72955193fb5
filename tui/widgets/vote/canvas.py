"""A grid of styled cells on which text and straight lines of Braille dots are drawn."""

from __future__ import annotations

from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from tui.widgets.panel import Part, Row

_BRAILLE: Final = 0x2800
_DOT_BITS: Final = ((0x01, 0x08), (0x02, 0x10), (0x04, 0x20), (0x40, 0x80))
"""The bit of each dot of a Braille character, by row and column."""


class Point(NamedTuple):
    column: float
    row: int


class Canvas:
    """Later drawing covers earlier drawing, except that lines of one style cross. Columns outside are clipped."""

    def __init__(self, width: int, height: int) -> None:
        self._width = width
        self._cells = [[Part(" ")] * width for _ in range(height)]

    def write(self, column: int, row: int, text: str, style: str) -> None:
        for at, character in enumerate(text, column):
            if 0 <= at < self._width:
                self._cells[row][at] = Part(character, style)

    def line(self, start: Point, end: Point, style: str, *, is_solid: bool) -> None:
        """Draw a thick solid line or a thin dotted line. `start` must be on the canvas."""
        across = 2 * (end.column - start.column)
        down = 4 * (end.row - start.row)
        steps = max(1, round(abs(across)), abs(down))
        for step in range(0, steps + 1, 1 if is_solid else 2):
            x = int(2 * start.column + across * step / steps)
            y = round(4 * start.row + 1 + down * step / steps)
            if not 0 <= x < 2 * self._width:
                return
            self._dot(x, y, style)
            if is_solid:
                self._dot(x, y + 1, style)

    def _dot(self, x: int, y: int, style: str) -> None:
        cell = self._cells[y // 4][x // 2]
        code = _BRAILLE | _DOT_BITS[y % 4][x % 2]
        if cell.style == style and _BRAILLE <= ord(cell.text) <= _BRAILLE + 0xFF:
            code |= ord(cell.text)
        self._cells[y // 4][x // 2] = Part(chr(code), style)

    def row(self, row: int) -> Row:
        runs = groupby(self._cells[row], key=attrgetter("style"))
        return tuple(Part("".join(cell.text for cell in run), style) for style, run in runs)
