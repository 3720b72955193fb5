"""The latest bars of a live market, indexed by row, for `core.market.feed` to play."""

from __future__ import annotations

from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from core.market.depth import DepthEvents
from core.market.events import Bars

ROWS_KEPT: Final = 2_048
"""Rows kept after the initial history: twice the most that a strategy can ask for on a live market."""

Bar: TypeAlias = tuple[int, int, int, int, int]
"""Open, high, low and close in ticks, volume in lots."""


class LiveBars:
    """Implements `core.market.events.Events`. Rows before `first` are there from the beginning; of later ones the last
    `ROWS_KEPT` are kept, and each is whole once every instrument has its bar.
    """

    def __init__(self, history: NDArray[np.int64]) -> None:
        """`history` int64 [rows, n, 5], as `Bar`."""
        self._history = history
        self.first = len(history)
        """The first row that is to come."""
        instruments = history.shape[1]
        self._bars = np.zeros((ROWS_KEPT, instruments, 5), np.int64)
        self._rows = np.full(ROWS_KEPT, -1, np.int64)
        self._known = np.zeros((ROWS_KEPT, instruments), np.bool_)
        self._agreed = np.zeros((ROWS_KEPT, instruments), np.bool_)

    @property
    def depth(self) -> tuple[DepthEvents, ...]:
        """Books are the venue's business."""
        return ()

    def put(self, row: int, instrument: int, bar: Bar, *, agreed: bool = False) -> bool:
        """Take a bar; whether that changed anything. One that the swarm has agreed on stays, whatever comes later."""
        slot = row % ROWS_KEPT
        if row < self.first or row < self._rows[slot]:
            return False
        if row > self._rows[slot]:
            self._rows[slot] = row
            self._known[slot] = self._agreed[slot] = False
        if self._agreed[slot, instrument] and not agreed:
            return False
        changed = not self._known[slot, instrument] or tuple(self._bars[slot, instrument].tolist()) != bar
        self._bars[slot, instrument] = bar
        self._known[slot, instrument] = True
        self._agreed[slot, instrument] |= agreed
        return changed

    def put_empty(self, row: int, instrument: int) -> None:
        """Nothing was traded: the last close stands. Does nothing where that is not known either."""
        if not self.lacks(row - 1, instrument):
            close = int(self._row(row - 1)[instrument, 3])
            self.put(row, instrument, (close, close, close, close, 0))

    def lacks(self, row: int, instrument: int) -> bool:
        """Whether the bar of a row is still to come, or no longer kept."""
        slot = row % ROWS_KEPT
        return row >= self.first and not (self._rows[slot] == row and self._known[slot, instrument])

    def is_whole(self, row: int) -> bool:
        """Whether every instrument has its bar."""
        slot = row % ROWS_KEPT
        return row < self.first or bool(self._rows[slot] == row and self._known[slot].all())

    def _row(self, row: int) -> NDArray[np.int64]:
        """int64 [n, 5]."""
        found: NDArray[np.int64] = self._history[row] if row < self.first else self._bars[row % ROWS_KEPT]
        return found

    def table(self, first: int, stop: int) -> NDArray[np.int64]:
        """Rows first..stop-1, int64 [rows, n, 5], copied. Raises LookupError where one is not whole, or not kept."""
        missing = next((row for row in range(max(first, self.first), stop) if not self.is_whole(row)), None)
        if missing is not None:
            raise LookupError(f"the bars of row {missing} are missing or incomplete in the live price history")
        return np.stack([self._row(row) for row in range(first, stop)])

    def closes(self, first: int, stop: int) -> NDArray[np.int64]:
        """See `Events`. Raises LookupError as `table`."""
        table = self._history[first:stop] if stop <= self.first else self.table(first, stop)
        closes: NDArray[np.int64] = table[:, :, 3]
        return closes

    def bars(self, row: int) -> Bars:
        """See `Events`."""
        return Bars(*np.ascontiguousarray(self.table(row, row + 1)[0].T))

    def count(self, first: int, stop: int) -> int:
        """See `Events`."""
        return (stop - first) * int(self._bars.shape[1])

    def best(self, row: int) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """No quote is a part of the bars."""
        none = np.zeros(self._bars.shape[1], np.int64)
        return none, none
