"""The risk stage of a cycle: value at risk, position sizes, and the room left under the exposure limits."""

from __future__ import annotations

import math
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import ArrayLike, NDArray

from core.model.signals.stored import VAR_LEVEL
from core.model.state.limits import Limits, total, worst_exposure
from core.model.state.portfolio import Portfolio
from core.strategy.inputs import AgentInputs
from kernels.indicator_table import BAND_PERIOD
from kernels.risk import portfolio_var_es
from kernels.step.market import LEAST

VOLATILITY_TARGET_STEP: Final = 0.007
"""Target portfolio volatility per step, as a fraction of equity, assuming independent instruments."""
SHARPE_STEP: Final = 0.03
"""Sharpe ratio per step assumed for the Kelly cap. On daily bars, 0.03 is about 0.5 annualised."""
KELLY_MULTIPLIER: Final = 0.25
"""Fraction of full Kelly."""
WEIGHT_MAX: Final = 0.15
"""Largest position of one instrument, as a fraction of equity."""
_ONE: Final = np.ones(1)


@dataclass(frozen=True, slots=True)
class Sizing:
    """The size of each instrument's position when its signal is at full strength."""

    weight: NDArray[np.float64]
    """Each instrument's size as a fraction of equity; 0 or more."""
    scale: float
    """A factor from 0 to 1 for all weights; below 1 if the value at risk would exceed its limit."""


@dataclass(frozen=True, slots=True)
class NotionalExposure:
    """A portfolio's notional exposure in quanta. Gross exposure assumes the worst-case fills of orders in flight."""

    gross: int
    net: int
    gross_fraction: float
    """Gross exposure as a fraction of equity; 0 when there is no equity."""
    room: int
    """Notional still available under the gross exposure limit."""
    position_room: NDArray[np.int64]
    """Notional still available under each instrument's position limit."""


def value_at_risk(returns: NDArray[np.float64], weights: NDArray[np.float64]) -> float:
    """Return the larger of the historical and the normal one-step value at risk, as a fraction of equity.

    `returns` is float64[t, n] with t >= 2, and `weights` is float64[n].
    """
    historical, _, normal, _ = portfolio_var_es(returns, weights, VAR_LEVEL).tolist()
    return float(max(historical, normal))


def position_sizing(inputs: AgentInputs) -> Sizing:
    """Size each position for the volatility target, capped by fractional Kelly and by `WEIGHT_MAX`.

    An instrument whose price never moves gets size 0. The scale is 1 until `within_value_at_risk` sets it.
    """
    return Sizing(_full_weights(inputs.volatility, inputs.long_volatility, inputs.listed_count), 1.0)


def _full_weights(
    volatility: NDArray[np.float64], long_volatility: NDArray[np.float64], listed: int
) -> NDArray[np.float64]:
    # Both the volatility target and the Kelly fraction, mean / variance, are a constant divided by the volatility.
    risk = min(VOLATILITY_TARGET_STEP / math.sqrt(listed), KELLY_MULTIPLIER * SHARPE_STEP)
    # Use the larger of the short-term and the long-term volatility.
    cautious = np.maximum(np.maximum(volatility, long_volatility), LEAST)
    weights: NDArray[np.float64] = np.minimum(risk / cautious, WEIGHT_MAX)
    weights[long_volatility <= LEAST] = 0.0
    return weights


def is_far_below(floor: float, volatility_max: float) -> bool:
    """Return True if the value at risk is certain to be below `floor`, so that it need not be computed.

    `volatility_max` is an upper bound on the root mean square return. Neither the historical nor the normal value at
    risk exceeds that over sqrt(1 - level) (Chebyshev). This test suffices for most intraday steps.
    """
    return volatility_max * volatility_max < floor * floor * (1.0 - VAR_LEVEL)


