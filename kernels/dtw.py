"""Dynamic time warping, one pair at a time: the plain baseline and the scalar kernel.

One convention everywhere: the cost of matching two values is their squared difference, a path may stray at most `band`
steps from the diagonal (|i - j| <= band, Sakoe & Chiba 1978), and the distance is the square root of the cheapest
path's sum. With band 0 it is the Euclidean distance; a band of length - 1 or more does not constrain.

The fast form, many patterns at a time, is in `kernels.dtw_batch`; the pruned search in `kernels.dtw_topk`.
"""

from __future__ import annotations

import math
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from kernels import numpy_dtw
from kernels.checks import checked, checked_band, shaped
from kernels.compiled import njit
from kernels.dtw_pair import pair_distance
from kernels.readiness import is_compiled

CONSTANT: Final = 1e-7
"""A row counts as constant if it deviates from its mean by at most this fraction of its largest magnitude."""
TINY: Final = float(np.finfo(np.float64).tiny / np.finfo(np.float64).eps)
"""A row also counts as constant if it deviates from its mean by at most this, where float64 underflows."""


def z_normalise(windows: NDArray[Any]) -> NDArray[np.float32]:
    """Return each row minus its mean, divided by its population standard deviation.

    windows: float32 or float64 [rows, steps], at least 1 step. Returns float32, computed in float64; a constant row
    becomes zeros. Raises ValueError on NaN, infinity, or another dtype or rank.
    """
    dtype = np.float32 if getattr(windows, "dtype", None) == np.float32 else np.float64
    rows = checked("windows", windows, dtype, 2).astype(np.float64)
    if rows.shape[1] == 0:
        raise ValueError("windows must have at least one step a row")
    rows -= rows.mean(axis=1, keepdims=True)
    peak = np.abs(rows).max(axis=1, keepdims=True)
    constant = peak <= np.maximum(CONSTANT * np.abs(windows).max(axis=1, keepdims=True), TINY)
    # Divide by the peak first, because the squares of very small numbers underflow float64.
    rows /= np.where(constant, 1.0, peak)
    deviation = np.sqrt((rows * rows).mean(axis=1, keepdims=True))
    rows /= np.where(constant, 1.0, deviation)
    rows[constant[:, 0]] = 0.0
    return rows.astype(np.float32)


def _distance_of_lists(a: list[float], b: list[float], band: int) -> float:
    m = len(a)
    above = [math.inf] * (m + 1)
    above[0] = 0.0
    for i in range(m):
        here = [math.inf] * (m + 1)
        for j in range(max(0, i - band), min(m, i + band + 1)):
            difference = a[i] - b[j]
            here[j + 1] = difference * difference + min(above[j + 1], here[j], above[j])
        above = here
    return math.sqrt(above[m])


def library_distances_python(window: NDArray[np.float32], patterns: NDArray[np.float32], band: int) -> NDArray[Any]:
    """Return the DTW distance from one window to every pattern, computed in plain Python.

    window: float32 [steps]; patterns: float32 [patterns, steps]. Returns float32 [patterns]. Raises ValueError on
    unequal or no length, NaN, infinity, or a negative band.
    """
    window, patterns = _checked_library(window, patterns)
    band = checked_band(band)
    values = window.tolist()
    distances = [_distance_of_lists(values, pattern, band) for pattern in patterns.tolist()]
    return np.array(distances, np.float32)


def library_distances_scalar(
    window: NDArray[np.float32], patterns: NDArray[np.float32], band: int
) -> NDArray[np.float32]:
    """Return the DTW distance from one window to every pattern, from a compiled float64 kernel, one pair at a time.

    The arguments, the errors and the bits of the result are those of `library_distances_python`.
    """
    window, patterns = _checked_library(window, patterns)
    band = checked_band(band)
    distances: NDArray[np.float32]
    if is_compiled("dtw_scalar"):
        distances = _each_pair(window, patterns, band)
    else:
        distances = numpy_dtw.distances(window[None].astype(np.float64), patterns.T.astype(np.float64), band)[0]
    return distances


@njit(cache=True, nogil=True)
def _each_pair(window: Any, patterns: Any, band: int) -> Any:
    n, m = patterns.shape
    distances = np.empty(n, np.float32)
    row = np.empty(m + 1)
    a = window.astype(np.float64)
    b = np.empty(m)
    for k in range(n):
        for j in range(m):
            b[j] = patterns[k, j]
        distances[k] = pair_distance(a, b, band, row)
    return distances


def _checked_library(window: Any, patterns: Any) -> tuple[NDArray[np.float32], NDArray[np.float32]]:
    window = checked("window", window, np.float32, 1)
    patterns = shaped("patterns", patterns, np.float32, 2)
    if not window.size or patterns.shape[1] != window.size:
        raise ValueError(
            f"window has {window.size} steps, the patterns {patterns.shape[1]}: they must agree, 1 or more"
        )
    return window, checked("patterns", patterns, np.float32, 2)
