"""The methods that `tradetui risk` compares, and the backtest of one method.

The backtest does not look ahead: the figure for a step comes from the `WINDOW` steps before it.
"""

from __future__ import annotations

import functools
import math
from collections.abc import Callable, Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.session.process.gpu import gpu_errors
from kernels.backtest import conditional_coverage, kupiec, traffic_light
from kernels.loss_tail import loss_tail
from kernels.monte_carlo import monte_carlo_losses, portfolio_loadings
from kernels.risk import historical_var_es, parametric_var_es
from kernels.value_at_risk import cornish_fisher_var, ewma_var_es, filtered_historical_var_es, moments

WINDOW: Final = 500
SOBOL_PATHS: Final = 10_000
DEGREES: Final = 5
"""Degrees of freedom of the Student-t shocks."""
SEED: Final = 1

Returns = NDArray[np.float64]
Figures = tuple[float, float | None]
Method = Callable[[Returns, Returns, float, int], Figures]


def _cornish_fisher(returns: Returns, weights: Returns, level: float, _: int) -> Figures:
    return cornish_fisher_var(*moments(returns @ weights), level), None


def _portfolio(returns: Returns, weights: Returns) -> tuple[Returns, Returns, Returns]:
    return returns.mean(axis=0), np.atleast_2d(np.cov(returns.T)), weights


def _monte_carlo(
    returns: Returns, weights: Returns, level: float, seed: int, *, paths: int, sobol: bool = False
) -> Figures:
    losses = monte_carlo_losses(*_portfolio(returns, weights), paths, seed, degrees=DEGREES, sobol=sobol)
    return loss_tail(losses, level)


FRESH: Final = f"Monte Carlo, fresh draws, Student-t {DEGREES}"
SOBOL: Final = f"Monte Carlo, Sobol points, Student-t {DEGREES}"


def risk_methods(paths: int) -> dict[str, Method]:
    """Return the methods by name. The method FRESH draws `paths` paths."""
    return {
        "historical": lambda returns, weights, level, _: historical_var_es(returns, weights, level),
        "normal": lambda returns, weights, level, _: parametric_var_es(*_portfolio(returns, weights), level),
        "Cornish-Fisher": _cornish_fisher,
        "EWMA": lambda returns, weights, level, _: ewma_var_es(returns @ weights, level),
        "filtered historical": lambda returns, weights, level, _: filtered_historical_var_es(returns @ weights, level),
        FRESH: functools.partial(_monte_carlo, paths=paths),
        SOBOL: functools.partial(_monte_carlo, paths=SOBOL_PATHS, sobol=True),
    }


def _histories(returns: Returns, steps: int) -> list[Returns]:
    """Return the history before each of the last `steps` steps, and before the next step."""
    return [returns[now - WINDOW : now] for now in range(len(returns) - steps, len(returns) + 1)]


def forecasts(method: Method, returns: Returns, weights: Returns, *, level: float, steps: int) -> list[Figures]:
    """Return the method's figures for each of the last `steps` steps, and for the next step."""
    return [method(history, weights, level, SEED + step) for step, history in enumerate(_histories(returns, steps))]


def gpu_forecasts(returns: Returns, weights: Returns, *, level: float, steps: int, paths: int) -> Sequence[Figures]:
    """Return the `forecasts` of the method FRESH from the GPU, after `open_gpu`. Raises GpuError."""
    from kernels.gpu.monte_carlo import monte_carlo_tails

    portfolios = (_portfolio(history, weights) for history in _histories(returns, steps))
    models = [portfolio_loadings(*portfolio) for portfolio in portfolios]
    with gpu_errors():
        return monte_carlo_tails(models, paths=paths, first_seed=SEED, degrees=DEGREES, level=level)


def backtest_row(name: str, figures: Sequence[Figures], losses: Returns, level: float) -> dict[str, Any]:
    """Compare a method's `forecasts` with the portfolio's actual `losses` at the last steps."""
    *past, (var, es) = figures
    steps = len(past)
    hits = losses[-steps:] > np.array([forecast for forecast, _ in past])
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
