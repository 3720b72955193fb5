"""Monte Carlo rows of the subject `kernels`: 10,000 paths of 10 assets, value at risk and shortfall at 95 %."""

from __future__ import annotations

import math
from typing import Final

import numpy as np

from core.lab.bench.harness import Rows, timed
from core.lab.bench.rows import Row, agree
from kernels.loss_tail import loss_tail
from kernels.monte_carlo import monte_carlo_losses
from kernels.risk import parametric_var_es
from tests.bench.kernels.timing import OURS, against_fastest
from tests.bench.kernels.windows import panel_closes

PATHS: Final = 10_000
ASSETS: Final = 10
LEVEL: Final = 0.95
CALLS: Final = 10
ERROR_SEEDS: Final = 40
"""Number of seeds over which the error of the value at risk, relative to its exact value, is averaged."""
Figures = tuple[float, float]


async def risk_rows(rounds: int) -> Rows:
    """Time the Monte Carlo value at risk against numpy.

    Also compare Sobol points with random draws, by time and by the root-mean-square error of the value at risk.
    """
    returns = np.diff(np.log(panel_closes()[:ASSETS]), axis=1)
    mean, covariance = returns.mean(axis=1), np.cov(returns)
    weights = np.full(ASSETS, 1.0 / ASSETS)
    # Standard error of the quantile at level a: sqrt(a (1 - a) / n), divided by the normal density at the quantile.
    deviation = math.sqrt(weights @ covariance @ weights)
    error = deviation * math.sqrt(LEVEL * (1.0 - LEVEL) / PATHS) / 0.103136
    random = np.random.default_rng(1)

    def ours(seed: int = 1) -> Figures:
        return loss_tail(monte_carlo_losses(mean, covariance, weights, PATHS, seed), LEVEL)

    def plain() -> Figures:
        shocks = random.standard_normal((PATHS, ASSETS))
        profit = (shocks @ np.linalg.cholesky(covariance).T + mean) @ weights
        quantile = np.quantile(profit, 1.0 - LEVEL)
        return -float(quantile), -float(profit[profit <= quantile].mean())

    # Both results are random samples, so allow five standard errors of their difference.
    differences = np.abs(np.subtract(ours(), plain())) / (5.0 * math.sqrt(2.0) * error)
    agree("risk.montecarlo.fresh, in errors", 1.0 + differences, np.ones(2), 1.0)
    sides = {OURS: timed(ours, CALLS), "numpy, plain vectorised": timed(plain, CALLS)}
    yield [await against_fastest("risk.montecarlo.fresh", rounds, sides)]

    def by_points(seed: int = 1) -> Figures:
        return loss_tail(monte_carlo_losses(mean, covariance, weights, PATHS, seed, sobol=True), LEVEL)

    sides = {OURS: timed(by_points, CALLS), "random draws": timed(ours, CALLS)}
    yield [await against_fastest("risk.montecarlo.sobol", rounds, sides)]
    exact = parametric_var_es(mean, covariance, weights, LEVEL)[0]
    seeds = range(ERROR_SEEDS)
    errors = [
        1e6 * math.sqrt(sum((side(seed)[0] - exact) ** 2 for seed in seeds) / ERROR_SEEDS) for side in (by_points, ours)
    ]
    yield [Row("risk.montecarlo.sobol.error", "1e-6", errors[0], "random draws", errors[1], errors[1] / errors[0])]
