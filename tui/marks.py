"""Finds the moments that the throughput chart marks: toggle changes, faults and changes of the leader."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from core.analysis.before_after import key_between
from core.model.records import CycleRecord, SwarmSnapshot

MARKS_KEPT: Final = 64


class Mark(NamedTuple):
    second: int
    """Unix time."""
    label: str
    is_fault: bool


class MarkTracker:
    def __init__(self) -> None:
        self._marks: tuple[Mark, ...] = ()
        self._last: CycleRecord | None = None
        self._faults: set[str] = set()
        self._reachable: set[int] = set()

    def update(
        self, snapshot: SwarmSnapshot, fresh: Sequence[CycleRecord], faults: Sequence[str], is_experiment: bool
    ) -> tuple[Mark, ...]:
        """Return the marks, oldest first. An experiment changes the toggles too often to mark each change."""
        reachable = {node.node for node in snapshot.nodes if node.reachable}
        for node in snapshot.nodes:
            if node.node in self._reachable - reachable:
                self._add(snapshot.taken_ns, f"node {node.node} down", is_fault=True)
        if set(faults) - self._faults:
            self._add(snapshot.taken_ns, "fault", is_fault=True)
        self._faults, self._reachable = set(faults), reachable
        for record in fresh:
            last, self._last = self._last or record, record
            if record.toggles != last.toggles and not is_experiment:
                self._add(record.started_ns, key_between(last.toggles, record.toggles), is_fault=False)
            if record.leader != last.leader and record.toggles.consensus is last.toggles.consensus:
                self._add(record.started_ns, "new leader", is_fault=True)
        return self._marks

    def _add(self, time_ns: int, label: str, *, is_fault: bool) -> None:
        self._marks = tuple(sorted((*self._marks[1 - MARKS_KEPT :], Mark(time_ns // 1_000_000_000, label, is_fault))))
