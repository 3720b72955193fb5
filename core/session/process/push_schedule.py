"""Schedules pushed updates on ticks of 0.1 s of the wall clock, so that all processes push at the same instants.

A monitor then wakes once for the updates of the whole swarm, and reads and acknowledges them together. A push
that is due at the close of a live bar waits for the end of the quiet period.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable

from core.market.live.quiet_period import QUIET
from core.model.records import EventRow
from core.session.process.process_care import essential
from net.tasks import cancel_all
from net.timers import REST_TICK_S

PUSH_INTERVAL_S = 0.1
"""Push interval of the leader, which reports the cycles."""
BESIDE_INTERVAL_S = 0.5
"""Minimum push interval of all other members; each push costs CPU time at both ends.
It divides the recorder's interval, so the recorder and a monitor share a report."""
FRAMES_PER_S = 4
"""How often a monitor reads what has been pushed."""
BYTES_A_TICK = 32_768
"""Each multiple of this many bytes in a pushed update adds one tick of 0.1 s to the interval between updates."""
LARGEST_INTERVAL_S = 0.8
"""Longest interval that large updates can cause. With a longer one, a monitor could consider the member lost."""
LAST_WORD_S = 1.0
"""How long a stopping process waits for the monitors and the recorder to acknowledge its last push."""


class PushSchedule:
    """Calls `push(operator)` for each subscriber, each at its own interval."""

    def __init__(
        self,
        push: Callable[[int], None],
        leads: Callable[[], bool] = lambda: False,
        push_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """`leads()` returns whether this process reports cycles; if not, it pushes less often.
        `push_bytes()` returns the size of the last push; large pushes are also sent less often."""
        self._push = push
        self._leads = leads
        self._push_bytes = push_bytes
        self._ticks_a_push: dict[int, int] = {}
        self._new: set[int] = set()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = essential(self._push_forever())

    async def close(self) -> None:
        """Stop the schedule, and send a final push to every subscriber."""
        await cancel_all(self._task)
        self._push_to_all()

    def push_soon(self) -> None:
        """Send an extra push to every subscriber once the current callback has ended, if the schedule runs."""
        if self._task is not None and not self._task.done():
            asyncio.get_running_loop().call_soon(self._push_to_all)

    def _push_to_all(self) -> None:
        for operator in list(self._ticks_a_push):
            self._push(operator)

    def add(self, operator: int, interval_s: float) -> None:
        """Push to `operator` at the next tick, and then every `interval_s`, rounded to whole ticks.

        Raises ValueError or OverflowError if `interval_s` is not finite.
        """
        self._ticks_a_push[operator] = _ticks(interval_s)
        self._new.add(operator)
        QUIET.rouse()

    def remove(self, operator: int) -> None:
        self._ticks_a_push.pop(operator, None)
        self._new.discard(operator)

    async def _push_forever(self) -> None:
        last = _tick_now()
        while True:
            rests = QUIET.is_resting
            if rests:
                await QUIET.doze(PUSH_INTERVAL_S)
            else:
                until_next_s = (last + 1) * PUSH_INTERVAL_S - time.time()
                # capped in case the clock was set back
                await asyncio.sleep(QUIET.extend(min(max(0.0, until_next_s), 2 * PUSH_INTERVAL_S)))
            tick = _tick_now()
            by_size = min(1 + self._push_bytes() // BYTES_A_TICK, _ticks(LARGEST_INTERVAL_S))
            at_least = by_size if self._leads() else max(by_size, _ticks(BESIDE_INTERVAL_S))
            for operator, ticks in list(self._ticks_a_push.items()):
                every = max(ticks, at_least)
                is_due = tick // every != last // every  # also true if ticks were missed
                if is_due or operator in self._new or (rests and every <= _ticks(REST_TICK_S)):
                    self._new.discard(operator)
                    self._push(operator)
            last = tick


def last_heard(events: Iterable[tuple[int, EventRow]], heard_ns: int) -> int:
    """Return the number of the event with timestamp `heard_ns`, the last one that a subscriber received.

    Return 0 if there is none; the buffered events are then all newer, or from a restarted process. Timestamps are
    matched exactly rather than ordered, because the clock may be set back.
    """
    return max((number for number, event in events if event.time_ns == heard_ns), default=0)


def frame_now() -> int:
    """Return the wall clock in a monitor's frames. A frame begins at a tick, and at each push of a slower member."""
    return _tick_now() * FRAMES_PER_S // _ticks(1.0)


def _tick_now() -> int:
    """Return the wall clock in ticks of `PUSH_INTERVAL_S`, rounded to the nearest because timers can fire early."""
    return round(time.time() / PUSH_INTERVAL_S)


def _ticks(interval_s: float) -> int:
    return max(1, round(interval_s / PUSH_INTERVAL_S))
