"""Order books rebuilt from recorded depth: snapshots, then updates that set the quantity at a price."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

_SCAN = 256
"""Number of levels scanned at a time in the search for the next best price."""


@dataclass(frozen=True, slots=True, eq=False)
class DepthBook:
    """The best levels of one instrument. Each side is int64 [levels, 2]: (price in ticks, lots), best first."""

    bids: NDArray[np.int64]
    asks: NDArray[np.int64]


@dataclass(frozen=True, slots=True, eq=False)
class DepthEvents:
    """One instrument's order book updates, in the order in which they are applied.

    An event sets the quantity of one level: `cell` is side * levels + level (side 0 bid, 1 ask), `level` an index into
    `prices`. The book is emptied before each event index in `resets` (a snapshot starts there).
    """

    prices: NDArray[np.int64]
    """Every price in the recording, in ticks and ascending: int64 [levels]."""
    cell: NDArray[np.int64]
    lots: NDArray[np.int64]
    resets: NDArray[np.int64]
    ends: NDArray[np.int64]
    """For each step, the total number of events applied by its end: int64 [steps]."""


class BookState:
    def __init__(self, events: DepthEvents) -> None:
        self._events = events
        self._levels = len(events.prices)
        self._lots = np.zeros(2 * self._levels, dtype=np.int64)
        self._applied = 0
        self._best_bid = -1
        self._best_ask = self._levels

    def apply_to(self, stop: int) -> None:
        """Apply the pending events before index `stop`.

        A single vectorised assignment is correct: each event sets a level, and if a level occurs more than once, numpy
        keeps the last value.
        """
        start, self._applied = self._applied, stop
        resets = self._events.resets
        inside = resets[(resets >= start) & (resets < stop)]
        first = start
        if inside.size:
            first = int(inside[-1])
            self._lots[:] = 0
            self._best_bid, self._best_ask = -1, self._levels
        cell = self._events.cell[first:stop]
        if not cell.size:
            return
        self._lots[cell] = self._events.lots[first:stop]
        bids = cell[cell < self._levels]
        asks = cell[cell >= self._levels]
        if bids.size:
            self._best_bid = self._highest_bid(max(self._best_bid, int(bids.max())))
        if asks.size:
            self._best_ask = self._lowest_ask(min(self._best_ask, int(asks.min()) - self._levels))

    def best(self) -> tuple[int, int]:
        """Return the best bid and ask in ticks, with 0 for an empty side."""
        prices = self._events.prices
        bid = int(prices[self._best_bid]) if self._best_bid >= 0 else 0
        ask = int(prices[self._best_ask]) if self._best_ask < self._levels else 0
        return bid, ask

    def book(self, levels: int) -> DepthBook:
        prices = self._events.prices
        bids = np.flatnonzero(self._lots[: self._best_bid + 1])[::-1][:levels]
        asks = self._best_ask + np.flatnonzero(self._lots[self._levels + self._best_ask :])[:levels]
        return DepthBook(
            bids=np.column_stack((prices[bids], self._lots[bids])),
            asks=np.column_stack((prices[asks], self._lots[self._levels + asks])),
        )

    def _highest_bid(self, level: int) -> int:
        """Return the highest non-empty bid level at or below `level`, or -1 if there is none."""
        while level >= 0:
            low = max(0, level - _SCAN + 1)
            found = np.flatnonzero(self._lots[low : level + 1])
            if found.size:
                return low + int(found[-1])
            level = low - 1
        return -1

    def _lowest_ask(self, level: int) -> int:
        """Return the lowest non-empty ask level at or above `level`, or the number of levels if there is none."""
        while level < self._levels:
            high = min(self._levels, level + _SCAN)
            found = np.flatnonzero(self._lots[self._levels + level : self._levels + high])
            if found.size:
                return level + int(found[0])
            level = high
        return self._levels