def value_at_risk_or_floor(returns: NDArray[np.float64], weights: NDArray[np.float64], floor: float) -> float:
    """Return the larger of `floor` and `value_at_risk`, which is computed only if it might be larger."""
    portfolio = returns @ weights
    volatility = math.sqrt(portfolio.dot(portfolio) / len(portfolio))
    if is_far_below(floor, volatility):
        return floor
    # At this level the normal value is below three root mean squares. The historical one is at most the worst loss.
    if 3.0 * volatility < floor and -portfolio.item(portfolio.argmin()) < floor:
        return floor
    return max(value_at_risk(portfolio[:, None], _ONE), floor)


def within_value_at_risk(sizing: Sizing, wanted: float, var_max: float) -> Sizing:
    """Return `sizing` scaled so that its targets meet `var_max`. `wanted` is the VaR of the unscaled targets.

    The targets are measured, not the current positions: otherwise a small portfolio could grow past the limit, and one
    that was just cut would grow again at the next step. VaR is proportional to the weights, so one factor suffices.
    """
    return Sizing(sizing.weight, min(1.0, var_max / max(wanted, var_max)))


def exposure_checks(portfolio: Portfolio, marks: NDArray[np.int64], limits: Limits) -> NotionalExposure:
    """Return the portfolio's exposure at `marks`, and the room left under `limits`."""
    worst = worst_exposure(portfolio, marks)
    gross = total(worst)
    equity = portfolio.equity(marks)
    return NotionalExposure(
        gross=gross,
        net=equity - portfolio.cash,
        gross_fraction=gross / equity if equity > 0 else 0.0,
        room=max(limits.gross_exposure_max - gross, 0),
        position_room=np.maximum(limits.position_notional_max - worst, 0),
    )


class Windows:
    """The price windows of k consecutive steps. Each statistic is computed for all of them on first use.

    A node has one step at a time. A backtest takes many, which spreads the fixed cost of each numpy call.
    """

    def __init__(self, closes: NDArray[np.float64], length: int, listed: ArrayLike | None = None) -> None:
        """Split `closes`, [instruments, length + k - 1], into k overlapping windows of `length` steps.

        `listed` counts the instruments that have had a price, for all windows or for each. By default, all have.
        """
        self._listed = len(closes) if listed is None else listed
        self._closes = closes
        self._length = length

    @property
    def closes(self) -> NDArray[np.float64]:
        """The windows as a read-only view, [windows, instruments, length]."""
        return _slid(self._closes, self._length)

    @cached_property
    def returns(self) -> NDArray[np.float64]:
        """Simple returns, [windows, instruments, length - 1]."""
        return _slid(np.divide(self._closes[:, 1:], self._closes[:, :-1], order="C") - 1.0, self._length - 1)

    @cached_property
    def _volatilities(self) -> NDArray[np.float64]:
        return _root_mean_square(self.returns)

    @cached_property
    def volatility_max(self) -> list[float]:
        """The root mean square return of the most volatile instrument in each window."""
        found: list[float] = self._volatilities.max(axis=1).tolist()
        return found

    @cached_property
    def sizes(self) -> NDArray[np.float64]:
        """The default size of a full position as a fraction of equity, [windows, instruments]; see
        `position_sizing`."""
        volatility = self._volatilities
        if self.returns.shape[-1] >= BAND_PERIOD:
            volatility = _root_mean_square(np.log1p(self.returns[..., -BAND_PERIOD:]))
        if isinstance(self._listed, int):
            return _full_weights(volatility, self._volatilities, self._listed)
        counts = np.asarray(self._listed)
        sizes = np.empty(volatility.shape)
        for count in set(counts.tolist()):
            same = counts == count
            sizes[same] = _full_weights(volatility[same], self._volatilities[same], count)
        return sizes


def _slid(values: NDArray[np.float64], length: int) -> NDArray[np.float64]:
    if values.shape[1] == length:  # A node has one window, and numpy's general function takes 0.1 ms.
        window = values[None]
        window.setflags(write=False)
        return window
    return sliding_window_view(values, length, axis=1).swapaxes(0, 1)


def _root_mean_square(returns: NDArray[np.float64]) -> NDArray[np.float64]:
    found: NDArray[np.float64] = np.sqrt(np.vecdot(returns, returns) / returns.shape[-1])
    return found
