"""The risk stage of a cycle: what could be lost, how much may be risked, what room is left."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.state.limits import Limits, total, worst_exposure
from core.state.portfolio import Portfolio
from core.strategy.inputs import LEAST, AgentInputs
from kernels.indicator_table import BAND_PERIOD
from kernels.risk import portfolio_var_es


@dataclass(frozen=True, slots=True)
class RiskConfig:
    level: float = 0.975
    """Confidence of value at risk and expected shortfall."""
    value_at_risk_max: float = 0.03
    """Fraction of equity that one step may lose at `level`; beyond it every target shrinks in proportion."""
    volatility_target_step: float = 0.007
    """Volatility of the whole portfolio a step, as a fraction of equity, if instruments moved independently."""
    sharpe_step: float = 0.03
    """Skill assumed for the Kelly cap: expected return over volatility, a step (0.03 is about 0.5 a year of days)."""
    kelly_multiplier: float = 0.25
    """Fraction of full Kelly."""
    weight_max: float = 0.15
    """Largest position of one instrument, fraction of equity."""


_DEFAULTS: Final = RiskConfig()
_ONE: Final = np.ones(1)


@dataclass(frozen=True, slots=True)
class ValueAtRisk:
    """One-step value at risk for one set of weights, as fractions of equity; losses are positive."""

    historical: float
    historical_shortfall: float
    normal: float
    normal_shortfall: float

    @property
    def worse(self) -> float:
        """The larger of both methods."""
        return max(self.historical, self.normal)


@dataclass(frozen=True, slots=True)
class Sizing:
    """How much each instrument may weigh at full signal."""

    weight: NDArray[np.float64]
    """[n], fraction of equity, 0 or more."""
    scale: float
    """0..1, applied to all: below 1 when value at risk is above its limit."""


@dataclass(frozen=True, slots=True)
class NotionalExposure:
    """Notional in quanta, orders in flight counted at their worst."""

    gross: int
    net: int
    gross_fraction: float
    """Gross exposure as a fraction of equity; 0 when there is no equity."""
    room: int
    """What the hard gross limit still allows."""
    position_room: NDArray[np.int64]
    """[n]: what each instrument's limit still allows."""


def var_calculation(inputs: AgentInputs, weights: NDArray[np.float64], config: RiskConfig | None = None) -> ValueAtRisk:
    """Stage `risk_var_calculation`: of `weights` float64[n] over the returns of the history."""
    chosen = config or _DEFAULTS
    return ValueAtRisk(*portfolio_var_es(inputs.returns, weights, chosen.level).tolist())


def position_sizing(inputs: AgentInputs, config: RiskConfig | None = None) -> Sizing:
    """Stage `risk_position_sizing`: volatility target, capped by fractional Kelly and by the largest weight; 0 for an
    instrument that does not move. The scale is 1 until `within_value_at_risk` sets it.
    """
    return Sizing(_full_weights(inputs.volatility, inputs.long_volatility, config or _DEFAULTS), 1.0)


def volatilities(returns: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the root mean square, float64[..., n], of returns float64[..., n, t]."""
    found: NDArray[np.float64] = np.sqrt(np.vecdot(returns, returns) / returns.shape[-1])
    return found


def default_sizes(
    returns: NDArray[np.float64], long_volatility: NDArray[np.float64] | None = None
) -> NDArray[np.float64]:
    """Return the weights of `position_sizing`, float64[..., n], from simple returns and their `volatilities`."""
    if long_volatility is None:
        long_volatility = volatilities(returns)
    volatility = long_volatility
    if returns.shape[-1] >= BAND_PERIOD:
        volatility = volatilities(np.log1p(returns[..., -BAND_PERIOD:]))
    return _full_weights(volatility, long_volatility, _DEFAULTS)


def _full_weights(
    volatility: NDArray[np.float64], long_volatility: NDArray[np.float64], config: RiskConfig
) -> NDArray[np.float64]:
    # Both the volatility target and the Kelly fraction, mean / variance, are a constant divided by the volatility.
    target = config.volatility_target_step / math.sqrt(volatility.shape[-1])
    risk = min(target, config.kelly_multiplier * config.sharpe_step)
    if not (0.0 < risk < math.inf and config.weight_max > 0.0):
        raise ValueError(f"invalid {config}: the volatility target, Kelly fraction and largest weight must be positive")
    # The slower or the faster estimate, whichever is more cautious.
    cautious = np.maximum(np.maximum(volatility, long_volatility), LEAST)
    weights: NDArray[np.float64] = np.minimum(risk / cautious, min(config.weight_max, 1.0))
    weights[long_volatility <= LEAST] = 0.0
    return weights


def is_far_below(floor: float, volatility_max: float, level: float = _DEFAULTS.level) -> bool:
    """Return whether the value at risk is below `floor` if the root mean square return is at most `volatility_max`.

    Neither the historical nor the normal one exceeds the root mean square over sqrt(1 - level) (Chebyshev). This bound
    settles most intraday steps.
    """
    return volatility_max * volatility_max < floor * floor * (1.0 - level)


def value_at_risk_or_floor(
    returns: NDArray[np.float64], weights: NDArray[np.float64], floor: float, level: float = _DEFAULTS.level
) -> float:
    """Return the largest of `floor` and the historical and normal value at risk; `returns` is float64[t, n], t >= 2."""
    portfolio = returns @ weights
    if is_far_below(floor, math.sqrt(portfolio.dot(portfolio) / len(portfolio)), level):
        return floor
    historical, _, normal, _ = portfolio_var_es(portfolio[:, None], _ONE, level).tolist()
    return max(float(historical), float(normal), floor)


def within_value_at_risk(sizing: Sizing, wanted: ValueAtRisk, config: RiskConfig | None = None) -> Sizing:
    """`sizing` with the scale that brings its targets to the largest value at risk, from that of those unscaled.

    It is theirs and not that of the positions held: a small portfolio that is to grow would pass, and one that was cut
    for its risk would be free to grow again at the next step. Value at risk grows in proportion with the weights, so
    the scaled targets are at the limit.
    """
    chosen = config or _DEFAULTS
    return Sizing(sizing.weight, min(1.0, chosen.value_at_risk_max / max(wanted.worse, chosen.value_at_risk_max)))


def exposure_checks(portfolio: Portfolio, marks: NDArray[np.int64], limits: Limits) -> NotionalExposure:
    """Stage `risk_exposure_checks`."""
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
