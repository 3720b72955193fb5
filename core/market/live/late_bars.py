"""Notices that a market cannot be traded because its bars arrive only after the following step has ended."""

from __future__ import annotations

from typing import Final

from core.market.live.live_bars import LiveBars
from core.market.live.live_market import LiveMarket

LATE_ARRIVALS_MIN: Final = 3
"""Late bars must arrive during this many steps of one series. The backlog of a single stall arrives all at once."""
STEPS_EXAMINED: Final = 20
"""Only this many of the latest steps are examined, which bounds the work during a long outage."""
WARNING_INTERVAL_MS: Final = 600_000
LATE_BARS_WARNING: Final = (
    "steps are skipped because their bars arrive after the next step has ended; use a longer --step. "
    "To measure the delay, run `tradetui doctor` with the same --market and --step"
)


class LateBars:
    """Follows each series of consecutive steps that a leader skipped because it had no bars for them in time."""

    def __init__(self, market: LiveMarket, bars: LiveBars) -> None:
        self._market = market
        self._bars = bars
        self._awaited = range(0)
        """The steps of the current series after the latest one whose bar has arrived."""
        self._late_arrivals = 0
        self._next_warning_ms = 0

    def record_skipped(self, step: int) -> bool:
        """Record a skipped step, and return whether the user should now be warned."""
        if step != self._awaited.stop:
            self._awaited = range(step, step)
            self._late_arrivals = 0
        self._awaited = range(self._awaited.start, step + 1)[-STEPS_EXAMINED:]
        arrived = [awaited for awaited in self._awaited if self._has_trades(awaited)]
        if not arrived:
            return False
        self._awaited = range(arrived[-1] + 1, step + 1)
        self._late_arrivals += 1
        closing_ms = self._market.closing_ms(step)
        if self._late_arrivals < LATE_ARRIVALS_MIN or closing_ms < self._next_warning_ms:
            return False
        self._next_warning_ms = closing_ms + WARNING_INTERVAL_MS
        return True

    def _has_trades(self, step: int) -> bool:
        """Return whether a bar with trades has arrived for `step`. The empty bars of a quiet market do not count."""
        for instrument in range(len(self._market.traded.symbols)):
            if (bar := self._bars.bar(self._bars.first + step, instrument)) is not None:
                *_, volume = bar
                if volume > 0:
                    return True
        return False
