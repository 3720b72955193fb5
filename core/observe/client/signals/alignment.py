"""Computes the DTW path of a stored match in plain Python.

A compiled kernel would load numba into the monitor to save a millisecond.
"""

from __future__ import annotations

import math
from collections.abc import Sequence


def alignment(window: Sequence[float], pattern: Sequence[float], band_steps: int) -> tuple[tuple[int, int], ...]:
    """Return the cheapest path within the band, as pairs of an index into `window` and an index into `pattern`.

    The series must be finite, not empty and of equal length.
    """
    length = len(window)
    # Row 0 and column 0 lie before the first values.
    costs = [[math.inf] * (length + 1) for _ in range(length + 1)]
    costs[0][0] = 0.0
    for i, value in enumerate(window):
        above = costs[i]
        row = costs[i + 1]
        for j in range(max(0, i - band_steps), min(length, i + band_steps + 1)):
            row[j + 1] = (value - pattern[j]) ** 2 + min(above[j], above[j + 1], row[j])
    path = [(length - 1, length - 1)]
    while path[-1] != (0, 0):
        i, j = path[-1]
        predecessors = ((i - 1, j - 1), (i - 1, j), (i, j - 1))
        path.append(min(predecessors, key=lambda cell: costs[cell[0] + 1][cell[1] + 1]))
    return tuple(reversed(path))
