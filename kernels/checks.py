"""Argument checks of the kernels: type, dtype, rank, shape and range."""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

LARGEST: Final = 1e15
"""Largest magnitude accepted in an array; sums of squared differences of larger numbers could overflow float32."""

_SMALL: Final = 10_000
"""Largest array size for the fast check by dot product; for larger arrays BLAS would start other threads."""

_RANK: Final = {1: "one dimension", 2: "two dimensions", 3: "three dimensions"}


def checked(name: str, array: Any, dtype: type[np.generic], rank: int) -> NDArray[Any]:
    """Validate `array` and return a read-only, C-contiguous view of it, copying only if it is not contiguous.

    Raises ValueError if it is not a numpy array of that dtype and rank, or holds NaN, infinity or a magnitude above
    `LARGEST`.
    """
    values = shaped(name, array, dtype, rank)
    # For small arrays, checking the sum of squares takes half the time. NaN fails the comparison.
    if values.size <= _SMALL and values.dtype.kind == "f" and np.vdot(values, values) <= LARGEST:
        return values
    if values.size and not (values.max() <= LARGEST and values.min() >= -LARGEST):
        bad = np.argwhere(~(np.abs(values) <= LARGEST))[0]
        where = ", ".join(str(i) for i in bad)
        raise ValueError(f"{name}[{where}] is {values[tuple(bad)]}: only finite numbers up to {LARGEST:g} are allowed")
    return values


def shaped(name: str, array: Any, dtype: type[np.generic], rank: int) -> NDArray[Any]:
    """Validate `array` and return a read-only view like `checked`, but do not scan its values."""
    if not isinstance(array, np.ndarray):
        raise ValueError(f"{name} must be a numpy array of {dtype.__name__}, got {type(array).__name__}")  # noqa: TRY004
    if array.dtype != dtype:
        raise ValueError(f"{name} must have dtype {dtype.__name__}, got {array.dtype}")
    if array.ndim != rank:
        raise ValueError(f"{name} must have {_RANK[rank]}, got shape {array.shape}")
    view = np.ascontiguousarray(array).view()  # `read_only`, without another call
    view.setflags(write=False)
    return view


def read_only(array: NDArray[Any]) -> NDArray[Any]:
    """Return a read-only view of `array`.

    Pass every input of a compiled function this way. numba compiles separately for writable and read-only arrays, and
    the second compilation would happen while a node trades.
    """
    view = array.view()
    view.setflags(write=False)
    return view


def checked_band(band: int) -> int:
    """Validate and return the half-width of a Sakoe-Chiba band. Raises ValueError unless it is an integer >= 0."""
    if isinstance(band, bool) or not isinstance(band, (int, np.integer)) or band < 0:
        raise ValueError(f"band must be a whole number of steps, 0 or more, got {band!r}")
    return int(band)


def checked_level(level: float) -> float:
    """Validate and return a confidence level. Raises ValueError outside (0.5, 1)."""
    if not 0.5 < level < 1.0:
        raise ValueError(f"level must lie between 0.5 and 1 (0.95 is 95 %), got {level!r}")
    return float(level)
