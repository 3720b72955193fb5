"""Confidence sequences: intervals that keep 95 % coverage however often you check them and whenever you stop.

An ordinary interval has 95 % coverage only if it is checked once. Watching it until it excludes "no difference" gives
far more false positives. A confidence sequence (Robbins 1970) is slightly wider and stays valid under such use. This
one contains every mean against which the Bayes factor of a t-test has never exceeded 20 (Gönen et al. 2005). The true
mean is rejected in at most 5 % of all sequences (Hendriksen, de Heide and Grünwald 2021).
"""

from __future__ import annotations

from math import inf, isinf, sqrt

import numpy as np
from numpy.typing import NDArray

from core.observe.analysis.bootstrap import CONFIDENCE, PairedRatio

PRIOR_VARIANCE = 10.0
"""Prior variance of the effect, in units of the noise variance. Any value is valid; this one gives the narrowest
intervals for effects a few times the noise, which a few values can reveal.
"""


def standard_errors(size: float, freedom: int, confidence: float = CONFIDENCE) -> float:
    """Return the interval's half-width in standard errors; infinite if there are too few values for an interval.

    `size` is n for the mean of n values, and n·m / (n + m) for the difference of two means. `freedom` is the degrees of
    freedom of the standard deviation: n - 1 or n + m - 2. The values must be independent and roughly normal.
    """
    if freedom < 1:
        return inf
    widened = 1.0 + PRIOR_VARIANCE * size
    bound = (sqrt(widened) / (1.0 - confidence)) ** (2.0 / (freedom + 1))
    if bound >= widened:
        return inf
    return sqrt(freedom * (bound - 1.0) / (1.0 - bound / widened))


def ratios_within(log_ratios: NDArray[np.float64], errors: float) -> list[PairedRatio]:
    """Estimate a ratio for each column of `log_ratios`, with an interval of this many standard errors either way.

    log_ratios: float64 (replicates, columns), each log(first time / second time).
    """
    n = log_ratios.shape[0]
    mean = log_ratios.mean(axis=0)
    if isinf(errors):
        return [PairedRatio(ratio, 0.0, inf) for ratio in np.exp(mean).tolist()]
    reach = errors * log_ratios.std(axis=0, ddof=1) / sqrt(n)
    columns = np.exp(np.stack([mean, mean - reach, mean + reach], axis=1)).tolist()
    return [PairedRatio(*column) for column in columns]
