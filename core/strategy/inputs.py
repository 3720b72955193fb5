"""What the built-in agents, memory and the risk stage look at: prices of one step, worked out once."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from kernels.indicator_table import Column, indicator_table

LEAST: Final = 1e-12
"""In place of a volatility, a deviation or a sum of weights that is 0."""

_ATR_TO_DEVIATION: Final = 1.2533
"""Mean absolute value to standard deviation of a normal variable: sqrt(pi / 2)."""


@dataclass(frozen=True, slots=True)
class AgentInputs:
    """What prices say about n instruments at one step."""

    close: NDArray[np.float64]
    """[n] quote currency."""
    returns: NDArray[np.float64]
    """[t - 1, n] simple returns, oldest first, one row a step."""
    indicators: NDArray[np.float64]
    """[n, columns] of `kernels.indicator_table`; NaN replaced by what says nothing."""
    volatility: NDArray[np.float64]
    """[n] of the last 20 steps, a step; never 0, see `moves`."""
    long_volatility: NDArray[np.float64]
    """[n] of the whole history, a step; never 0, see `moves`."""

    @property
    def moves(self) -> NDArray[np.bool_]:
        """[n]: False where the price is the same over the whole history. That is no calm: nothing is known of it."""
        result: NDArray[np.bool_] = self.long_volatility > LEAST
        return result


def agent_inputs(history: NDArray[np.float64], indicators: NDArray[np.float64] | None = None) -> AgentInputs:
    """Stage `strategy_indicators`. `history` float64[n, t], t >= 2, closes up to and with this step; `indicators` of
    them where they are known (`kernels.indicator_table`).

    Raises ValueError on a price that is not positive and finite, or a history shorter than 2 steps.
    """
    if history.ndim != 2 or history.shape[1] < 2:
        raise ValueError(
            f"the price history has shape {history.shape}: must be [instruments, steps] with 2 steps or more"
        )
    if indicators is None:
        indicators = indicator_table(history)
    close = history[:, -1].copy()
    returns = np.ascontiguousarray((history[:, 1:] / history[:, :-1] - 1.0).T)
    long_volatility = np.maximum(np.sqrt(np.mean(np.square(returns), axis=0)), LEAST)
    if np.isnan(indicators).any():
        indicators = _without_nan(indicators, close, long_volatility)
    return AgentInputs(close, returns, indicators, np.maximum(indicators[:, Column.VOLATILITY], LEAST), long_volatility)


def _without_nan(
    indicators: NDArray[np.float64], close: NDArray[np.float64], volatility: NDArray[np.float64]
) -> NDArray[np.float64]:
    """A history too short for an indicator: its neutral value, so that the agent has no opinion."""
    neutral = np.zeros_like(indicators)
    for column in (Column.EMA_FAST, Column.EMA_SLOW, Column.BOLLINGER_LOWER, Column.BOLLINGER_MIDDLE):
        neutral[:, column] = close
    for column in (Column.BOLLINGER_UPPER, Column.DONCHIAN_LOWER, Column.DONCHIAN_UPPER):
        neutral[:, column] = close
    neutral[:, Column.RSI] = 50.0
    neutral[:, Column.ATR] = close * volatility / _ATR_TO_DEVIATION
    neutral[:, Column.VOLATILITY] = volatility
    return np.where(np.isnan(indicators), neutral, indicators)
