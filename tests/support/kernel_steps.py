"""Exposes single steps of the kernels, so that tests can compare them with references."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from kernels.checks import checked, checked_band
from kernels.dtw import _distance_of_lists
from kernels.dtw_pair import pair_distance
from kernels.sobol import _TABLE, _walk


def dtw_distance_python(a: NDArray, b: NDArray, band: int) -> float:
    """Return the DTW distance of two series in plain Python."""
    return _distance_of_lists(a.tolist(), b.tolist(), band)


def sobol_points(dimensions: int, first: int, points: int) -> NDArray[np.uint32]:
    """Return unshifted Sobol points from index `first` on, as 32-bit binary fractions: uint32 [dimensions, points]."""
    fractions = np.empty((dimensions, points), np.uint32)
    for dimension in range(dimensions):
        _walk(_TABLE[dimension], np.uint32(0), first, fractions[dimension])
    return fractions


def dtw_distance(a: NDArray[Any], b: NDArray[Any], band: int) -> float:
    """Return the DTW distance of two series from a compiled float64 kernel, bit-identical to plain Python.

    a, b: float32 or float64 [m], m >= 1. Raises ValueError on unequal or no length, NaN, infinity, or a negative band.
    """
    first, second = _checked_pair(a, b)
    return float(pair_distance(first, second, checked_band(band), np.empty(first.size + 1)))


def _checked_pair(a: Any, b: Any) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    first, second = checked_series("a", a), checked_series("b", b)
    if first.size != second.size:
        raise ValueError(f"a and b must have the same length, got {first.size} and {second.size}")
    return first, second


def checked_series(name: str, values: Any) -> NDArray[np.float64]:
    """Validate a non-empty float32 or float64 series like `checked`, and return it as float64."""
    dtype = np.float32 if getattr(values, "dtype", None) == np.float32 else np.float64
    series = checked(name, values, dtype, 1).astype(np.float64)
    if not series.size:
        raise ValueError(f"{name} must have 1 step or more")
    return series
