"""The drawing of a window, its pattern and the ties between them."""

from __future__ import annotations

import pytest

from tui.widgets.panel import row_cells
from tui.widgets.signals.alignment import PATTERN_STYLE, TIE_STYLE, WINDOW_STYLE, alignment_rows


def cells(rows, style: str) -> list[tuple[int, int]]:
    """Return the line and column of each cell in `style`, from the top."""
    styles = [[part.style for part in row for _ in part.text] for row in rows]
    return [(y, x) for y, line in enumerate(styles) for x, each in enumerate(line) if each == style]


def test_a_tie_runs_from_the_windows_step_to_the_patterns_step():
    flat = [0.0] * 21
    for pair in ((5, 5), (5, 10), (10, 5)):
        ties = cells(alignment_rows(flat, flat, [pair], width=21, height=60), TIE_STYLE)
        assert (ties[0][1], ties[-1][1]) == pytest.approx(pair, abs=1), "the curves cover both ends"


def test_the_window_is_above_the_pattern_and_higher_prices_are_higher():
    rows = alignment_rows([-1.0, 1.0], [-1.0, 1.0], [(0, 0), (1, 1)], width=10, height=8)
    assert [row_cells(row) for row in rows] == [10] * 8
    assert (0, 9) in cells(rows, WINDOW_STYLE)
    assert (7, 0) in cells(rows, PATTERN_STYLE)
