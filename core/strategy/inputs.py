"""Price statistics that are computed once per step for the built-in agents, the memory and the risk stage."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from kernels.indicator_table import COLUMNS, indicator_table
from kernels.step.market import LEAST as LEAST
from kernels.step.market import read_prices


@dataclass(frozen=True, slots=True)
class AgentInputs:
    """Closes, returns, indicators and volatilities of n instruments at one step."""

    close: NDArray[np.float64]
    """[n], in the quote currency."""
    returns: NDArray[np.float64]
    """[t - 1, n], simple returns, one row per step, oldest first."""
    indicators: NDArray[np.float64]
    """[n, columns], as in `kernels.indicator_table`, with NaNs replaced by neutral values."""
    volatility: NDArray[np.float64]
    """[n], volatility per step over the last 20 steps; never 0, see `moves`."""
    long_volatility: NDArray[np.float64]
    """[n], volatility per step over the whole history; never 0, see `moves`."""

    @property
    def moves(self) -> NDArray[np.bool_]:
        """[n], False if the price is constant over the whole history, so its volatility is unknown rather than low."""
        result: NDArray[np.bool_] = self.long_volatility > LEAST
        return result

    def for_kernels(self) -> tuple[NDArray[np.float64], ...]:
        """Return the arrays that `kernels.step.market` reads. Raises ValueError if their shapes do not fit."""
        n = len(self.close)
        if self.indicators.shape != (n, COLUMNS) or not len(self.volatility) == len(self.long_volatility) == n:
            raise ValueError(f"agent inputs: expected volatilities and {COLUMNS} indicators for each of {n} closes")
        return self.close, self.indicators, self.volatility, self.long_volatility


def agent_inputs(history: NDArray[np.float64], indicators: NDArray[np.float64] | None = None) -> AgentInputs:
    """Compute the inputs from `history`, float64[n, t]: the closes up to and including this step.

    `indicators` is the history's `kernels.indicator_table`, if already computed. Raises ValueError for a price that is
    not positive and finite, or a history shorter than 2 steps.
    """
    if history.ndim != 2 or history.shape[1] < 2:
        raise ValueError(
            f"the price history has shape {history.shape}: must be [instruments, steps] with 2 steps or more"
        )
    n, t = history.shape
    table = indicator_table(history) if indicators is None else np.array(indicators, np.float64)
    if table.shape != (n, COLUMNS):
        raise ValueError(f"the indicators have shape {table.shape}: must be {(n, COLUMNS)}")
    returns, close, volatility, long_volatility = np.empty((t - 1, n)), np.empty(n), np.empty(n), np.empty(n)
    read_prices(np.asarray(history, np.float64), table, returns, close, volatility, long_volatility)
    return AgentInputs(close, returns, table, volatility, long_volatility)
