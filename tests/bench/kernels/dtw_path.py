"""Computes the DTW path of two series of any lengths, within any region.

Same cost as `kernels.dtw`. A *region* defines the cells (i, j) that a path may use: `first[i] <= j < stop[i]`. Two are
provided: the Sakoe-Chiba band (1978), which follows the straight line between the corners if the lengths differ, and
the Itakura parallelogram (1975).
"""

from __future__ import annotations

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from kernels.checks import checked_band
from kernels.compiled import njit
from tests.support.kernel_steps import checked_series

_DIAGONAL, _ABOVE, _LEFT = 0, 1, 2


class Region(NamedTuple):
    """The cells of the DTW cost matrix that a path may use, row by row; made by `sakoe_chiba` or `itakura`."""

    first: NDArray[np.int64]
    """The first allowed column of each row."""
    stop: NDArray[np.int64]
    """One past the last allowed column of each row."""
    columns: int


def sakoe_chiba(n: int, m: int, band: int) -> Region:
    """Return the region within `band` steps of the line between the corners; for n = m, that is |i - j| <= band.

    The band is measured in steps of the longer series. A series of length 1 matches every step of the other. Raises
    ValueError for a length below 1, or for a band too narrow for any path; the message gives the minimum.
    """
    _lengths(n, m)
    band = checked_band(band)
    shorter, longer = min(n, m) - 1, max(n, m) - 1
    if shorter == 0:
        return Region(np.zeros(n, np.int64), np.full(n, m, np.int64), m)
    region = _band_region(n, m, band)
    if not _passable(region):
        # A diagonal step drifts `longer - shorter` from the line; at best it crosses from one side to the other.
        least = max(band + 1, -(-(longer - shorter) // (2 * shorter)))
        while not _passable(_band_region(n, m, least)):
            least += 1
        raise ValueError(f"a band of {band} lets no path through series of {n} and {m} steps; {least} is the least")
    return region


def _band_region(n: int, m: int, band: int) -> Region:
    reach = band * (min(n, m) - 1)
    # |i (m - 1) - j (n - 1)| <= reach, in integer arithmetic
    centre = np.arange(n, dtype=np.int64) * (m - 1)
    first = -((reach - centre) // (n - 1))
    stop = (centre + reach) // (n - 1) + 1
    return Region(np.maximum(first, 0), np.minimum(stop, m), m)


def _passable(region: Region) -> bool:
    """Return whether a path connects the region's corners. `first` and `stop` must be non-decreasing."""
    first, stop, _ = region
    return not ((first >= stop).any() or (first[1:] > stop[:-1]).any())


def dtw_path(a: NDArray[Any], b: NDArray[Any], region: Region) -> tuple[float, NDArray[np.int64]]:
    """Return the distance of `dtw_distance_within` and its path: int64 [k, 2], the cells (i, j) from first to last.

    Ties go to the diagonal predecessor, then to (i - 1, j). Uses n * m bytes. Raises ValueError as
    `dtw_distance_within`.
    """
    first, second = _checked(a, b, region)
    moves = np.empty((first.size, second.size), np.int8)
    distance = _moves(first, second, region.first, region.stop, np.empty((2, second.size + 1)), moves)
    path = np.empty((first.size + second.size - 1, 2), np.int64)
    return float(distance), path[_trace(moves, path) :].copy()


@njit(cache=True, nogil=True)
def _moves(a: Any, b: Any, first: Any, stop: Any, rows: Any, moves: Any) -> float:
    """Return the DTW distance, and record each cell's predecessor in `moves` unless that is None."""
    above, here = rows[0], rows[1]
    for j in range(b.size + 1):
        above[j] = np.inf
        here[j] = np.inf
    above[0] = 0.0
    for i in range(a.size):
        left = np.inf
        # Clear the stale values of row i - 2 on both sides of this row's columns.
        here[first[i]] = np.inf
        for j in range(first[i], stop[i]):
            lowest, move = above[j], _DIAGONAL
            if above[j + 1] < lowest:
                lowest, move = above[j + 1], _ABOVE
            if left < lowest:
                lowest, move = left, _LEFT
            difference = a[i] - b[j]
            left = difference * difference + lowest
            here[j + 1] = left
            if moves is not None:
                moves[i, j] = move
        for j in range(stop[i], stop[min(i + 1, a.size - 1)]):
            here[j + 1] = np.inf
        above, here = here, above
    return math.sqrt(above[b.size])


@njit(cache=True)
def _trace(moves: Any, path: Any) -> int:
    """Trace `moves` backwards, filling `path` from its end, and return the index of the path's first cell."""
    i, j = moves.shape[0] - 1, moves.shape[1] - 1
    at = path.shape[0] - 1
    path[at] = i, j
    while i > 0 or j > 0:
        move = moves[i, j]
        if move != _LEFT:
            i -= 1
        if move != _ABOVE:
            j -= 1
        at -= 1
        path[at] = i, j
    return int(at)


def _lengths(n: int, m: int) -> None:
    if min(n, m) < 1:
        raise ValueError(f"series of {n} and {m} steps: each needs 1 or more")


def _checked(a: Any, b: Any, region: Region) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    first, second = checked_series("a", a), checked_series("b", b)
    if (first.size, second.size) != (region.first.size, region.columns):
        raise ValueError(
            f"the region is for {region.first.size} and {region.columns} steps, a has {first.size} and b {second.size}"
        )
    return first, second
