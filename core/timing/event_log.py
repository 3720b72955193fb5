"""The one bounded log of a process's timed events, from which traces, slow cycles and profiles are read."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from itertools import takewhile
from operator import attrgetter
from typing import Final

from core.timing.cycle_trace import CYCLES_KEPT, CycleTrace, SwarmTrace
from core.timing.events import PATH_KINDS, WORK_NAMES, Event, EventKind

EVENTS_MAX: Final = 65_536
WORK_KEPT: Final = 4_096
"""This much work outlasts the other events, so that a trace and an order's history reach back over long bars."""
_END: Final = attrgetter("end_ns")


class EventLog:
    def __init__(self) -> None:
        self.events: list[Event] = []
        """The events, ordered by end. Of those that ended before `complete_from_ns`, only the latest work is left."""
        self.complete_from_ns = 0
        self.trimmed_ns = 0
        """The time of the last call of `trim`."""
        self.cycles: deque[CycleTrace] = deque(maxlen=CYCLES_KEPT)
        """The spans of the latest cycles that this process has led."""

    def trim(self, needed_from_ns: int, now_ns: int) -> None:
        """Drop the events that ended before `needed_from_ns` or exceed `EVENTS_MAX`, except for the latest work."""
        self.trimmed_ns = now_ns
        first = self._index(self.complete_from_ns)
        if len(self.events) - first > EVENTS_MAX:
            needed_from_ns = max(needed_from_ns, self.events[-EVENTS_MAX].end_ns)
        self.complete_from_ns = max(self.complete_from_ns, needed_from_ns)
        last = self._index(self.complete_from_ns)
        work = [each for each in self.events[first:last] if each.kind in WORK_NAMES]
        self.events[first:last] = work
        del self.events[: max(0, first + len(work) - WORK_KEPT)]

    def trace(self, start_ns: int, end_ns: int) -> SwarmTrace:
        """Return the cycles and the latest work that ended from `start_ns` on, and before `end_ns`."""
        cycles = tuple(each for each in self.cycles if start_ns <= each.end_ns < end_ns)
        work = [each for each in self.events[self._index(start_ns) : self._index(end_ns)] if each.kind in WORK_NAMES]
        return SwarmTrace(cycles, tuple(work[-WORK_KEPT:]))

    def path_events(self, start_ns: int, end_ns: int) -> list[Event]:
        """Return the events for a window's critical path, with those of a transmission that was under way at its end.

        A sender often loses its processor to the receiver that it wakes. The transmission of a cycle's last message may
        therefore end long after the cycle, and without it the critical path cannot reach the sender.
        """
        last = self._index(end_ns)
        later = (self.events[index] for index in range(last, len(self.events)))
        under_way = takewhile(lambda each: each.kind is EventKind.SENT and each.start_ns < end_ns, later)
        return [each for each in self.events[self._index(start_ns) : last] if each.kind in PATH_KINDS] + [*under_way]

    def of_order(self, client_order_id: str) -> list[Event]:
        return [each for each in self.events if client_order_id in each.orders]

    def _index(self, time_ns: int) -> int:
        """Return the number of events that ended before `time_ns`."""
        return bisect_left(self.events, time_ns, key=_END)
