"""How a recording is divided: the pattern library's rows, the warm-up, the trading steps."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

HISTORY: Final = 252
"""Number of warm-up rows before trading starts, and of closes in `Feed.history`, if the recording is long enough."""
SHORTEST_HISTORY: Final = 64
"""Minimum number of warm-up rows: one window of `WINDOW_STEPS`."""
STEPS_LEAST: Final = 161
"""Minimum rows of a recording, so that the pattern library gets one 64-step window and the return after it."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The division of a recording's rows, which are counted from 0.

    Rows `[0, library_rows)` are reserved for the pattern library. The rest are played repeatedly, and each pass is a
    lap: `history_rows` of warm-up, then one trading step per row. Step s is in lap s // steps_per_lap.
    """

    steps_total: int
    library_rows: int
    history_rows: int

    @property
    def first_trading_row(self) -> int:
        return self.library_rows + self.history_rows

    @property
    def steps_per_lap(self) -> int:
        return self.steps_total - self.library_rows - self.history_rows

    def row_of(self, step: int) -> int:
        """Return the row of a step. Step numbers keep counting when the recording starts again."""
        first = self.library_rows + self.history_rows
        return first + step % (self.steps_total - first)


def layout_of(steps_total: int, steps_min: int = STEPS_LEAST) -> Layout:
    """Assign the first 40 % of the rows to the pattern library, and half of the rest to the warm-up.

    The warm-up is clamped to `SHORTEST_HISTORY`..`HISTORY` rows. Raises ValueError for fewer than `steps_min` rows.
    With fewer than `STEPS_LEAST` rows, there may be no row left to trade.
    """
    if steps_total < steps_min:
        raise ValueError(f"the market data's {steps_total} steps are too few: at least {steps_min} are needed")
    library_rows = -(-steps_total * 2 // 5)  # ceil(0.4 * steps_total) in integers
    live_rows = steps_total - library_rows
    history_rows = min(HISTORY, max(SHORTEST_HISTORY, live_rows // 2))
    return Layout(steps_total=steps_total, library_rows=library_rows, history_rows=history_rows)
