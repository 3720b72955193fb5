"""Keeps a monitor's advice steady from one refresh to the next."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from core.analysis.adviser.next_key import Suggestion, advise
from core.analysis.statistics import SpanTable
from core.model.records import CycleRecord, SwarmSnapshot

REVIEW_NS: Final = 2_000_000_000
"""The advice for one setting is reviewed at this interval of the cycles' own clock."""
CYCLES_MIN: Final = 10
TIME_MIN_MS: Final = 1_000.0
"""The first advice needs `CYCLES_MIN` cycles or this much time: the first cycles after a key are not typical."""


class AdviceTracker:
    def __init__(self) -> None:
        self._advice: tuple[Suggestion, ...] | None = None
        self._reviewed: CycleRecord | None = None
        """The newest cycle at the last review."""

    def update(
        self, cycles: Sequence[CycleRecord], table: SpanTable, snapshot: SwarmSnapshot
    ) -> tuple[Suggestion, ...] | None:
        """Return the advice to show, or None if too few cycles have run. The arguments are those of `advise`."""
        if not cycles:
            return None
        newest = cycles[-1]
        elapsed_ms = (newest.started_ns - cycles[0].started_ns) / 1e6 + newest.wall_ms
        if len(cycles) < CYCLES_MIN and elapsed_ms < TIME_MIN_MS:
            return None
        reviewed = self._reviewed
        if reviewed is None or _setting(reviewed) != _setting(newest):
            self._advice = None
        elif abs(newest.started_ns - reviewed.started_ns) < REVIEW_NS:
            return self._advice
        self._advice = advise(cycles, table, snapshot, previous=self._advice)
        self._reviewed = newest
        return self._advice


def _setting(record: CycleRecord) -> tuple[object, ...]:
    return record.toggles, record.condition, record.numpy_kernels > 0
