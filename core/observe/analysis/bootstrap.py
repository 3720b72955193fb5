"""The circular block bootstrap: intervals for figures of consecutive cycles, which are not independent.

Whole blocks of about n^(1/3) cycles are drawn, with wrap-around (Politis and Romano 1992). A machine's slow spells
outlast such blocks, so on cycle times these intervals describe only the scatter, and must not be labelled "95 %".
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

import numpy as np
from numpy.typing import NDArray

RESAMPLES = 1_000

CONFIDENCE = 0.95

_CHUNK = 100
"""Resamples computed at a time, so that long recordings fit in memory."""


def block_length(n: int) -> int:
    """Return how many consecutive cycles the block bootstrap draws at a time from a series of `n` cycles."""
    return max(1, int(n ** (1.0 / 3.0) + 0.5))


def _drawn_sums(values: NDArray[np.float64], resamples: int, random: np.random.Generator) -> NDArray[np.float64]:
    """Return the column sums of each resample of `values` (cycles, columns), as float64 (resamples, columns)."""
    n = len(values)
    block = block_length(n)
    block_sums = np.zeros(values.shape)
    for shift in range(block):
        block_sums += np.roll(values, -shift, axis=0)
    starts = random.integers(0, n, size=(resamples, -(-n // block)))
    return np.array([block_sums[each].sum(axis=0) for each in starts])


def drawn_indices(n: int, resamples: int, random: np.random.Generator) -> NDArray[np.int64]:
    """Return the cycle indices of each resample, drawn in blocks, as int64 (resamples, n)."""
    block = block_length(n)
    blocks = -(-n // block)
    starts = random.integers(0, n, size=(resamples, blocks, 1))
    return np.asarray(((starts + np.arange(block)) % n).reshape(resamples, -1)[:, :n], np.int64)


def quotient_intervals(
    parts: NDArray[np.float64], whole: NDArray[np.float64], seed: int, resamples: int = RESAMPLES
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the lower and the upper bounds of the 95 % intervals of sum(part) / sum(whole), one value per part.

    parts: float64 (cycles, parts), in time order; whole: float64 (cycles,). The same seed gives the same interval.
    Raises ValueError for fewer than 2 cycles.
    """
    n = parts.shape[0]
    if n < 2:
        raise ValueError(f"quotient_intervals: an interval needs at least 2 cycles, got {n}")
    sums = _drawn_sums(np.column_stack((parts, whole)), resamples, np.random.default_rng(seed))
    quotients = sums[:, :-1] / np.maximum(sums[:, -1:], 1e-300)
    tail = (1.0 - CONFIDENCE) / 2.0
    low, high = np.quantile(quotients, (tail, 1.0 - tail), axis=0)
    return low, high


def median_interval(values: NDArray[np.float64], seed: int, resamples: int = RESAMPLES) -> tuple[float, float]:
    """Return the 95 % percentile interval of the median of `values`, float64 (n,) in time order. Raises ValueError for
    fewer than 2 values."""
    n = len(values)
    if n < 2:
        raise ValueError(f"median_interval: an interval needs at least 2 cycles, got {n}")
    random = np.random.default_rng(seed)
    medians = [
        np.median(values[drawn_indices(n, min(_CHUNK, resamples - first), random)], axis=1)
        for first in range(0, resamples, _CHUNK)
    ]
    tail = (1.0 - CONFIDENCE) / 2.0
    low, high = np.quantile(np.concatenate(medians), (tail, 1.0 - tail))
    return float(low), float(high)


def median_ratio(
    first: NDArray[np.float64], second: NDArray[np.float64], seed: int, confidence: float = CONFIDENCE
) -> PairedRatio:
    """Return median(first) / median(second) with its percentile interval. Both are float64 (n,), in time order."""
    random = np.random.default_rng(seed)
    above, below = (
        np.median(each[drawn_indices(len(each), RATIO_RESAMPLES, random)], axis=1) for each in (first, second)
    )
    tail = (1.0 - confidence) / 2.0
    low, high = np.quantile(above / below, (tail, 1.0 - tail)).tolist()
    return PairedRatio(float(np.median(first) / np.median(second)), low, high)


