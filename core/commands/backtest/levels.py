"""Records the stops, targets and limits that a strategy sets, to compare them with highs and lows after the run."""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress
from operator import attrgetter, ne
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import STOP_REASONS
from core.model.stops import NO_DISTANCES, Distances
from core.strategy.plan.books import Books
from core.strategy.stops import is_loosening

_IS_WITHIN_BAR: Final = attrgetter("within_bar")


class Levels:
    """The exits of one backtest, stored only when they change, and the limit prices for which no order was sent."""

    def __init__(self) -> None:
        self._steps = array("q")
        self._exits = bytearray()
        """float64[changes, 3, instruments]: stop loss, take profit and trailing stop as fractions, or NaN."""
        self._withheld = array("d")
        self._kept_stops: set[tuple[int, int]] = set()
        """The instrument and the entry step of each position for which a looser stop was ignored."""
        self._has_refused_entry = False

    @property
    def has_exits(self) -> bool:
        return not np.isnan(np.frombuffer(self._exits)).all()

    def set_exits(self, step: int, distances: Sequence[Distances]) -> None:
        """Record those of a step's new exits that act only on the close. They apply until the next call."""
        if not self._steps and distances.count(NO_DISTANCES) + sum(map(_IS_WITHIN_BAR, distances)) == len(distances):
            return
        fractions = np.array([(NO_DISTANCES if each.within_bar else each)[:3] for each in distances]).T
        row = np.where(fractions, fractions, np.nan).tobytes()
        if not self._exits.endswith(row):
            self._steps.append(step)
            self._exits += row

    def exits_at(self, steps: NDArray[np.int64], instrument: int) -> NDArray[np.float64]:
        """Return an instrument's stop loss, take profit and trailing stop at `steps`, as float64[3, steps]."""
        rows = np.searchsorted(np.frombuffer(self._steps, np.int64), steps, "right") - 1
        table = np.frombuffer(self._exits).reshape(len(self._steps), 3, -1)
        return np.where(rows < 0, np.nan, table[rows, :, instrument].T)

    def note_changed_stops(self, books: Books, distances: Sequence[Distances]) -> None:
        """Record the positions whose new `distances` state a looser stop than they have."""
        for at in compress(range(len(distances)), map(ne, distances, books.tracks.distances)):
            own = distances[at]
            if own.kept_ticks and is_loosening(books, at, own):
                self._kept_stops.add((at, books.tracks.entry_step(at, books.held_lots[at])))

    def note_refused_entries(self, books: Books, reasons: Sequence[int]) -> None:
        """Record whether a plan with these `reasons` opens no position because the close is beyond a stated price."""
        tracks = books.tracks
        for at in compress(range(len(reasons)), map(STOP_REASONS.__contains__, reasons)):
            was_stopped = tracks.stops[at] and tracks.signals[at]
            self._has_refused_entry |= not (books.held_lots[at] or was_stopped)

    def warnings(self) -> Iterator[str]:
        if self._kept_stops:
            yield (
                f"a looser stop was ignored for {_positions(len(self._kept_stops))}, because a stop only tightens;"
                " to loosen one, return math.inf for it at one bar"
            )
        if self._has_refused_entry:
            yield "at some bars no position was opened, because the close was beyond its stop_price or target_price"

    def withhold(self, step: int, instruments: Iterable[int], limit_prices: NDArray[np.float64]) -> None:
        """Record that `instruments` got no order at `step`, because their limits were outside the price band."""
        for at in instruments:
            self._withheld.extend((step, at, limit_prices[at]))

    def withheld(self, instrument: int) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
        """Return the steps and the prices, in the quote currency, of an instrument's withheld limits."""
        rows = np.frombuffer(self._withheld).reshape(-1, 3)
        rows = rows[rows[:, 1] == instrument]
        return rows[:, 0].astype(np.int64), rows[:, 2]


def _positions(count: int) -> str:
    return f"{count:,} position{'s' if count > 1 else ''}"
