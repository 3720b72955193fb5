"""Schedules pushed updates at tenths of a second of the wall clock, the same instants in every process.

So a monitor wakes once for the updates of the whole swarm, and reads and acknowledges them together.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable

from core.model.records import EventRow
from core.runtime.process_care import essential

PUSH_INTERVAL_S = 0.1
"""Push interval of the leader, which reports the cycles."""
BESIDE_INTERVAL_S = 0.4
"""Minimum push interval of all other members; each push costs CPU time at both ends."""
BYTES_A_TICK = 32_768
"""A larger push, such as the positions of a large market, waits a tenth of a second longer for each time that it is
this large."""
LARGEST_INTERVAL_S = 0.8
"""However large a push is: of whom a monitor hears nothing for longer it soon takes to be away."""
LAST_WORD_S = 1.0
"""So long a process that stops waits until monitors and recorder have its last push."""


class PushSchedule:
    """Calls `push(operator)` for each subscriber, each at its own interval."""

    def __init__(
        self,
        push: Callable[[int], None],
        leads: Callable[[], bool] = lambda: False,
        push_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """`leads`: whether this process has cycles to tell of now. `push_bytes`: the size of its last push."""
        self._push = push
        self._leads = leads
        self._push_bytes = push_bytes
        self._ticks_a_push: dict[int, int] = {}
        self._new: set[int] = set()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = essential(self._push_forever())

    async def close(self) -> None:
        """Push to everybody for the last time."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        for operator in list(self._ticks_a_push):
            self._push(operator)

    def add(self, operator: int, interval_s: float) -> None:
        """At the next tenth of a second, and from then on each `interval_s`, rounded to tenths of a second. Raises
        ValueError or OverflowError for what is no finite number.
        """
        self._ticks_a_push[operator] = _ticks(interval_s)
        self._new.add(operator)

    def remove(self, operator: int) -> None:
        self._ticks_a_push.pop(operator, None)
        self._new.discard(operator)

    async def _push_forever(self) -> None:
        last = _tick_now()
        while True:
            until_next_s = (last + 1) * PUSH_INTERVAL_S - time.time()
            await asyncio.sleep(min(max(0.0, until_next_s), 2 * PUSH_INTERVAL_S))  # also where the clock was set back
            tick = _tick_now()
            by_size = min(1 + self._push_bytes() // BYTES_A_TICK, _ticks(LARGEST_INTERVAL_S))
            at_least = by_size if self._leads() else max(by_size, _ticks(BESIDE_INTERVAL_S))
            for operator, ticks in list(self._ticks_a_push.items()):
                every = max(ticks, at_least)
                if tick // every != last // every or operator in self._new:  # also where ticks were missed
                    self._new.discard(operator)
                    self._push(operator)
            last = tick


def last_heard(events: Iterable[tuple[int, EventRow]], heard_ns: int) -> int:
    """The number of the event that a subscriber heard last, by the time in it; 0 where there is no such event: those
    kept are newer then, or of a later process. Times are not compared, since a clock may be set back.
    """
    return max((number for number, event in events if event.time_ns == heard_ns), default=0)


def _tick_now() -> int:
    """The nearest, since a timer may fire a moment early."""
    return round(time.time() / PUSH_INTERVAL_S)


def _ticks(interval_s: float) -> int:
    return max(1, round(interval_s / PUSH_INTERVAL_S))
