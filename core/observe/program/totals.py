"""The figures of a whole run, in bounded memory, for `tradetui profile --json`.

A stage that is found during the run was not timed before, so earlier cycles would understate its share. The totals
therefore begin after the last change of the stages, unless that would discard more than half of the measured time,
or every call of a large stage, such as an indicator that is computed once.
"""

from __future__ import annotations

import random
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.loop import SPANS_MAX, SpanTree
from core.model.records import CycleRecord
from core.observe.analysis.prediction.gains import program_gains, savings_ms
from core.observe.analysis.statistics import percentiles

SAMPLED_CYCLES_MAX: Final = 20_000
"""Number of cycles above which percentiles come from a uniform sample of this size. Counts and totals stay exact."""
PERIODS_MAX: Final = 500
NEGLIGIBLE_SHARE: Final = 0.005
"""Cycles from before the stages changed are kept if they took less than this share of the time."""
LARGE_SHARE: Final = 0.025
"""A stage counts as large from this share of the cycle time."""

_COUNT, _INCLUSIVE, _EXCLUSIVE, _BACKGROUND = range(4)


@dataclass(slots=True)
class _Period:
    """Consecutive cycles in which the same stages were timed."""

    first_cycle: int
    sums: NDArray[np.float64] = field(default_factory=lambda: np.zeros((4, SPANS_MAX)))
    saved_ms: NDArray[np.float64] = field(default_factory=lambda: np.zeros((SPANS_MAX, 4)))
    untimed_ms: float = 0.0


@dataclass(frozen=True, slots=True)
class Summary:
    """The statistics of a whole run. `spans` maps each span's name to the fields that `run --json` prints for it."""

    first_cycle: int
    untimed_ms: float
    spans: dict[str, dict[str, Any]]
    late_cycle: int = 0
    """The cycle in which the set of timed stages last changed, if the totals include earlier cycles too; else 0."""
    early_ms: float = 0.0
    """The time of the cycles before `first_cycle`, which the totals leave out."""
    has_bursts: bool = False
    dropped_cycles: int = 0

    @property
    def notes(self) -> list[str]:
        """Sentences that say which cycles the figures leave out or cover only in part, and why."""
        notes = [self.late_note] if self.late_note else []
        if self.early_ms:
            notes.append(
                f"the figures leave out the cycles before cycle {self.first_cycle:,} ({self.early_ms:,.1f} ms), "
                "because a large stage was not timed yet; name the stages with --span to time them from the start"
            )
        if self.has_bursts:
            notes.append(
                "the figures cover only bursts of cycles, because timing every cycle would slow this fast loop"
            )
        if self.dropped_cycles:
            notes.append(f"the figures leave out {self.dropped_cycles:,} cycles, because the collector did not keep up")
        return notes

    @property
    def late_note(self) -> str:
        """Return a warning if some stages' figures are too low, or an empty string."""
        if not self.late_cycle:
            return ""
        return f"the stages last changed in cycle {self.late_cycle:,}, so some were timed for only a part of the run"


class Totals:
    def __init__(self) -> None:
        self._periods = [_Period(1)]
        self._sample: list[tuple[int, NDArray[np.float64]]] = []
        self._seen = 0
        self._random = random.Random(0)

    def split(self, cycle: int) -> None:
        """Start a separate period of totals at `cycle`. Call this before that cycle is added."""
        if cycle > self._periods[-1].first_cycle and len(self._periods) < PERIODS_MAX:
            self._periods.append(_Period(cycle))

    def add(self, record: CycleRecord) -> None:
        period = next(each for each in reversed(self._periods) if each.first_cycle <= record.cycle)
        period.sums[:, : len(record.count)] += (
            record.count,
            record.inclusive_ms,
            record.exclusive_ms,
            record.background_ms,
        )
        period.saved_ms[: len(record.count)] += savings_ms(record)
        period.untimed_ms += record.untimed_ms
        self._seen += 1
        if len(self._sample) < SAMPLED_CYCLES_MAX:
            self._sample.append((record.cycle, record.inclusive_ms))
        elif (at := self._random.randrange(self._seen)) < SAMPLED_CYCLES_MAX:
            self._sample[at] = record.cycle, record.inclusive_ms

    def add_background(self, background_ms: NDArray[np.float64]) -> None:
        """Add the time that each span ran outside cycles, if no cycle record has included that time yet."""
        self._periods[-1].sums[_BACKGROUND, : len(background_ms)] += background_ms

    def _latest_start(self, tree: SpanTree, removed: Collection[str]) -> int:
        """Return the index of the last period from which every large stage that is still timed has a call."""
        times_ms = np.array([period.sums[_INCLUSIVE] for period in self._periods])
        large = np.flatnonzero(times_ms.sum(axis=0) > LARGE_SHARE * times_ms[:, 0].sum()).tolist()
        return min((int(np.flatnonzero(times_ms[:, k])[-1]) for k in large if tree.names[k] not in removed), default=0)

    def summary(self, tree: SpanTree, changes: Collection[int], removed: Collection[str] = ()) -> Summary:
        """Return the statistics of every span, in display order.

        `changes` are the cycles at which new stages began, and `removed` are the stages that are no longer timed.
        """
        wall_ms = np.array([period.sums[_INCLUSIVE, 0] for period in self._periods])
        before_ms = wall_ms.cumsum() - wall_ms
        starts = [k for k, period in enumerate(self._periods) if period.first_cycle in changes]
        latest = self._latest_start(tree, removed)
        at = max((k for k in starts if k <= latest and before_ms[k] <= wall_ms.sum() / 2), default=0)
        late_cycle = self._periods[starts[-1]].first_cycle if starts and starts[-1] > at else 0
        kept = self._periods[at if before_ms[at] > NEGLIGIBLE_SHARE * wall_ms.sum() else 0 :]
        sums = np.sum([period.sums for period in kept], axis=0)
        sample = [times for cycle, times in self._sample if cycle >= kept[0].first_cycle]
        table = np.zeros((len(sample), len(tree)))
        for row, times in zip(table, sample, strict=True):
            row[: len(times)] = times
        p50, p95, p99 = percentiles(table).tolist()
        saved_ms = np.sum([period.saved_ms for period in kept], axis=0)
        gains = program_gains(tree, saved_ms, wall_ms=float(sums[_INCLUSIVE, 0]), inclusive_ms=table)
        spans = {
            tree.names[k]: {
                "count": int(sums[_COUNT, k]),
                "total_ms": float(sums[_INCLUSIVE, k]),
                "p50_ms": p50[k],
                "p95_ms": p95[k],
                "p99_ms": p99[k],
                "inclusive_ms": float(sums[_INCLUSIVE, k]),
                "exclusive_ms": float(sums[_EXCLUSIVE, k]),
                "background_ms": float(sums[_BACKGROUND, k]),
                **gains[tree.names[k]].as_json(),
            }
            for k in tree.order
        }
        untimed_ms = sum(period.untimed_ms for period in kept)
        early_ms = float(wall_ms[: -len(kept)].sum())
        return Summary(kept[0].first_cycle, untimed_ms, spans, late_cycle=late_cycle, early_ms=early_ms)
