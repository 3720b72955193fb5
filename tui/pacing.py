"""Decides when the monitor draws, so that input never waits behind a queue of redraws."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from statistics import median
from typing import Final

from textual import events

from core.market.live.quiet_period import QUIET
from net.timers import REST_TICK_S

REST_FACTOR: Final = 15
"""The longest pause after a frame, as a multiple of the time that the frame waited for a CPU."""
REST_MAX_S: Final = 6.0
STARVED_S: Final = 1.5
REQUEST_GAP_S: Final = 0.04
"""The shortest pause before a requested frame. It merges the repeats of a held key."""
OUTPUT_CHECK_S: Final = 0.02
HELD_PRESSES: Final = 5
STALE_S: Final = 0.2
_MOVES: Final = frozenset(("left", "right", "up", "down", "pageup", "pagedown", "shift+left", "shift+right"))


class HeldKey:
    """Detects repeats of a held arrow or page key that arrive faster than the monitor can handle them."""

    def __init__(self) -> None:
        self._key, self._presses, self._taken_s = "", 0, 0.0

    def is_stale(self, event: events.Key, is_starved: bool) -> bool:
        """Record a key press, and return whether it is a backlogged repeat of a held movement key. The caller drops
        such presses, so that the cursor stops as soon as the key is released."""
        self._key, self._presses = event.key, self._presses + 1 if event.key == self._key else 1
        is_late = time.monotonic() - event.time > STALE_S or (is_starved and event.time - self._taken_s < STARVED_S)
        if is_late and self._presses > HELD_PRESSES and event.key in _MOVES:
            return True
        self._taken_s = event.time
        return False


class FramePacer:
    """Draws a frame every `interval_s` and on request. Draws less often while CPU time is short or the link is slow."""

    def __init__(
        self, interval_s: float, draw: Callable[[bool], None], *, is_behind: Callable[[], bool] = lambda: False
    ) -> None:
        """`draw` is called with True for a requested frame, and False for a periodic one.

        No frame is drawn while `is_behind` reports that earlier output has not reached the terminal.
        """
        self._interval_s = interval_s
        self._draw = draw
        self._is_behind = is_behind
        self._rests_s = deque([0.0], maxlen=3)
        self._requested = asyncio.Event()
        self.is_starved = False
        """Whether CPU time is short: set when the pause between frames reaches `STARVED_S`, cleared at `interval_s`."""

    @property
    def rest_s(self) -> float:
        """The current pause between frames. A single slow frame does not lengthen it."""
        return max(self._interval_s, min(REST_MAX_S, median(self._rests_s)))

    def request(self) -> None:
        """Request a frame soon. All requests before that frame are merged."""
        self._requested.set()

    def _pause_s(self) -> float:
        """Return the time until the next periodic frame. Between long bars, only the clocks on the screen change."""
        if not QUIET.is_resting:
            return QUIET.extend(self.rest_s)
        QUIET.call_when_roused(self.request)
        return max(self.rest_s, REST_TICK_S)

    async def run(self) -> None:
        """Draw until cancelled."""
        clock = asyncio.get_running_loop().time
        free_s = 0.0
        while True:
            due_s = clock() + self._pause_s()
            try:
                async with asyncio.timeout_at(due_s):
                    await self._requested.wait()
                await asyncio.sleep(free_s - clock())
                due_s = clock()
            except TimeoutError:
                pass
            while self._is_behind():
                due_s = clock() + OUTPUT_CHECK_S  # Waiting for the link is no sign that CPU time is short.
                await asyncio.sleep(OUTPUT_CHECK_S)
            was_requested = self._requested.is_set()
            self._requested.clear()
            began_s = time.process_time()
            self._draw(was_requested)
            took_s, cpu_s = clock() - due_s, max(1e-6, time.process_time() - began_s)
            free_s = clock() + max(REQUEST_GAP_S, took_s)
            # The smaller the monitor's share of a core, the larger the factor. A merely expensive frame has no wait.
            self._rests_s.append((took_s - cpu_s) * min(REST_FACTOR, took_s / cpu_s))
            self.is_starved = self.rest_s > (self._interval_s if self.is_starved else max(STARVED_S, self._interval_s))
