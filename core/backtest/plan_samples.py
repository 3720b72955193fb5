"""Keeps a small sample of a backtest's plans, in which `investment.causes` finds what kept the account uninvested."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.strategy.ensemble import Said
from core.strategy.sizing import Windows
from core.strategy.step.books import Books
from core.strategy.step.orders import Plan

_DENSITY: Final = 32
"""The gap to the next sample is the number of bars so far divided by this, so a million bars give under 400 samples."""


class PlanSample(NamedTuple):
    """One planned bar at which the strategy had a signal. Arrays and lists are indexed by instrument."""

    bars: int
    """Number of bars with a signal that this sample represents."""
    said: Said
    default_sizes: NDArray[np.float64] | None
    """float64[instruments, 1]; None if the strategy set every size."""
    books: Books
    plan: Plan
    lots_after: list[int]
    """The positions after the plan's fills."""

    @property
    def signals(self) -> NDArray[np.float64]:
        """The strategy's signals, before any stop."""
        return self._mean_of_agents(self.said.votes)

    @property
    def sizes(self) -> NDArray[np.float64]:
        """The fraction of equity of each full position."""
        sizes = np.full(self.said.votes.shape, np.nan) if self.said.sizes is None else self.said.sizes
        if self.default_sizes is not None:
            sizes = np.where(np.isnan(sizes), self.default_sizes, sizes)
        return self._mean_of_agents(sizes)

    def _mean_of_agents(self, values: NDArray[np.float64]) -> NDArray[np.float64]:
        weights = self.said.weights
        mean: NDArray[np.float64] = values.dot(weights) / (sum(weights.tolist()) or 1.0)
        return mean


class PlanSamples:
    """Counts the bars with a signal exactly, and samples their plans. A plan lasts until the next planned bar."""

    def __init__(self) -> None:
        self.signal_bars = 0
        """Number of bars at which any signal was not 0. The last bar, which only closes positions, is not counted."""
        self.samples: list[PlanSample] = []
        self._sampled_bars = 0
        self._latest: tuple[Books, Said, Plan, list[int], tuple[Windows, int]] | None = None

    def add(self, books: Books, said: Said, plan: Plan, lots_after: list[int], window: tuple[Windows, int]) -> None:
        """Record a planned bar. `window` is the block of price windows, and this bar's index in it."""
        if self._latest is not None:
            self.signal_bars += books.step - self._latest[0].step
            if (self.signal_bars - self._sampled_bars) * _DENSITY > self._sampled_bars:
                self._keep(*self._latest)
        has_signal = any(plan.signals) or np.count_nonzero(said.votes)
        self._latest = (books, said, plan, lots_after, window) if has_signal else None

    def _keep(self, books: Books, said: Said, plan: Plan, lots_after: list[int], window: tuple[Windows, int]) -> None:
        default_sizes = None
        if said.sizes is None or math.isnan(sum(said.sizes.ravel().tolist())):
            windows, index = window
            default_sizes = windows.sizes[index, :, None].copy()  # A view would keep the whole block in memory.
        sample = PlanSample(
            bars=self.signal_bars - self._sampled_bars,
            said=said,
            default_sizes=default_sizes,
            books=books,
            plan=plan,
            lots_after=lots_after,
        )
        self.samples.append(sample)
        self._sampled_bars = self.signal_bars
