"""The operations of `kernels.simd_vectors` for vectors of one lane: plain floats, using only numba's public API."""

from __future__ import annotations

from typing import Any, Final

import numpy as np

from kernels.compiled import njit
from kernels.instruction_sets import NO_VECTORS

INSTRUCTIONS: Final = NO_VECTORS
LANES: Final[int] = INSTRUCTIONS.lanes
PACKED: Final[int] = 1
SQUARE: Final[int] = 1


@njit(cache=True)
def load(array: Any, index: Any) -> Any:
    return array[index]


@njit(cache=True)
def store(array: Any, index: Any, vector: Any) -> None:
    array[index] = vector


@njit(cache=True)
def splat(scalar: Any) -> Any:
    return scalar


@njit(cache=True)
def subtract(a: Any, b: Any) -> Any:
    return a - b


@njit(cache=True)
def multiply(a: Any, b: Any) -> Any:
    return a * b


@njit(cache=True)
def maximum(a: Any, b: Any) -> Any:
    return max(a, b)


@njit(cache=True)
def minimum_non_negative(a: Any, b: Any) -> Any:
    return min(a, b)


@njit(cache=True)
def multiply_add(a: Any, b: Any, c: Any) -> Any:
    return a * b + c


@njit(cache=True)
def square_root(a: Any) -> Any:
    return np.sqrt(a)


@njit(cache=True)
def smallest_lane(a: Any) -> Any:
    return a


@njit(cache=True)
def lanes_below(a: Any, bound: Any) -> Any:
    return 0 if a >= bound else 1


@njit(cache=True)
def first_lane(mask: Any) -> Any:
    return 0


@njit(cache=True)
def pack(values: Any, index: Any, least: Any, out: Any, at: Any) -> Any:
    out[at] = values[index]
    return 1 if values[index] >= least else 0


@njit(cache=True)
def transpose(source: Any, starts: Any, first: Any, column: Any, target: Any, at: Any) -> None:
    target[at] = source[starts[first] + column]
