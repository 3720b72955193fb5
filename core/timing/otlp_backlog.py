"""Buffers trace data that has been received but not yet exported.

A cycle ends before its orders do, so its trace is sent in parts: first the leader's spans with everything known so far,
then late spans separately.

An interval is matched to its cycle by the market step of its proposals or decisions, or at the venue by the client
order id. Consensus messages name no step, so their handling is assigned to the cycle during which it ran.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, TypeVar

from core.model.records import CycleRecord
from core.timing.cycle_trace import CycleTrace, OrderInterval, Stage, SwarmTrace, Work, WorkInterval

CYCLES_KNOWN: Final = 512
"""Number of recent cycles for which late spans are still accepted."""
UNSENT_MAX: Final = 40
"""Maximum number of cycles kept while the collector is unreachable. Older ones are dropped."""
ROWS_WAITING_MAX: Final = 16_384
NAMES_KNOWN: Final = 16_384
LATE_NS: Final = 2_000_000_000
"""How long a venue's interval waits for the gateway's interval of the same order, which supplies the step."""

Key = TypeVar("Key")
Value = TypeVar("Value")


@dataclass(frozen=True, slots=True)
class PlacedInterval:
    """A time interval that the gateway or the venue spent on an order, with its parent in the trace.

    The parent, `release`, is the gateway's EXECUTE interval; None if it is not known.
    """

    interval: OrderInterval
    release: OrderInterval | None = None


@dataclass(frozen=True, slots=True)
class TracedCycle:
    """A cycle's trace, its record (which gives the Unix time), and the work that other processes did for it."""

    trace: CycleTrace
    record: CycleRecord
    work: tuple[WorkInterval, ...] = ()
    orders: tuple[PlacedInterval, ...] = ()
    is_new: bool = True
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
        self._work: list[WorkInterval] = []
        self._orders: list[OrderInterval] = []
        self._releases: dict[str, OrderInterval] = {}
        self._step_of: dict[str, int] = {}
        self._left: tuple[list[WorkInterval], list[OrderInterval]] = ([], [])
        self._offered: list[int] = []

    def hear(self, trace: SwarmTrace, records: Sequence[CycleRecord]) -> None:
        """Add the intervals reported since the last call, and the cycle records received so far."""
        self._unrecorded |= {cycle.cycle: cycle for cycle in trace.cycles}
        for record in records:
            cycle = self._unrecorded.pop(record.cycle, None)
            if cycle is not None:
                self._cycles[record.cycle] = (cycle, record)
        self._work = [*self._work, *trace.work][-ROWS_WAITING_MAX:]
        self._orders = [*self._orders, *trace.orders][-ROWS_WAITING_MAX:]
        for each in trace.orders:
            if each.step < 0:
                continue
            self._step_of |= dict.fromkeys(each.orders, each.step)
            if each.stage is Stage.EXECUTE:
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
        work_of, work_left = self._assign_work()
        orders_of, orders_left = self._assign_orders()
        self._left = (work_left, orders_left)
        wanted = (self._cycles.keys() - self._sent) | work_of.keys() | orders_of.keys()
        self._offered = sorted(wanted)
        return [
            TracedCycle(*self._cycles[n], tuple(work_of[n]), tuple(orders_of[n]), n not in self._sent)
            for n in self._offered
        ]

    def sent(self) -> None:
        """Record that the collector accepted the last result of `ready`."""
        self._work, self._orders = self._left
        self._sent.update(self._offered)

    def _newest_start_ns(self) -> int:
        return max((trace.start_ns for trace, _ in self._cycles.values()), default=0)

    def _assign_work(self) -> tuple[dict[int, list[WorkInterval]], list[WorkInterval]]:
        found: dict[int, list[WorkInterval]] = defaultdict(list)
        left: list[WorkInterval] = []
        newest_ns = self._newest_start_ns()
        by_step = {trace.step: trace for trace, _ in self._cycles.values() if trace.step >= 0}
        by_start = sorted((trace for trace, _ in self._cycles.values()), key=lambda trace: trace.start_ns)
        starts = [trace.start_ns for trace in by_start]
        for each in self._work:
            if each.work is Work.JUDGING and each.step >= 0:
                cycle = by_step.get(each.step)
            else:
                place = bisect_right(starts, each.start_ns) - 1
                cycle = by_start[place] if place >= 0 and each.end_ns <= by_start[place].end_ns else None
            if cycle is not None:
                if each.node != cycle.leader:
                    found[cycle.cycle].append(each)
            elif each.end_ns >= newest_ns:
                left.append(each)
        return found, left

    def _assign_orders(self) -> tuple[dict[int, list[PlacedInterval]], list[OrderInterval]]:
        found: dict[int, list[PlacedInterval]] = defaultdict(list)
        left: list[OrderInterval] = []
        newest_ns = self._newest_start_ns()
        by_step = {trace.step: number for number, (trace, _) in self._cycles.items() if trace.step >= 0}
        newest_step = max(by_step, default=-1)
        for each in self._orders:
            name = each.orders[0] if each.orders else ""
            step = each.step if each.step >= 0 else self._step_of.get(name, -1)
            if step in by_step:
                release = self._releases.get(name) if each.stage is Stage.PLACE else None
                found[by_step[step]].append(PlacedInterval(each, release))
            elif step > newest_step or (step < 0 and each.end_ns >= newest_ns - LATE_NS):
                left.append(each)
        return found, left


def _forget_oldest(known: dict[Key, Value], most: int) -> None:
    while len(known) > most:
        del known[next(iter(known))]