# Paired ratios, on the log scale, from replicates that each measured every setting once.
#
# A ratio is the exponential of the mean difference of logarithms within replicates, so any drift of the machine that is
# slower than a replicate cancels. Each replicate runs its settings in random order, so other disturbances are equally
# likely to favour either setting. The interval assumes only this symmetry: the mean of a random subset of replicates is
# as likely to lie below the true value as above it (Hartigan 1969, typical values). It therefore keeps its coverage
# under changing load, with outliers and with correlated neighbouring replicates.

RATIO_RESAMPLES = 2_000

REPLICATES_MIN = 6
"""Fewest replicates that have enough subsets for a 95 % interval."""


@dataclass(frozen=True, slots=True)
class PairedRatio:
    """A ratio of times with its interval. 1.25 means that the first setting took 1.25 times as long as the second."""

    ratio: float
    low: float
    high: float

    @property
    def half_width(self) -> float:
        """Half the interval's length on the log scale: 0.02 is about 2 %; infinite while there is no interval."""
        if self.low == 0.0:
            return inf
        return float(np.log(self.high / self.low)) / 2.0

    @property
    def excludes_one(self) -> bool:
        return self.low > 1.0 or self.high < 1.0

    def inverse(self) -> PairedRatio:
        """Return the reciprocal ratio (second / first) with its interval."""
        low, high = (1.0 / each if each else inf for each in (self.high, self.low))
        return PairedRatio(1.0 / self.ratio, low, high)


def paired_ratios(
    log_ratios: NDArray[np.float64], seed: int, resamples: int = RATIO_RESAMPLES, confidence: float = CONFIDENCE
) -> list[PairedRatio]:
    """Estimate a ratio and its bootstrap interval for each column of `log_ratios`.

    log_ratios: float64 (replicates, columns), each log(first time / second time). The same seed gives the same
    intervals. Raises ValueError for fewer than 6 replicates or for non-finite values.
    """
    if log_ratios.ndim != 2 or log_ratios.shape[0] < REPLICATES_MIN:
        raise ValueError(
            f"paired_ratios: expected shape (at least {REPLICATES_MIN} replicates, columns), got {log_ratios.shape}"
        )
    if not np.isfinite(log_ratios).all():
        raise ValueError("paired_ratios: the logarithms of the ratios must all be finite")
    mean = log_ratios.mean(axis=0)
    drawn = np.random.default_rng(seed).integers(2, size=(resamples, log_ratios.shape[0])).astype(np.float64)
    drawn = drawn[drawn.any(axis=1)]
    means = drawn @ (log_ratios - mean) / drawn.sum(axis=1, keepdims=True)
    tail = (1.0 - confidence) / 2.0
    low, high = mean + np.quantile(means, (tail, 1.0 - tail), axis=0)
    columns = np.exp(np.stack([mean, low, high], axis=1)).tolist()
    return [PairedRatio(*column) for column in columns]


def p99_ratio(
    cycle_ms: NDArray[np.float64], seed: int, resamples: int = RATIO_RESAMPLES, confidence: float = CONFIDENCE
) -> tuple[tuple[float, float], PairedRatio]:
    """Return the p99 of two settings in ms, and their ratio (first / second) with a percentile interval.

    cycle_ms: float64 (replicates, 2, cycles), positive. Whole replicates are resampled. The p99 is the smallest time
    that 99 % of all cycles do not exceed.
    """
    replicates, _, cycles = cycle_ms.shape
    drawn = np.random.default_rng(seed).multinomial(replicates, np.full(replicates, 1.0 / replicates), size=resamples)
    weights = np.vstack([np.ones(replicates, np.int64), drawn]).astype(np.int32)
    count = replicates * cycles
    slowest = max(min(count, 1_000), count // 4)  # the p99 of a resample is among them
    found = []
    for side in (0, 1):
        times = cycle_ms[:, side].ravel()
        order = np.argsort(times)[::-1][:slowest]
        not_faster = weights[:, order // cycles].cumsum(axis=1)
        found.append(times[order][(not_faster > 0.01 * count).argmax(axis=1)])
    ratios = found[0] / found[1]
    tail = (1.0 - confidence) / 2.0
    low, high = np.quantile(ratios[1:], (tail, 1.0 - tail)).tolist()
    return (float(found[0][0]), float(found[1][0])), PairedRatio(float(ratios[0]), low, high)
