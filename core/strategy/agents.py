"""The six strategy agents: each a pure function from what it looks at to a signal float64[n] in [-1, 1].

+1 is a full long, -1 a full short, 0 no opinion. `kernels.step.market` computes the four that need only prices. Signals
are scaled by the instrument's own volatility, so that one scale serves a calm stock and a wild one, days and seconds.
"""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import Reason
from core.strategy.inputs import LEAST, AgentInputs
from core.strategy.patterns import PatternForecast
from core.strategy.tradetui import Forecast, Market, Strategy
from kernels.indicator_table import Column
from kernels.step import market as kernels
from net.former_names import forward

AGENTS: Final[tuple[Reason, ...]] = (
    Reason.PATTERN,
    Reason.MOMENTUM,
    Reason.MEAN_REVERSION,
    Reason.BREAKOUT,
    Reason.VOLATILITY,
    Reason.NEWS,
)
"""Columns of every votes, weights and verdict array."""


def pattern_signal(forecast: PatternForecast | Forecast) -> NDArray[np.float64]:
    """The forecast in units of its own spread, trusted as far as it stands out."""
    ratio = forecast.expected_return / np.maximum(forecast.deviation, LEAST)
    signal: NDArray[np.float64] = np.tanh(3.0 * ratio) * np.sqrt(forecast.confidence)
    return signal


def momentum_signal(inputs: AgentInputs) -> NDArray[np.float64]:
    """Follows the return of 20 steps and the MACD line, both in units of volatility."""
    return _price_signal(inputs, Reason.MOMENTUM)


def mean_reversion_signal(inputs: AgentInputs) -> NDArray[np.float64]:
    """Against the distance from the 20-step mean (beyond one deviation) and against an extreme RSI."""
    return _price_signal(inputs, Reason.MEAN_REVERSION)


def breakout_signal(inputs: AgentInputs) -> NDArray[np.float64]:
    """With the close where it nears or leaves the channel of the 20 steps before."""
    return _price_signal(inputs, Reason.BREAKOUT)


def volatility_signal(inputs: AgentInputs) -> NDArray[np.float64]:
    """Long in calm, short in storm: volatility of 20 steps against that of the whole history. No opinion where nothing
    moved in 20 steps.

    Low volatility has been paid better than it should (Moreira & Muir 2017, Volatility-managed portfolios).
    """
    return _price_signal(inputs, Reason.VOLATILITY)


def _price_signal(inputs: AgentInputs, agent: Reason) -> NDArray[np.float64]:
    votes = np.zeros((len(inputs.close), len(AGENTS)))
    kernels.vote_on_prices(*inputs.for_kernels(), -np.inf, votes)
    return votes[:, AGENTS.index(agent)].copy()


def news_signal(sentiment: NDArray[np.float64]) -> NDArray[np.float64]:
    """The decayed sentiment itself."""
    signal: NDArray[np.float64] = np.minimum(np.maximum(sentiment, -1.0), 1.0)
    return signal


def channel_place(inputs: AgentInputs) -> NDArray[np.float64]:
    """[n]: -1 at the bottom of the Donchian channel, +1 at its top, beyond outside; 0 in a channel without width."""
    low, high = inputs.indicators[:, Column.DONCHIAN_LOWER], inputs.indicators[:, Column.DONCHIAN_UPPER]
    return np.array(list(map(kernels.channel_place, inputs.close, low, high)), np.float64)


def price_votes(inputs: AgentInputs) -> NDArray[np.float64]:
    """Votes float64[n, 6] of the four agents that need prices only; pattern and news are 0. A peer's own agents.

    0 for an instrument that does not move.
    """
    votes = np.zeros((len(inputs.close), len(AGENTS)))
    kernels.vote_on_prices(*inputs.for_kernels(), LEAST, votes)
    return votes


def all_votes(
    inputs: AgentInputs, forecast: PatternForecast | Forecast | None, sentiment: NDArray[np.float64] | None
) -> NDArray[np.float64]:
    """Votes float64[n, 6] of all agents, columns as `AGENTS`; an agent without its input says 0."""
    votes = price_votes(inputs)
    if forecast is not None:
        votes[:, 0] = pattern_signal(forecast) * inputs.moves
    if sentiment is not None:
        votes[:, 5] = news_signal(sentiment)
    return votes


DIMENSIONS: Final = kernels.FEATURES


def situation_vectors(inputs: AgentInputs) -> NDArray[np.float32]:
    """float32[n, 16], each row of length 1: the direction of 16 features that are about 1 in ordinary times.

    All are free of the price level and scaled by volatility, so situations of different instruments compare.
    """
    n, returns = len(inputs.close), np.ascontiguousarray(inputs.returns, np.float64)
    if returns.shape[1:] != (n,) or not len(returns):
        raise ValueError(f"the returns have shape {returns.shape}: must be [steps, {n}] with 1 step or more")
    situations = np.empty((n, DIMENSIONS), np.float32)
    kernels.describe(*inputs.for_kernels(), returns, np.zeros((DIMENSIONS, n)), situations)
    return situations


class BuiltInAgents(Strategy):
    """All of them, on the surface that a user's own strategy has."""

    needs = ("patterns", "news")
    agents = tuple(agent.name.lower() for agent in AGENTS)

    def signals(self, market: Market) -> NDArray[np.float64]:
        """float64[n, agents]."""
        return all_votes(market.inputs, market.patterns, market.news)


# names that stood here in release 0.1
__getattr__ = forward("core.strategy.inputs")
