"""The latest bars of a live market, indexed by row, for `core.market.feed` to play."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from core.market.depth import DepthEvents
from core.market.events import Bars

ROWS_KEPT: Final = 2_048
"""Least number of rows that are kept after the initial history."""

Bar: TypeAlias = tuple[int, int, int, int, int]
"""Open, high, low and close in ticks, volume in lots."""
UNKNOWN_VOLUME: Final = -1
"""Marks a stored bar as unknown. Its prices only repeat the last known close."""


class LiveBars:
    """The bars of a live market. Implements `core.market.events.Events`.

    Rows before `first` are the initial history. The latest `rows_kept` of the later rows are kept in a ring buffer;
    such a row is complete once every instrument has its bar.

    Indicators need a number at every step, so `carry` substitutes the last known close for a missing bar. Such a bar
    stays unknown (see `known`), and the real bar replaces it when it arrives.
    """

    def __init__(self, history: NDArray[np.int64]) -> None:
        """`history` holds the initial bars, int64 [rows, instruments, OHLCV]. A missing bar has `UNKNOWN_VOLUME`."""
        self._history_known = history[:, :, 4] != UNKNOWN_VOLUME
        self._history = history.copy()
        self._history[~self._history_known, 4] = 0
        self.last_closes: NDArray[np.int64] = history[-1, :, 3].copy()
        """Each instrument's close in ticks, which `carry` substitutes if the previous row is not available."""
        self.first = len(history)
        """Index of the first row after the initial history."""
        self.rows_kept = max(ROWS_KEPT, len(history) + ROWS_KEPT // 2)
        """The initial history is as long as any strategy needs. The rest is room for bars that arrive early."""
        instruments = history.shape[1]
        self._bars = np.zeros((self.rows_kept, instruments, 5), np.int64)
        self._rows = np.full(self.rows_kept, -1, np.int64)
        self._known = np.zeros((self.rows_kept, instruments), np.bool_)
        self._agreed = np.zeros((self.rows_kept, instruments), np.bool_)
        self._is_filled = np.zeros(self.rows_kept, np.bool_)
        self._carried_until = self.first
        """In the rows before this one, `carry` has already filled every missing bar."""
        self._revised: int | None = None

    @property
    def depth(self) -> tuple[DepthEvents, ...]:
        """Always empty: live order books are kept by the venue."""
        return ()

    def put(self, row: int, instrument: int, bar: Bar, *, agreed: bool = False) -> bool:
        """Store a bar, and return whether anything changed.

        `agreed` marks a bar that the nodes have committed. Only another agreed bar can replace it.
        """
        slot = row % self.rows_kept
        if not self._occupy(row) or (self._agreed[slot, instrument] and not agreed):
            return False
        changed = not self._known[slot, instrument] or tuple(self._bars[slot, instrument].tolist()) != bar
        self._bars[slot, instrument] = bar
        self._known[slot, instrument] = True
        self._agreed[slot, instrument] |= agreed
        if changed and self._is_filled[slot]:
            self._carried_until = min(self._carried_until, row)
            self._revised = row if self._revised is None else min(self._revised, row)
        return changed

    def put_newest(self, row: int, bars: Mapping[int, Bar]) -> bool:
        """Store bars by instrument in one write, and return True.

        Store nothing if one of them is known, the row has been carried, or the next row has begun.
        """
        slot = row % self.rows_kept
        instruments = np.array(list(bars), np.intp)
        if self._rows[(row + 1) % self.rows_kept] > row or not self._occupy(row):
            return False
        if self._is_filled[slot] or any(self._known[slot, instruments].tolist()):
            return False
        self._bars[slot, instruments] = list(bars.values())
        self._known[slot, instruments] = True
        return True

    def confirm(self, row: int, agreed: NDArray[np.int64]) -> bool:
        """Mark a whole row as agreed if it equals `agreed`, int64 [instruments, 5]. Return whether it does."""
        is_same = row >= self.first and self.is_whole(row) and self._row(row).tobytes() == agreed.tobytes()
        if is_same:
            self._agreed[row % self.rows_kept] = True
        return is_same

    def _occupy(self, row: int) -> bool:
        """Assign `row` its slot in the ring buffer. Return False if the row is too old."""
        slot = row % self.rows_kept
        if row < self.first or row < self._rows[slot]:
            return False
        if row > self._rows[slot]:
            self._rows[slot] = row
            self._known[slot] = self._agreed[slot] = self._is_filled[slot] = False
        return True

    def carry(self, first: int, stop: int) -> None:
        """Make rows first..stop-1 readable, substituting the last known close with volume 0 for each missing bar."""
        for row in range(max(first, self._carried_until), stop):
            slot = row % self.rows_kept
            if self._occupy(row):
                if not self.is_whole(row):
                    missing = ~self._known[slot]
                    closes = self._row(row - 1)[:, 3] if self._is_readable(row - 1) else self.last_closes
                    self._bars[slot, missing] = np.outer(closes[missing], (1, 1, 1, 1, 0))
                self._is_filled[slot] = True
        self._carried_until = max(self._carried_until, stop)

    def take_revised(self) -> int | None:
        """Return the earliest row in which a substituted bar (see `carry`) has changed since the last call, or None."""
        revised, self._revised = self._revised, None
        return revised

    def put_empty(self, row: int, instrument: int) -> None:
        """Store a bar without trades, which repeats the previous close. Do nothing if that close is unknown."""
        if (before := self.bar(row - 1, instrument)) is not None:
            self.put(row, instrument, (before[3], before[3], before[3], before[3], 0))

    def bar(self, row: int, instrument: int) -> Bar | None:
        if self.lacks(row, instrument) or (row < self.first and not self._history_known[row, instrument]):
            return None
        first, high, low, close, volume = self._row(row)[instrument].tolist()
        return first, high, low, close, volume

    def known(self, first: int, stop: int) -> NDArray[np.bool_]:
        """Return which bars of rows first..stop-1 came from the exchange, bool [rows, instruments]."""
        rows = np.arange(max(first, self.first), stop)
        slots = rows % self.rows_kept
        return np.concatenate(
            [self._history_known[first:stop], self._known[slots] & (self._rows[slots] == rows)[:, None]]
        )

    def marked(self, first: int, stop: int) -> NDArray[np.int64]:
        """Return rows first..stop-1, with `UNKNOWN_VOLUME` in each bar that the exchange did not supply."""
        table = self.table(first, stop)
        table[~self.known(first, stop), 4] = UNKNOWN_VOLUME
        return table

    def lacks(self, row: int, instrument: int) -> bool:
        """Return whether a bar has not arrived yet, or has been evicted."""
        slot = row % self.rows_kept
        return row >= self.first and not (self._rows[slot] == row and self._known[slot, instrument])

    def is_whole(self, row: int) -> bool:
        slot = row % self.rows_kept
        return row < self.first or bool(self._rows[slot] == row and 0 not in self._known[slot].tobytes())

    def _is_readable(self, row: int) -> bool:
        slot = row % self.rows_kept
        return bool(self._rows[slot] == row and self._is_filled[slot]) or self.is_whole(row)

    def _row(self, row: int) -> NDArray[np.int64]:
        found: NDArray[np.int64] = self._history[row] if row < self.first else self._bars[row % self.rows_kept]
        return found

    def table(self, first: int, stop: int) -> NDArray[np.int64]:
        """Copy the bars of rows first..stop-1, int64 [rows, instruments, 5] as in `Bar`.

        Raises LookupError if a bar is missing and `carry` has not filled it.
        """
        if stop == first + 1 and self._is_readable(first):
            return self._row(first)[None].copy()
        missing = next((row for row in range(max(first, self.first), stop) if not self._is_readable(row)), None)
        if missing is not None:
            raise LookupError(f"the bars of row {missing} are missing or incomplete in the live price history")
        return np.stack([self._row(row) for row in range(first, stop)])

    def closes(self, first: int, stop: int) -> NDArray[np.int64]:
        table = self._history[first:stop] if stop <= self.first else self.table(first, stop)
        closes: NDArray[np.int64] = table[:, :, 3]
        return closes

    def bars(self, row: int) -> Bars:
        return Bars(*np.ascontiguousarray(self.table(row, row + 1)[0].T))
