"""Ratios of means over an experiment's replicates, with their intervals.

Averaging the logarithms of blocks would understate rare heavy cycles, because most blocks have none. So each setting's
mean is taken over all replicates first, and the means are divided.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.observe.analysis.bootstrap import CONFIDENCE, RATIO_RESAMPLES, REPLICATES_MIN, PairedRatio, paired_ratios
from core.observe.analysis.confidence_sequence import ratios_within, standard_errors
from core.observe.analysis.designs import student_t_quantile

_LEAST_SHARE: Final = 1e-3
"""Floor on a subset's mean, relative to the overall mean. It keeps the logarithm of a subset of zeros finite."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Estimator:
    """Computes ratios with 95 % intervals."""

    seed: int
    is_watched: bool
    """Whether the intervals must stay valid however often they are read."""

    def of_logs(self, log_ratios: NDArray[np.float64]) -> list[PairedRatio]:
        """Estimate the geometric mean ratio for each column of `log_ratios`, (replicates, columns)."""
        if self.is_watched:
            return ratios_within(log_ratios, standard_errors(len(log_ratios), len(log_ratios) - 1))
        if len(log_ratios) < REPLICATES_MIN:  # too few for resampling
            return ratios_within(log_ratios, _student_errors(len(log_ratios)))
        return paired_ratios(log_ratios, self.seed)

    def of_means(self, values: NDArray[np.float64], powers: Sequence[float]) -> PairedRatio:
        """Estimate the product of the columns' means, each raised to its power: (1, -1) gives first ÷ second.

        values: (replicates, columns), not negative, with a positive mean in each column.
        """
        weights = np.array(powers)
        mean = values.mean(axis=0)
        relative = values / mean
        log_ratio = np.log(mean) @ weights
        if self.is_watched or len(values) < REPLICATES_MIN:
            # The delta method: each replicate contributes its first-order effect on the ratio's logarithm.
            return self.of_logs((log_ratio + (relative - 1.0) @ weights)[:, None])[0]
        # Typical values, as in `paired_ratios`. The delta method would be too narrow here if a few replicates dominate.
        drawn = _subsets(len(values), self.seed)
        deviations = np.log(np.maximum(drawn @ relative, _LEAST_SHARE)) @ weights
        # Few replicates have few subsets, so round outwards by one of them.
        tail = (1.0 - CONFIDENCE) / 2.0 - 0.5 ** len(values)
        low, high = np.exp(log_ratio + np.quantile(deviations, (tail, 1.0 - tail))).tolist()
        return PairedRatio(float(np.exp(log_ratio)), low, high)


@lru_cache(maxsize=REPLICATES_MIN)
def _student_errors(replicates: int) -> float:
    """Return the half-width of Student's interval for at least two replicates, in standard errors."""
    return student_t_quantile(0.5 + CONFIDENCE / 2.0, replicates - 1)


@lru_cache(maxsize=1)
def _subsets(replicates: int, seed: int) -> NDArray[np.float64]:
    """Return (subsets, replicates), in which each row averages a random subset of the replicates."""
    drawn = np.random.default_rng(seed).integers(2, size=(RATIO_RESAMPLES, replicates))
    drawn = drawn[drawn.any(axis=1)]
    return np.asarray(drawn / drawn.sum(axis=1, keepdims=True))


def occurs_often_enough(values: NDArray[np.float64]) -> NDArray[np.bool_]:
    """Return which columns of `values`, (replicates, settings, ...), are positive often enough for an interval."""
    needed = min(len(values), REPLICATES_MIN)
    return np.asarray(((values > 0.0).sum(axis=0) >= needed).all(axis=0))
