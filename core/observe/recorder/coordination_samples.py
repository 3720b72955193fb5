"""Samples cycle traces for the recording, so that a report can split coordination (`core.timing.coordination`)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final

from core.model.conditions import Condition
from core.model.records import CoordinationSample, SwarmSnapshot
from core.model.toggles import Toggles
from core.timing.coordination import PARTS, split_coordination
from core.timing.cycle_trace import SwarmTrace

INTERVAL_S: Final = 5.0
CYCLES_BACK: Final = 3
"""Number of cycles before the latest snapshot that a sample covers."""
CYCLES_PER_SAMPLE: Final = 8
SETTINGS_KEPT: Final = 16


class CoordinationSampler:
    """Splits the coordination time of sampled cycles into transport, work and waiting, by toggles and condition."""

    def __init__(self, recent_trace: Callable[[int], Awaitable[SwarmTrace]]) -> None:
        """`recent_trace(ns)` fetches what the nodes did in the last `ns` nanoseconds."""
        self._recent_trace = recent_trace
        self._totals: dict[tuple[Toggles, Condition], CoordinationSample] = {}
        self._waiting: dict[int, list[float]] = {}
        """The parts of each traced cycle, in ms, kept until the cycle's record arrives with its toggles."""
        self._last_cycle = 0
        self._due_s = 0.0
        self._task: asyncio.Task[None] | None = None

    def annotate(self, snapshot: SwarmSnapshot) -> SwarmSnapshot:
        """Return `snapshot` with the totals so far, and start the next sample in the background if it is due."""
        for record in snapshot.cycles if self._waiting else ():
            if (parts_ms := self._waiting.pop(record.cycle, None)) is not None and not record.numpy_kernels:
                self._add(record.toggles, record.condition, parts_ms)
        recent = snapshot.cycles[-CYCLES_BACK:]
        is_due = time.monotonic() >= self._due_s
        if recent and recent[-1].cycle > self._last_cycle and is_due and (self._task is None or self._task.done()):
            self._due_s = time.monotonic() + INTERVAL_S
            self._task = asyncio.create_task(self._sample(time.time_ns() - recent[0].started_ns, recent[-1].cycle))
        return replace(snapshot, coordination=tuple(self._totals.values()))

    async def _sample(self, window_ns: int, known_cycle: int) -> None:
        trace = await self._recent_trace(window_ns)
        self._waiting = {
            cycle.cycle: [sum(end - start for start, end in parts[name]) / 1e6 for name in PARTS]
            for cycle in trace.cycles[-CYCLES_PER_SAMPLE:]
            if cycle.cycle > self._last_cycle and (parts := split_coordination(trace, cycle))
        }
        self._last_cycle = max([known_cycle, *self._waiting])

    def _add(self, toggles: Toggles, condition: Condition, parts_ms: list[float]) -> None:
        known = self._totals.pop((toggles, condition), CoordinationSample(toggles, 0, (0.0,) * len(PARTS)))
        totals_ms = tuple(total + part for total, part in zip(known.totals_ms, parts_ms, strict=True))
        self._totals[toggles, condition] = CoordinationSample(toggles, known.cycles + 1, totals_ms, condition)
        if len(self._totals) > SETTINGS_KEPT:
            del self._totals[next(iter(self._totals))]
