"""Drawdown and Sharpe ratio of an equity curve. The monitor, `run`, `pnl`, `report` and `backtest` all use these.

An equity curve has one value per market step: cash plus positions at that step's close, before that step's orders. A
final value follows: the equity at the last close, after the last orders.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import numpy as np
from numpy.typing import ArrayLike, NDArray


@dataclass(frozen=True, slots=True)
class Drawdown:
    """The largest relative fall of a curve so far. Money is in the unit of the curve."""

    high: float = 0.0
    """Highest equity so far."""
    amount: float = 0.0
    fraction: float = 0.0
    """`amount` as a fraction of the high from which equity fell."""

    def after(self, equity: ArrayLike) -> Drawdown:
        """Return the drawdown after appending the values `equity` to the curve."""
        values = np.asarray(equity, np.float64)
        if not values.size:
            return self
        highs = np.maximum(np.maximum.accumulate(values), self.high)
        falls = _falls(values, highs)
        worst = int(falls.argmax())
        if falls[worst] <= self.fraction:
            return Drawdown(float(highs[-1]), self.amount, self.fraction)
        return Drawdown(float(highs[-1]), float(highs[worst] - values[worst]), float(falls[worst]))

    def after_few(self, equity: Iterable[float]) -> Drawdown:
        """Return the same as `after` for finite values. Up to about a hundred values, this loop is faster."""
        high = self.high
        amount = self.amount
        fraction = self.fraction
        for value in map(float, equity):
            if value > high:
                high = value
            elif high > 0.0 and (high - value) / high > fraction:
                amount = high - value
                fraction = amount / high
        return Drawdown(high, amount, fraction)


def largest_drawdown(equity: ArrayLike) -> Drawdown:
    """Return the largest relative fall of the curve `equity` from an earlier high."""
    return Drawdown().after(equity)


def drawdowns(equity: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return how far each value of `equity` is below the highest value so far, as a fraction of that high."""
    return _falls(equity, np.maximum.accumulate(equity))


def step_returns(equity: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the relative change from each value of `equity` to the next; 0 for a step that begins without equity."""
    return _fractions(np.diff(equity), equity[:-1])


def sharpe_ratio(equity: NDArray[np.float64], steps_per_year: float) -> float:
    """Return the annualised Sharpe ratio, with a risk-free rate of zero; 0 if the returns do not vary."""
    returns = step_returns(equity)
    deviation = float(returns.std(ddof=1)) if len(returns) > 1 else 0.0
    return float(returns.mean() / deviation * steps_per_year**0.5) if deviation > 0.0 else 0.0


def buy_and_hold(first: ArrayLike, closes: ArrayLike) -> NDArray[np.float64]:
    """Return the relative gain at `closes` of investing equally in all instruments at the prices `first`.

    Costs are ignored. The last axis of both arrays is the instrument. The share of an instrument whose first price is 0
    stays in cash.
    """
    paid, now = np.asarray(first, np.float64), np.asarray(closes, np.float64)
    returns: NDArray[np.float64] = np.divide(now - paid, paid, out=np.zeros(now.shape), where=paid > 0).mean(axis=-1)
    return returns


def _falls(equity: NDArray[np.float64], highs: NDArray[np.float64]) -> NDArray[np.float64]:
    return _fractions(highs - equity, highs)


def _fractions(parts: NDArray[np.float64], wholes: NDArray[np.float64]) -> NDArray[np.float64]:
    fractions: NDArray[np.float64] = np.divide(parts, wholes, out=np.zeros(len(parts)), where=wholes > 0)
    return fractions
