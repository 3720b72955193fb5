"""Draws a price window above a pattern, with ties between the points that dynamic time warping (DTW) paired.

A correlation would pair each step with the same step of the pattern, so all its ties would be vertical. A slanted tie
shows where DTW stretched time.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby, pairwise
from operator import attrgetter
from typing import Final

from tui.widgets.panel import Part, Row

WINDOW_STYLE: Final = "accent"
PATTERN_STYLE: Final = "warning"
TIE_STYLE: Final = "muted"
CURVE_SHARE: Final = 0.55
"""The share of the height that each curve may take. They have the same scale, and similar curves do not touch."""
CELLS_PER_TIE: Final = 6
_BRAILLE: Final = 0x2800
_DOT_BITS: Final = ((0x01, 0x08), (0x02, 0x10), (0x04, 0x20), (0x40, 0x80))
"""The bit of each dot of a braille character, by row and column."""

Dot = tuple[int, int]
"""A dot's column and row, from the top left. A cell has two columns and four rows of dots."""
Cells = dict[tuple[int, int], Part]
"""Characters by column and line."""


def alignment_rows(
    window: Sequence[float], pattern: Sequence[float], path: Sequence[tuple[int, int]], *, width: int, height: int
) -> list[Row]:
    """Return `height` rows of `width` cells. `path` has pairs of an index of `window` and an index of `pattern`.

    Only evenly spaced pairs get a tie, because ties for all of them would fill the space between the curves.
    """
    high = max(*window, *pattern)
    spread = high - min(*window, *pattern)
    last_row = 4 * height - 1
    rows_per_unit = CURVE_SHARE * last_row / spread if spread else 0.0

    def dots_of(values: Sequence[float], top_row: float) -> list[Dot]:
        columns_per_step = (2 * width - 1) / max(1, len(values) - 1)
        return [
            (round(step * columns_per_step), round(top_row + (high - value) * rows_per_unit))
            for step, value in enumerate(values)
        ]

    upper = dots_of(window, 0.0)
    lower = dots_of(pattern, (1.0 - CURVE_SHARE) * last_row)
    spacing = max(1, round(len(path) * CELLS_PER_TIE / width))
    ties = [dot for i, j in path[spacing // 2 :: spacing] for dot in _line(upper[i], lower[j])[::2]]
    # A cell has one colour, so a curve replaces what lies beneath it.
    cells = _cells(ties, TIE_STYLE) | _cells(_curve(lower), PATTERN_STYLE) | _cells(_curve(upper), WINDOW_STYLE)
    return [_row(cells, line, width) for line in range(height)]


def _line(start: Dot, end: Dot) -> list[Dot]:
    across = end[0] - start[0]
    down = end[1] - start[1]
    length = max(1, abs(across), abs(down))
    return [(start[0] + round(across * at / length), start[1] + round(down * at / length)) for at in range(length + 1)]


def _curve(points: Sequence[Dot]) -> list[Dot]:
    return [dot for start, end in pairwise(points) for dot in _line(start, end)]


def _cells(dots: Sequence[Dot], style: str) -> Cells:
    masks: dict[tuple[int, int], int] = {}
    for column, row in dots:
        cell = (column // 2, row // 4)
        masks[cell] = masks.get(cell, 0) | _DOT_BITS[row % 4][column % 2]
    return {cell: Part(chr(_BRAILLE + mask), style) for cell, mask in masks.items()}


def _row(cells: Cells, line: int, width: int) -> Row:
    blank = Part(" ")
    runs = groupby((cells.get((column, line), blank) for column in range(width)), key=attrgetter("style"))
    return tuple(Part("".join(part.text for part in run), style) for style, run in runs)
