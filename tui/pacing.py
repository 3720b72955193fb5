"""Decides when the monitor draws, so that input never waits behind a queue of redraws."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from statistics import median
from typing import Final

from textual import events

REST_FACTOR: Final = 15
"""The pause after a frame, as a multiple of the time that a frame takes, including its wait for a CPU."""
REST_MAX_S: Final = 3.0
STARVED_S: Final = 1.5
REQUEST_GAP_S: Final = 0.04
"""The shortest pause before a requested frame. It merges the repeats of a held key."""
HELD_PRESSES: Final = 5
STALE_S: Final = 0.2
_MOVES: Final = frozenset(("left", "right", "up", "down", "pageup", "pagedown", "shift+left", "shift+right"))


class HeldKey:
    """Recognises the repeats of a held arrow or page key that the monitor is too slow for."""

    def __init__(self) -> None:
        self._key, self._presses = "", 0

    def is_stale(self, event: events.Key) -> bool:
        """Count the press, and return whether it is such a repeat. Dropping it ends the movement with the key."""
        self._key, self._presses = event.key, self._presses + 1 if event.key == self._key else 1
        return self._presses > HELD_PRESSES and event.key in _MOVES and time.monotonic() - event.time > STALE_S


class FramePacer:
    """Draws a frame every `interval_s` and on request; both less often while frames are slow."""

    def __init__(self, interval_s: float, draw: Callable[[bool], None]) -> None:
        """`draw` receives whether the frame was requested."""
        self._interval_s = interval_s
        self._draw = draw
        self._took_s = deque([0.0], maxlen=3)
        self._ended_s = 0.0
        self._requested = asyncio.Event()
        self.is_starved = False
        """True from the time that the pause reaches `STARVED_S` until it is back at the interval."""

    @property
    def rest_s(self) -> float:
        """The present pause between frames. One slow frame does not lengthen it."""
        return max(self._interval_s, min(REST_MAX_S, REST_FACTOR * median(self._took_s)))

    def request(self) -> None:
        """Have a frame drawn soon. Any number of requests before it are served together."""
        self._requested.set()

    async def run(self) -> None:
        """Draw until cancelled."""
        clock = asyncio.get_running_loop().time
        while True:
            due_s = clock() + self.rest_s
            try:
                async with asyncio.timeout_at(due_s):
                    await self._requested.wait()
                await asyncio.sleep(self._ended_s + max(REQUEST_GAP_S, min(self._took_s)) - clock())
                due_s = clock()
            except TimeoutError:
                pass
            was_requested = self._requested.is_set()
            self._requested.clear()
            self._draw(was_requested)
            self._ended_s = clock()
            self._took_s.append(self._ended_s - due_s)
            self.is_starved = self.rest_s > (self._interval_s if self.is_starved else max(STARVED_S, self._interval_s))
