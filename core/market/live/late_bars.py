"""Notices that a market cannot be traded because its bars arrive only after the following step has ended."""

from __future__ import annotations

from typing import Final

from core.market.live.live_bars import LiveBars
from core.market.live.live_market import LiveMarket

STEPS_MIN: Final = 3
"""How many steps of one series of skipped steps must have had a late bar before the user is warned."""
STEPS_EXAMINED: Final = 20
"""Only this many of the latest steps are examined, which bounds the work during a long outage."""
REPEAT_MS: Final = 600_000
LATE_BARS_WARNING: Final = (
    "steps are skipped because their bars arrive after the next step has ended; "
    "use a longer --step, or measure the delay with `tradetui doctor --market`"
)


class LateBars:
    """Follows the consecutive steps that a leader skipped because it had no bars for them in time."""

    def __init__(self, market: LiveMarket, bars: LiveBars) -> None:
        self._market = market
        self._bars = bars
        self._skipped = range(0)
        self._quiet_until_ms = 0

    def record_skipped(self, step: int) -> bool:
        """Record a skipped step, and return whether the user should now be warned."""
        self._skipped = range(self._skipped.start if step == self._skipped.stop else step, step + 1)
        closing_ms = self._market.closing_ms(step)
        if closing_ms < self._quiet_until_ms or sum(map(self._had_trades, self._skipped[-STEPS_EXAMINED:])) < STEPS_MIN:
            return False
        self._quiet_until_ms = closing_ms + REPEAT_MS
        return True

    def _had_trades(self, step: int) -> bool:
        """Return whether a bar with trades has arrived for `step`. A quiet market or an outage leaves none."""
        bars = (self._bars.bar(self._bars.first + step, at) for at in range(len(self._market.traded.symbols)))
        return any(bar is not None and bar[4] > 0 for bar in bars)
