"""Dynamic time warping of windows against a library in plain numpy, for use until the kernels are compiled.

Same convention as `kernels.dtw`. One row of the warping matrices is held for all patterns at once; only the dependency
between neighbouring columns is a loop in Python.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

_PAIRS_AT_ONCE: Final = 8_192
"""Window-pattern pairs per batch: more would not fit the second-level cache, and fewer add interpreter overhead."""


def distances(windows: NDArray[Any], patterns: NDArray[Any], band: int) -> NDArray[np.float32]:
    """Return the DTW distance from every window to every pattern, float32 [q, n], without checking the arguments.

    windows: float32 or float64 [q, m]; patterns: same dtype, [m, n], one row per step. In float64 the result is that of
    `kernels.dtw.library_distances_python`. In float32 the relative error is about 1e-6 at m = 64; unlike
    the compiled batch, this uses no fused multiply-add.
    """
    q, n = windows.shape[0], patterns.shape[1]
    found = np.empty((q, n), np.float32)
    together = max(1, _PAIRS_AT_ONCE // n)
    for first in range(0, q, together):
        some = windows[first : first + together]
        found[first : first + together] = np.sqrt(_last_cells(some, patterns, band))
    return found


def _last_cells(windows: NDArray[Any], patterns: NDArray[Any], band: int) -> NDArray[Any]:
    q, m = windows.shape
    # element 0 is the column before the first
    row = np.full((m + 1, q, patterns.shape[1]), np.inf, windows.dtype)
    row[0] = 0.0
    for i in range(m):
        first, stop = max(0, i - band), min(m, i + band + 1)
        cost = windows[:, i, None] - patterns[first:stop, None, :]
        cost *= cost
        best = np.minimum(row[first + 1 : stop + 1], row[first:stop])
        best[0] += cost[0]
        for j in range(1, stop - first):
            np.minimum(best[j], best[j - 1], out=best[j])
            best[j] += cost[j]
        row[first + 1 : stop + 1] = best
        # Only the first cell is reached from outside the matrix, and no row is entered from the left of its band.
        row[first] = np.inf
    return row[m]


def nearest(every: NDArray[np.float32], k: int) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
    """Return the indices and values, each [q, k], of each row's k smallest numbers in order; ties go by index."""
    indices = np.argsort(every, axis=1, kind="stable")[:, :k]
    return indices.astype(np.int64), np.take_along_axis(every, indices, axis=1)
