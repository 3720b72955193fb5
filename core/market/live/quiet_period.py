"""Keeps periodic work away from the close of a live bar, when every process of a swarm needs a core at once."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Final

BEFORE_MS: Final = 50
"""Work that starts earlier than this, such as a frame of the monitor, has ended by the close."""
AFTER_MS: Final = 150
_MINUTE_MS: Final = 60_000
_PERIOD_MS_MIN: Final = 1_000


class QuietPeriod:
    """The time around each close. It covers at most a fifth of the time, and none until `follow` is called."""

    def __init__(self) -> None:
        self._period_ms = 0
        self._now_ms: Callable[[], float] | None = None

    def follow(self, step_ms: int, now_ms: Callable[[], float]) -> None:
        """Expect a close every `step_ms`. `now_ms` reads the exchange's clock."""
        # Longer bars close on a whole minute in every time zone, so their offset need not be known.
        self._period_ms, self._now_ms = math.gcd(step_ms, _MINUTE_MS), now_ms

    def clear(self) -> None:
        self._now_ms = None

    def left_s(self, ahead_s: float = 0.0) -> float:
        """Return how much of a quiet period will remain in `ahead_s` seconds; 0 if that moment is outside one."""
        if self._now_ms is None:
            return 0.0
        scale = min(1.0, self._period_ms / _PERIOD_MS_MIN)
        since_start_ms = (self._now_ms() + ahead_s * 1e3 + scale * BEFORE_MS) % self._period_ms
        return max(0.0, scale * (BEFORE_MS + AFTER_MS) - since_start_ms) / 1e3

    def extend(self, delay_s: float) -> float:
        """Lengthen a delay that would end in a quiet period, so that it ends with that period."""
        return delay_s + self.left_s(delay_s)

    async def sleep(self, delay_s: float) -> None:
        """Sleep for the extended delay. The time is not checked again, so a late timer cannot starve the caller."""
        await asyncio.sleep(self.extend(delay_s))


QUIET: Final = QuietPeriod()
"""The quiet period of this process."""
