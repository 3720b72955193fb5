"""Invents traces for the cycles of an invented swarm or program. Nothing here is a measurement."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Sequence
from statistics import median

from core.model.records import CycleRecord
from core.model.traced_cycles import PROGRAM, CycleCause, Segment, StageCall, TracedCycle, Verdict, worth_keeping
from core.observe.analysis.statistics import newer_than

MS = 1_000_000
USUAL_INTERVAL_NS = 2_000 * MS


def trace_of(record: CycleRecord, usual_ms: float, usual_cycle: int = 0, *, is_slow: bool = False) -> TracedCycle:
    """Lay the cycle's spans out one after another. A swarm's cycle waits for a follower's disk during consensus."""
    tree, stages, path, others, at_ns = record.tree, [], [], [], 0
    process, follower = (f"node-{record.leader}", f"node-{(record.leader + 1) % 4}") if tree.is_swarm else (PROGRAM, "")
    for index in tree.order[1:]:
        if index >= len(record.count) or not record.inclusive_ms[index]:
            continue
        name, end_ns = tree.names[index], at_ns + int(record.exclusive_ms[index] * MS)
        stages.append(StageCall(name, tree.depths[index], at_ns, at_ns + int(record.inclusive_ms[index] * MS)))
        if name == "quic_consensus":
            path.append(Segment(at_ns, end_ns, CycleCause.DISK, follower))
            others.append(
                Segment(at_ns, (at_ns + end_ns) // 2, CycleCause.CPU_QUEUE, f"node-{(record.leader + 2) % 4}")
            )
        elif name == "order_placement":
            path.append(Segment(at_ns, end_ns, CycleCause.COMPUTING, "gateway"))
        else:
            is_request = name.endswith(("fetch", "confirmation"))
            path.append(Segment(at_ns, end_ns, CycleCause.NETWORK if is_request else CycleCause.COMPUTING, process))
        at_ns = end_ns
    path.append(Segment(at_ns, int(record.wall_ms * MS), CycleCause.COMPUTING, process))
    parts_ms = Counter()
    for each in path:
        parts_ms[each.cause] += (each.end_ns - each.start_ns) / MS
    cause = CycleCause.DISK if follower else CycleCause.COMPUTING
    where = "" if follower else "slow_strategy:weighted_average:14"
    verdict = Verdict(cause, follower or process, {cause: record.wall_ms - usual_ms}, where=where) if is_slow else None
    return TracedCycle(
        record.cycle, record.started_ns, record.wall_ms, usual_ms, process, dict(parts_ms), tuple(path), tuple(others),
        tuple(stages), verdict, usual_cycle * is_slow,
    )  # fmt: skip


class InventedTracer:
    """Traces every cycle that takes 1.8 times the recent median, and a usual cycle every two seconds."""

    def __init__(self) -> None:
        self.kept: tuple[TracedCycle, ...] | None = ()
        """Set this to None for a source that traces nothing."""
        self._last: CycleRecord | None = None
        self._usual: CycleRecord | None = None
        self._recent_ms: deque[float] = deque(maxlen=20)

    def traced(self, cycles: Sequence[CycleRecord]) -> tuple[TracedCycle, ...] | None:
        found = []
        for record in newer_than(cycles, self._last.cycle if self._last else 0):
            if self._last is not None and self._last.toggles != record.toggles:
                self._recent_ms.clear()
                self._usual = None
            self._last = record
            self._recent_ms.append(record.wall_ms)
            usual_ms = median(self._recent_ms)
            if self._usual is not None and record.wall_ms > 1.8 * usual_ms:
                found.append(trace_of(record, usual_ms, self._usual.cycle, is_slow=True))
            elif self._usual is None or record.started_ns - self._usual.started_ns >= USUAL_INTERVAL_NS:
                self._usual = record
                found.append(trace_of(record, usual_ms))
        if found and self.kept is not None:
            self.kept = worth_keeping((*self.kept, *found))
        return self.kept
