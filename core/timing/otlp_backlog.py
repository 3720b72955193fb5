"""Buffers trace data that has been received but not yet exported.

A cycle ends before its orders do, so its trace is sent in parts: first the leader's spans with everything known so far,
then late spans separately.

Work is matched to its cycle by the market step of its proposals or decisions, or at the venue by the client
order id. Consensus messages name no step, so their handling is assigned to the cycle during which it ran.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, TypeVar

from core.model.records import CycleRecord
from core.timing.cycle_trace import CycleTrace, SwarmTrace
from core.timing.events import Event, EventKind

CYCLES_KNOWN: Final = 512
"""Number of recent cycles for which late spans are still accepted."""
UNSENT_MAX: Final = 40
"""Maximum number of cycles kept while the collector is unreachable. Older ones are dropped."""
ROWS_WAITING_MAX: Final = 32_768
NAMES_KNOWN: Final = 16_384
LATE_NS: Final = 2_000_000_000
"""How long work without a step waits for its cycle, or for the gateway's work on the same order."""

Key = TypeVar("Key")
Value = TypeVar("Value")


@dataclass(frozen=True, slots=True)
class TracedCycle:
    """A cycle's trace, its record (which gives the Unix time), and the work that other processes did for it."""

    trace: CycleTrace
    record: CycleRecord
    work: tuple[Event, ...]
    releases: Mapping[str, Event]
    """By client order id, the gateway's EXECUTE that sent the order, if it is known."""
    is_new: bool
    """Whether the leader's spans of this cycle have yet to be sent."""

    @property
    def offset_ns(self) -> int:
        """Offset to add to the trace's timestamps to get Unix time."""
        return self.record.started_ns - self.trace.start_ns


class TraceBacklog:
    """Queues trace data for export. Add data with `hear`, export what `ready` returns, and confirm with `sent`.

    Until an export is confirmed, `ready` returns the same data again.
    """

    def __init__(self) -> None:
        self._unrecorded: dict[int, CycleTrace] = {}
        self._cycles: dict[int, tuple[CycleTrace, CycleRecord]] = {}
        self._sent: set[int] = set()
        self._work: list[Event] = []
        self._releases: dict[str, Event] = {}
        self._step_of: dict[str, int] = {}
        self._left: list[Event] = []
        self._offered: list[int] = []

    def hear(self, trace: SwarmTrace, records: Sequence[CycleRecord]) -> None:
        """Add the trace reported since the last call, and the cycle records received so far."""
        self._unrecorded |= {cycle.cycle: cycle for cycle in trace.cycles}
        for record in records:
            cycle = self._unrecorded.pop(record.cycle, None)
            if cycle is not None:
                self._cycles[record.cycle] = (cycle, record)
        self._work = [*self._work, *trace.work][-ROWS_WAITING_MAX:]
        for each in trace.work:
            if each.step < 0:
                continue
            self._step_of |= dict.fromkeys(each.orders, each.step)
            if each.kind is EventKind.EXECUTE:
                for name in each.orders:
                    # Keep the first: a later EXECUTE, after a takeover, does not send the order again.
                    self._releases.setdefault(name, each)
        for number in sorted(self._cycles.keys() - self._sent)[:-UNSENT_MAX]:
            del self._cycles[number]
        _forget_oldest(self._unrecorded, CYCLES_KNOWN)
        _forget_oldest(self._cycles, CYCLES_KNOWN)
        _forget_oldest(self._releases, NAMES_KNOWN)
        _forget_oldest(self._step_of, NAMES_KNOWN)
        self._sent &= self._cycles.keys()

    def ready(self) -> list[TracedCycle]:
        """Return the unsent cycles, and the late spans of cycles already sent, oldest first."""
        work_of, self._left = self._assign_work()
        self._offered = sorted((self._cycles.keys() - self._sent) | work_of.keys())
        return [
            TracedCycle(*self._cycles[n], tuple(work_of[n]), self._releases, n not in self._sent) for n in self._offered
        ]

    def sent(self) -> None:
        """Record that the collector accepted the last result of `ready`."""
        self._work = self._left
        self._sent.update(self._offered)

    def _assign_work(self) -> tuple[dict[int, list[Event]], list[Event]]:
        """Return each cycle's work by others than its leader, and the work whose cycle may still be reported."""
        found: dict[int, list[Event]] = defaultdict(list)
        left: list[Event] = []
        by_step = {trace.step: trace for trace, _ in self._cycles.values() if trace.step >= 0}
        by_start = sorted((trace for trace, _ in self._cycles.values()), key=lambda trace: trace.start_ns)
        starts_ns = [trace.start_ns for trace in by_start]
        newest_ns = max(starts_ns, default=0)
        newest_step = max(by_step, default=-1)
        for each in self._work:
            step = self._step_of.get(each.orders[0], -1) if each.step < 0 and each.orders else each.step
            cycle = by_step.get(step)
            if each.kind is EventKind.CONSENSUS:
                index = bisect_right(starts_ns, each.start_ns) - 1
                cycle = by_start[index] if index >= 0 and each.end_ns <= by_start[index].end_ns else None
            if cycle is not None:
                if each.node != cycle.leader:
                    found[cycle.cycle].append(each)
            elif step > newest_step or (step < 0 and each.end_ns >= newest_ns - LATE_NS):
                left.append(each)
        return found, left


def _forget_oldest(known: dict[Key, Value], most: int) -> None:
    while len(known) > most:
        del known[next(iter(known))]
