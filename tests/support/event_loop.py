"""An event loop whose clock stands still while the process does.

Where a machine stalls for a second, what a test waits for has not come, and yet the time is over: an answer that waits
in a socket is given up, a link counts as dead. Here no timer fires for time that nobody could use.
"""

from __future__ import annotations

import asyncio
import selectors
import time
from collections.abc import Callable
from typing import Any

LATE_S = 0.05
"""What a turn of the loop takes beyond this, or comes later than it was to, is no time for its timers."""
OVERRUN_SHARE = 0.01
"""The clock still advances by this share of a turn's time beyond `LATE_S`, so that timers keep their order."""
TURNS_MAX = 10_000


class _Selector(selectors.DefaultSelector):
    """Measures what the loop loses, asleep and awake."""

    def __init__(self) -> None:
        super().__init__()
        self.lost_s = 0.0
        self._left_s = time.monotonic()
        self._was_late = False

    def lost_in_turn_s(self, now_s: float) -> float:
        """Return the time that the current turn has lost so far, which `lost_s` does not include yet."""
        return (1 - OVERRUN_SHARE) * max(0.0, now_s - self._left_s - LATE_S)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        began_s = time.monotonic()
        self.lost_s += self.lost_in_turn_s(began_s)
        found = super().select(timeout)
        self._left_s = time.monotonic()
        slept_s = self._left_s - began_s
        is_late = timeout is not None and slept_s > max(timeout, 0.0) + LATE_S
        if is_late:
            # What has come meanwhile is dealt with first. On a machine that is always late, time passes all the same.
            self.lost_s += slept_s - (max(timeout, 0.0) if self._was_late else 0.0)
        self._was_late = is_late
        return found


class SteadyLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._clock = _Selector()
        self._in_threads: set[asyncio.Future[Any]] = set()
        super().__init__(self._clock)

    def time(self) -> float:
        """Return the loop's time. A stall is left out at once, or the clock would go back when the turn ends."""
        now_s = time.monotonic()
        return now_s - self._clock.lost_s - self._clock.lost_in_turn_s(now_s)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        running = super().run_in_executor(executor, func, *args)
        self._in_threads.add(running)
        running.add_done_callback(self._in_threads.discard)
        return running

    async def pass_time(self, seconds: float, thread_s: float) -> None:
        """Let so much of the loop's time go by at once: whatever is due in it has its turn, and what follows from it.

        Work in threads gets `thread_s` of real time to end. Who asks for a turn again and again is not waited for.
        """
        ends_s = self.time() + seconds
        for _ in range(TURNS_MAX):
            await asyncio.sleep(0)
            if self._ready:
                continue
            if self._in_threads and thread_s:
                await asyncio.wait(self._in_threads, timeout=thread_s)
                thread_s = 0.0
                continue
            next_s = min((timer.when() for timer in self._scheduled if not timer.cancelled()), default=ends_s)
            self._clock.lost_s -= max(0.0, min(next_s, ends_s) - self.time())
            if next_s >= ends_s:
                return


class SteadyPolicy(asyncio.DefaultEventLoopPolicy):
    """For `asyncio.run`."""

    def new_event_loop(self) -> SteadyLoop:
        return SteadyLoop()
