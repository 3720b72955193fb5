"""Records the stops, targets and limits that a strategy sets, to compare them with highs and lows after the run."""

from __future__ import annotations

from array import array
from collections.abc import Iterable

import numpy as np
from numpy.typing import NDArray

from core.strategy.user.answers import Options


class Levels:
    """The exits of one backtest, stored only when they change, and the limit prices for which no order was sent."""

    def __init__(self) -> None:
        self._steps = array("q")
        self._exits = bytearray()
        """float64[changes, 3, instruments]: stop loss, take profit and trailing stop as fractions, or NaN."""
        self._options: Options | None = None
        self._withheld = array("d")

    @property
    def has_exits(self) -> bool:
        return not np.isnan(np.frombuffer(self._exits)).all()

    def set_exits(self, step: int, options: Options | None) -> None:
        """Record the exits of `step` that act only on the close. They apply until the next call."""
        if options is not self._options:
            self._options = options
            if options is None:
                row = np.full(len(self._exits) // len(self._steps) // 8, np.nan).tobytes()
            else:
                exits = (options.stop_loss, options.take_profit, options.trailing_stop)
                row = np.where(options.within_bar or False, np.nan, exits).tobytes()
            if not self._exits.endswith(row):
                self._steps.append(step)
                self._exits += row

    def exits_at(self, steps: NDArray[np.int64], instrument: int) -> NDArray[np.float64]:
        """Return an instrument's stop loss, take profit and trailing stop at `steps`, as float64[3, steps]."""
        rows = np.searchsorted(np.frombuffer(self._steps, np.int64), steps, "right") - 1
        table = np.frombuffer(self._exits).reshape(len(self._steps), 3, -1)
        return np.where(rows < 0, np.nan, table[rows, :, instrument].T)

    def withhold(self, step: int, instruments: Iterable[int], limit_prices: NDArray[np.float64]) -> None:
        """Record that `instruments` got no order at `step`, because their limits were outside the price band."""
        for at in instruments:
            self._withheld.extend((step, at, limit_prices[at]))

    def withheld(self, instrument: int) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
        """Return the steps and the prices, in the quote currency, of an instrument's withheld limits."""
        rows = np.frombuffer(self._withheld).reshape(-1, 3)
        rows = rows[rows[:, 1] == instrument]
        return rows[:, 0].astype(np.int64), rows[:, 2]
