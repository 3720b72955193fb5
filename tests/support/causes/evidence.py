"""Builds the evidence of an imagined thread or process. Times are given in milliseconds."""

from __future__ import annotations

from collections import Counter

from core.timing.causes.critical_path import ProcessRecord
from core.timing.causes.evidence import Excerpt, Interval, Reading
from core.timing.events import Event, EventKind
from core.timing.probe.agent.waits import Wait

MS = 1_000_000


class Thread:
    """A thread whose counters advance step by step."""

    def __init__(self, number=1, at_ms=0):
        self.number, self.at_ms = number, at_ms
        self.readings, self.intervals, self.events = [], [], []
        self._totals = Counter()
        self.step()

    def step(self, cpu=0, blocked=0, queue=0, *, wakeups=0, others=0, wait=Wait.NOT_SAMPLED, lag=0, **sample):
        """Let time pass, and take a reading. `lag` is the part of `queue` that the kernel has not counted yet."""
        self.at_ms += cpu + blocked + queue
        totals = self._totals
        totals.update(cpu=cpu, queue=queue, wakeups=wakeups, process=cpu + others)
        counters = (totals["cpu"] * MS, (totals["queue"] - lag) * MS, totals["wakeups"], totals["process"] * MS)
        self.readings.append(Reading(self.at_ms * MS, self.number, *counters, wait, **sample))
        return self

    def idle(self, ms):
        return self.step(blocked=ms, wait=Wait.IDLE).step()

    def pause(self, kind, ms, label="", thread=None):
        """Record a pause that ends now."""
        self.intervals.append(Interval(self.at_ms * MS, (self.at_ms - ms) * MS, kind, thread or self.number, label))
        return self

    def event(self, kind, key=0, peer=0, *, since_ms=None):
        start_ms = self.at_ms if since_ms is None else since_ms
        later_ns = {EventKind.PLACE: 1, EventKind.SENT: 2, EventKind.RECEIVED: 3, EventKind.SUSPENDED: 4}.get(
            kind, 0
        )  # A reaction follows its cause.
        about = {"orders": (str(key),)} if kind in (EventKind.PLACE, EventKind.MATCH) else {"key": key, "peer": peer}
        self.events.append(Event(kind, start_ms * MS, self.at_ms * MS + later_ns, **about))
        return self

    def excerpt(self):
        return Excerpt(self.number, self.readings, self.intervals, self.events)

    def record(self, name, shift_ms=0, client=0):
        return ProcessRecord(name, self.excerpt(), shift_ms * MS, client)
