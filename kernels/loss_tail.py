"""Value at risk and expected shortfall of many equally likely losses, without a full sort.

Quantile convention as in `kernels.risk`.
"""

from __future__ import annotations

import math
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from kernels.checks import checked, checked_level
from kernels.compiled import njit
from kernels.simd import PACKED, pack

SAMPLE: Final = 128
"""Number of losses sampled to estimate where the tail begins."""
_ABOUT: Final = 1 << 16
"""Tolerance of the search for the tail's threshold, in float32 ULPs: under 1 % relative error."""
_INFINITY: Final = np.float32(np.inf)
_WITHOUT_SIGN: Final = np.int32(0x7FFFFFFF)


def loss_tail(losses: NDArray[np.float32], level: float) -> tuple[float, float]:
    """Return the value at risk and expected shortfall of equally likely `losses`.

    Raises ValueError on NaN, wrong dtype or rank, no losses, or a level outside (0.5, 1).
    """
    losses = checked("losses", losses, np.float32, 1)
    if not losses.size:
        raise ValueError("losses must hold at least one")
    value_at_risk, shortfall = tail(losses, checked_level(level))
    return float(value_at_risk), float(shortfall)


@njit(cache=True, nogil=True, error_model="numpy")
def tail(losses: Any, level: float) -> Any:
    """Compute `loss_tail` without argument checks, for use by other kernels.

    A sample gives an estimate of where the tail begins, and only the losses beyond that are ranked.
    """
    n = losses.size
    sample = np.empty(SAMPLE, np.float32)
    for k in range(SAMPLE):
        sample[k] = losses[k * (n // SAMPLE)]
    worst = np.empty(n + PACKED, np.float32)
    threshold = tail_threshold(sample, n, level)
    taken = _beyond(losses, threshold, worst)
    if taken <= whole_losses(n, level):
        # the sample put the threshold too high
        threshold = -_INFINITY
        taken = _beyond(losses, threshold, worst)
    return tail_of_worst(worst[:taken], threshold, n, level)


@njit(inline="always")
def whole_losses(n: int, level: float) -> int:
    """Return the size of the tail of n losses, (1 - level) * n, rounded down to a whole number of losses."""
    return math.floor((1.0 - level) * n + 1e-9)


@njit(cache=True)
def tail_threshold(sample: Any, n: int, level: float) -> Any:
    """Estimate from `sample` a threshold a little below the VaR of all n losses; -inf if n is small.

    About 1.5 * (1 - level) * n losses should exceed it, so that they very likely include the whole tail.
    """
    wanted = int(1.5 * (1.0 - level) * SAMPLE) + 3
    return -_INFINITY if n < 4 * SAMPLE else _ranked(sample, wanted, -_INFINITY, _ABOUT)


@njit(cache=True, error_model="numpy")
def tail_of_worst(worst: Any, threshold: Any, n: int, level: float) -> Any:
    """Return VaR and ES of n losses, given only the `worst` ones: those at or above `threshold`.

    There must be more than `whole_losses(n, level)` of them.
    """
    whole = whole_losses(n, level)
    fraction = max((1.0 - level) * n - whole, 0.0)
    value_at_risk = np.float64(_ranked(worst, whole, threshold, 1))
    larger, total = _larger(worst, value_at_risk)
    total += (whole - larger + fraction) * value_at_risk
    return value_at_risk, total / (whole + fraction)


@njit(cache=True)
def _beyond(losses: Any, threshold: Any, worst: Any) -> int:
    """Copy the losses at or above `threshold` to `worst` [n + PACKED], and return their count."""
    taken = 0
    packed = losses.size - losses.size % PACKED
    for p in range(0, packed, PACKED):
        taken += pack(losses, p, threshold, worst, taken)
    for p in range(packed, losses.size):
        worst[taken] = losses[p]
        taken += 1 if losses[p] >= threshold else 0
    return taken


@njit(cache=True)
def _ranked(values: Any, larger: int, least: Any, apart: int) -> Any:
    """Return the (`larger` + 1)-th largest of `values`, approximately.

    The result may be too low by less than `apart` ULPs, and is never below `least`. This bisects the bit patterns,
    which sort like the numbers, so it takes at most 32 vectorised counting passes.
    """
    low, high = np.int64(_place(least)), np.int64(_places_from(values, least)[1]) + 1
    while high - low > apart:
        middle = (low + high) >> 1
        found = _count(values, _number(np.int32(middle)))
        if found == larger + 1:
            return _number(_places_from(values, _number(np.int32(middle)))[0])
        if found > larger:
            low = middle
        else:
            high = middle
    return _number(np.int32(low))


@njit(cache=True)
def _places_from(values: Any, least: Any) -> Any:
    """Return the minimum and maximum of the `values` that are >= `least`, each encoded as an int32 by `_place`."""
    lowest, highest = _WITHOUT_SIGN, _place(least)
    for p in range(values.size):
        place = _place(values[p])
        lowest = min(lowest, place if values[p] >= least else _WITHOUT_SIGN)
        highest = max(highest, place)
    return lowest, highest


@njit(cache=True)
def _place(number: Any) -> Any:
    """Map a float32 to an int32 that sorts in the same order, with neighbouring floats one apart."""
    bits = np.float32(number).view(np.int32)
    return np.int32(bits ^ (np.int32(bits >> np.int32(31)) & _WITHOUT_SIGN))


@njit(cache=True)
def _number(place: Any) -> Any:
    """Convert an int32 from `_place` back to the float32 that it encodes."""
    return np.int32(place ^ (np.int32(place >> np.int32(31)) & _WITHOUT_SIGN)).view(np.float32)


@njit(cache=True)
def _count(values: Any, least: Any) -> Any:
    found = np.int32(0)
    for p in range(values.size):
        found = np.int32(found + np.int32(values[p] >= least))
    return found


@njit(cache=True, fastmath={"reassoc"})
def _larger(values: Any, than: float) -> Any:
    """Return the count and the float64 sum of the values above `than`."""
    found, total = 0, 0.0
    for p in range(values.size):
        found += values[p] > than
        total += values[p] if values[p] > than else 0.0
    return found, total
