"""Plays a recording step by step, without look-ahead. At the end it starts again; each pass is called a lap."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.depth import BookState, DepthBook
from core.market.events import MarketData

WINDOW_STEPS: Final = 64
"""Default length, in steps, of the windows of recent closes that `Feed.windows` returns."""
BOOK_LEVELS: Final = 20


@dataclass(frozen=True, slots=True, eq=False)
class Step:
    """The market at the end of one trading step."""

    number: int
    """Step number, counted from 0 across all laps (passes through the recording)."""
    lap: int
    first_of_lap: bool
    last_of_lap: bool
    ts_ns: int
    """Unix time, in the recording, at which the step is complete."""
    close: NDArray[np.int64]
    """Closes in ticks: read-only int64 [instruments]."""


class Feed:
    """Plays one recording. Two feeds at the same step have the same state, however they reached that step.

    A new feed has consumed the warm-up rows, but no trading step.
    """

    def __init__(self, data: MarketData, *, history_rows: int = 0) -> None:
        """`history_rows` is the length of `history`, if that is to exceed the warm-up."""
        self._data = data
        self._layout = data.layout
        self._columns = history_rows or data.layout.history_rows
        # Every close is written twice, one ring length apart, so that the latest closes are always contiguous.
        self._ring = np.empty((len(data.spec.instruments), 2 * self._columns), dtype=np.float64)
        self._books: list[BookState] = []
        self._lap = 0
        self._row = -1
        self._warm_up(0)

    @property
    def data(self) -> MarketData:
        return self._data

    @property
    def listed(self) -> NDArray[np.bool_] | None:
        """Whether each instrument has had a price by the current step; None if all have."""
        return self._data.listed(self._row)

    @property
    def history(self) -> NDArray[np.float64]:
        """A C-order copy of the closes up to the current step, in the quote currency and oldest first.

        It is float64 [instruments, history rows]. Before the first step it holds the warm-up's closes. It has
        fewer columns while the recording, or every symbol of a live market, has fewer bars.
        """
        return self._latest(min(self._columns, self._row + 1 - self._data.first_priced_row)).copy()

    def windows(self, length: int = WINDOW_STEPS) -> NDArray[np.float64]:
        """Return the last `length` columns of `history`. Raises ValueError if they do not fit into it."""
        if not 1 <= length <= self._columns:
            raise ValueError(f"a window of {length} steps does not fit the price history of {self._columns} steps")
        return self._latest(length).copy()

    def book(self, instrument: int, levels: int = BOOK_LEVELS) -> DepthBook:
        """Return an instrument's rebuilt order book at the current step, with at most `levels` levels per side.

        Raises LookupError if the recording has no depth (its liquidity is modelled) or no such instrument.
        """
        if not self._books:
            raise LookupError(f"{self._data.spec.name} has no recorded order book depth")
        if not 0 <= instrument < len(self._books):
            raise LookupError(f"{self._data.spec.name} has no instrument {instrument}")
        return self._books[instrument].book(levels)

    def advance_to(self, step: int) -> Step:
        """Consume every event up to the end of `step`, update the books, and return the step.

        A jump forward applies all events in between. A move backward, or into another lap (pass through the recording),
        restarts from the warm-up, so that no price carries over. Raises ValueError for a negative step.
        """
        if step < 0:
            raise ValueError(f"step {step} is negative; steps count from 0")
        lap, position = divmod(step, self._layout.steps_per_lap)
        row = self._layout.first_trading_row + position
        if lap != self._lap or row < self._row:
            self._warm_up(lap)
        self._drain(row)
        close = self._data.events.bars(row).close
        close.setflags(write=False)
        return Step(
            number=step,
            lap=lap,
            first_of_lap=position == 0,
            last_of_lap=position == self._layout.steps_per_lap - 1,
            ts_ns=self._data.time_ns(row),
            close=close,
        )

    def read_again_from(self, step: int) -> None:
        """Make the next `advance_to` reread the bars from `step` onward, because a live market has changed them."""
        self._row = min(self._row, self._layout.row_of(step) - 1)

    def _latest(self, length: int) -> NDArray[np.float64]:
        end = self._row % self._columns + self._columns + 1
        return self._ring[:, end - length : end]

    def _warm_up(self, lap: int) -> None:
        """Reset the feed, and consume the lap's warm-up rows.

        Depth is applied from the start of the recording, because a book's snapshot may be earlier than the warm-up.
        """
        self._lap = lap
        self._row = min(self._layout.library_rows, max(0, self._layout.first_trading_row - self._columns)) - 1
        self._ring.fill(np.nan)
        self._books = [BookState(depth) for depth in self._data.events.depth]
        self._drain(self._layout.first_trading_row - 1)

    def _drain(self, row: int) -> None:
        """Apply the events after the current row, up to and including `row`."""
        first = self._row + 1
        if first > row:
            return
        events = self._data.events
        # Skip older closes, which this same call would overwrite in the ring.
        kept = max(first, row + 1 - self._columns)
        closes = self._data.spec.price(events.closes(kept, row + 1))
        if kept == row:
            self._ring[:, row % self._columns :: self._columns] = closes.T
        else:
            slots = np.arange(kept, row + 1) % self._columns
            self._ring[:, slots] = self._ring[:, slots + self._columns] = closes.T
        for state, depth in zip(self._books, events.depth, strict=True):
            state.apply_to(int(depth.ends[row]))
        self._row = row
