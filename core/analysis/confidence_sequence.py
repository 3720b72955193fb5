"""Confidence sequences: intervals that keep 95 % coverage however often you check them and whenever you stop.

An ordinary interval is right 95 times in 100 at one look; whoever watches it until it leaves out "no difference" is
misled far more often. A confidence sequence (Robbins 1970) is a little wider and bears that. This one holds every mean
against which the Bayes factor of a t-test has never passed 20 (Gönen et al. 2005). If the mean is the true one, that
happens in at most 5 of 100 sequences (Hendriksen, de Heide and Grünwald 2021).
"""

from __future__ import annotations

from math import inf, isinf, sqrt

import numpy as np
from numpy.typing import NDArray

from core.analysis.bootstrap import PairedRatio

CONFIDENCE = 0.95

PRIOR_VARIANCE = 10.0
"""Prior variance of the effect, in units of the noise variance. Any value is valid; this one gives the narrowest
intervals for effects a few times the noise, which a few values can reveal.
"""


def standard_errors(size: float, freedom: int, confidence: float = CONFIDENCE) -> float:
    """How many standard errors the interval reaches to either side; infinite while there are too few values for any.

    size: n for the mean of n values, n·m / (n + m) for the difference of two means. freedom: of the standard deviation,
    n - 1 or n + m - 2. The values are about normal and independent.
    """
    if freedom < 1:
        return inf
    widened = 1.0 + PRIOR_VARIANCE * size
    bound = (sqrt(widened) / (1.0 - confidence)) ** (2.0 / (freedom + 1))
    if bound >= widened:
        return inf
    return sqrt(freedom * (bound - 1.0) / (1.0 - bound / widened))


def watched_ratios(log_ratios: NDArray[np.float64]) -> list[PairedRatio]:
    """One ratio a column of `log_ratios`, float64 (replicates, columns): log first - log second, same units.

    As `core.analysis.bootstrap.paired_ratios`, for whoever looks after each replicate. Before the third one the
    interval goes from 0 to infinity.
    """
    n = log_ratios.shape[0]
    mean = log_ratios.mean(axis=0)
    errors = standard_errors(n, n - 1)
    if isinf(errors):
        return [PairedRatio(ratio, 0.0, inf) for ratio in np.exp(mean).tolist()]
    reach = errors * log_ratios.std(axis=0, ddof=1) / sqrt(n)
    columns = np.exp(np.stack([mean, mean - reach, mean + reach], axis=1)).tolist()
    return [PairedRatio(*column) for column in columns]
