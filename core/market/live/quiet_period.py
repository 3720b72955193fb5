"""Times a process's periodic work by the bars of a live market.

At a close, every process of a swarm needs a core at once, so periodic work waits until the *quiet period* is over.
Between long bars nothing happens, so the process *rests*: all its periodic work shares one wake-up per second. Messages
are handled at once as usual, and whatever starts real work calls `rouse`.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable
from typing import Final

from net.timers import REST_TICK_S, until_next_tick_s

BEFORE_MS: Final = 50
"""Work that starts earlier than this, such as a frame of the monitor, has ended by the close."""
AFTER_MS: Final = 150
_MINUTE_MS: Final = 60_000
_PERIOD_MS_MIN: Final = 1_000
LONG_STEP_MS: Final = 60_000
"""Processes rest between bars of at least this length."""
AWAKE_S: Final = 3.0
"""A process is awake for this long before and after a close, and after `rouse`."""
_TIME_ZONE_MS: Final = 900_000
"""The offset of every time zone is a multiple of this."""


class QuietPeriod:
    """The time around each close. It covers at most a fifth of the time, and none until `follow` is called."""

    def __init__(self) -> None:
        self._period_ms = 0
        self._now_ms: Callable[[], float] | None = None
        self._rest_period_ms = 0
        """The time between the instants at which a long bar can close; 0 if the bars are short."""
        self._awake_until_s = 0.0
        self._when_roused: dict[Callable[[], None], None] = {}
        self.was_resting = False
        """Whether the process was resting when it last began a pause. Other threads may read this."""

    def follow(self, step_ms: int, now_ms: Callable[[], float]) -> None:
        """Expect a close every `step_ms`. `now_ms` reads the exchange's clock."""
        # Longer bars close on a whole minute in every time zone, so their offset need not be known.
        self._period_ms = math.gcd(step_ms, _MINUTE_MS)
        self._rest_period_ms = math.gcd(step_ms, _TIME_ZONE_MS) if step_ms >= LONG_STEP_MS else 0
        if self._now_ms is None:
            self.rouse()
        self._now_ms = now_ms

    def clear(self) -> None:
        self._now_ms = None
        self.rouse()

    @property
    def is_following(self) -> bool:
        return self._now_ms is not None

    @property
    def has_long_bars(self) -> bool:
        """Whether other processes may be resting, even if this one is awake."""
        return self.is_following and self._rest_period_ms > 0

    @property
    def is_resting(self) -> bool:
        if not self._rest_period_ms or self._now_ms is None or time.monotonic() < self._awake_until_s:
            return False
        since_close_s = self._now_ms() % self._rest_period_ms / 1e3
        return AWAKE_S < since_close_s < self._rest_period_ms / 1e3 - AWAKE_S

    def rouse(self) -> None:
        """End the rest, and every pause that it has lengthened. From another thread, those last until the tick."""
        self._awake_until_s = time.monotonic() + AWAKE_S
        self.was_resting = False
        while self._when_roused and _is_in_event_loop():
            callback, _ = self._when_roused.popitem()
            callback()

    def call_when_roused(self, callback: Callable[[], None]) -> None:
        """Call `callback` once, at the next `rouse`."""
        self._when_roused[callback] = None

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
        """Doze for the extended delay. The time is not checked again, so a late timer cannot starve the caller."""
        await self.doze(delay_s if self.is_resting else self.extend(delay_s))

    async def doze(self, delay_s: float) -> None:
        """Sleep for `delay_s`. At rest, a delay of up to a second lasts until the next tick, or until `rouse`."""
        self.was_resting = self.is_resting
        if not (self.was_resting and 0.0 < delay_s <= REST_TICK_S):
            await asyncio.sleep(delay_s)
            return
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[None] = loop.create_future()

        def end() -> None:
            if not ended.done():
                ended.set_result(None)

        timer = loop.call_later(until_next_tick_s(time.monotonic(), REST_TICK_S), end)
        self.call_when_roused(end)
        try:
            await ended
        finally:
            timer.cancel()
            self._when_roused.pop(end, None)


def _is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


QUIET: Final = QuietPeriod()
"""The quiet period of this process."""
