"""The methods that `tradetui risk` compares, and the backtest of one method.

The backtest does not look ahead: the figure for a step comes from the `WINDOW` steps before it.
"""

from __future__ import annotations

import functools
import math
from collections.abc import Callable
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from kernels.backtest import conditional_coverage, kupiec, traffic_light
from kernels.loss_tail import loss_tail
from kernels.monte_carlo import monte_carlo_losses
from kernels.risk import historical_var_es, parametric_var_es
from kernels.value_at_risk import cornish_fisher_var, ewma_var_es, filtered_historical_var_es, moments

WINDOW: Final = 500
PATHS: Final = 10_000
DEGREES: Final = 5
"""Degrees of freedom of the Student-t shocks."""
SEED: Final = 1

Returns = NDArray[np.float64]
Figures = tuple[float, float | None]
Method = Callable[[Returns, Returns, float, int], Figures]


def _cornish_fisher(returns: Returns, weights: Returns, level: float, _: int) -> Figures:
    return cornish_fisher_var(*moments(returns @ weights), level), None


def _monte_carlo(returns: Returns, weights: Returns, level: float, seed: int, *, sobol: bool = False) -> Figures:
    mean, covariance = returns.mean(axis=0), np.atleast_2d(np.cov(returns.T))
    return loss_tail(monte_carlo_losses(mean, covariance, weights, PATHS, seed, degrees=DEGREES, sobol=sobol), level)


FRESH: Final = f"Monte Carlo, fresh draws, Student-t {DEGREES}"
SOBOL: Final = f"Monte Carlo, Sobol points, Student-t {DEGREES}"


def monte_carlo_gpu(returns: Returns, weights: Returns, level: float, seed: int) -> Figures:
    from kernels.gpu import monte_carlo_losses_gpu

    mean, covariance = returns.mean(axis=0), np.atleast_2d(np.cov(returns.T))
    return loss_tail(monte_carlo_losses_gpu(mean, covariance, weights, PATHS, seed, degrees=DEGREES), level)


METHODS: Final[dict[str, Method]] = {
    "historical": lambda returns, weights, level, _: historical_var_es(returns, weights, level),
    "normal": lambda returns, weights, level, _: parametric_var_es(
        returns.mean(axis=0), np.atleast_2d(np.cov(returns.T)), weights, level
    ),
    "Cornish-Fisher": _cornish_fisher,
    "EWMA": lambda returns, weights, level, _: ewma_var_es(returns @ weights, level),
    "filtered historical": lambda returns, weights, level, _: filtered_historical_var_es(returns @ weights, level),
    FRESH: _monte_carlo,
    SOBOL: functools.partial(_monte_carlo, sobol=True),
}


def backtest_row(
    name: str, method: Method, returns: Returns, weights: Returns, level: float, steps: int
) -> dict[str, Any]:
    hits = np.empty(steps, np.bool_)
    for step in range(steps):
        now = len(returns) - steps + step
        forecast = method(returns[now - WINDOW : now], weights, level, SEED + step)[0]
        hits[step] = -float(returns[now] @ weights) > forecast
    var, es = method(returns[-WINDOW:], weights, level, SEED + steps)
    violations = int(hits.sum())
    return {
        "method": name,
        "var": var,
        "es": es if es is None or math.isfinite(es) else None,
        "violations": violations,
        "kupiec_p": kupiec(violations, steps, level).p_value,
        "coverage_p": conditional_coverage(hits, level).p_value,
        "zone": traffic_light(violations, steps, level).zone,
    }
