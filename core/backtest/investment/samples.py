"""Keeps a small sample of a backtest's plans, from which `causes.py` finds what kept the account uninvested."""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.strategy.ensemble import Said
from core.strategy.sizing import Windows
from core.strategy.step.books import Books
from core.strategy.step.orders import Plan

_DENSITY: Final = 32
"""The gap to the next sample is the number of bars so far divided by this, so a million bars give under 400 samples."""


class Sample(NamedTuple):
    """One planned bar at which the strategy had a signal. Arrays and lists are indexed by instrument."""

    bars: int
    """Number of bars with a signal that this sample represents."""
    signals: NDArray[np.float64]
    """The strategy's signals before any stop; with several agents, their weighted mean."""
    sizes: NDArray[np.float64]
    """Fraction of equity of a full position."""
    has_default_sizes: bool
    books: Books
    plan: Plan
    lots_after: list[int]
    """The positions after the plan's fills."""


class PlanSamples:
    """Counts the bars with a signal exactly, and samples their plans. A plan lasts until the next planned bar."""

    def __init__(self) -> None:
        self.signal_bars = 0
        """Number of bars at which any signal was not 0. The last bar, which only closes positions, is not counted."""
        self.samples: list[Sample] = []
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
        sizes = np.full(said.votes.shape, np.nan) if said.sizes is None else said.sizes
        is_default = np.isnan(sizes)
        has_default_sizes = bool(np.count_nonzero(is_default))
        if has_default_sizes:
            windows, index = window
            sizes = np.where(is_default, windows.sizes[index, :, None], sizes)
        agent_shares = said.weights / (sum(said.weights.tolist()) or 1.0)
        sample = Sample(
            bars=self.signal_bars - self._sampled_bars,
            signals=said.votes.dot(agent_shares),
            sizes=sizes.dot(agent_shares),
            has_default_sizes=has_default_sizes,
            books=books,
            plan=plan,
            lots_after=lots_after,
        )
        self.samples.append(sample)
        self._sampled_bars = self.signal_bars
