"""Sums a run of any length into a bounded number of blocks of consecutive cycles. It does no I/O.

A block's weight is its share of the cycles plus its share of the time, and blocks are kept about equally heavy. By
cycles alone, a slow end would shrink to one block; by time alone, a fast beginning would.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

import numpy as np

from core.model.records import CycleRecord
from core.observe.program.slowdowns.gauges import Gauges
from core.observe.program.slowdowns.own_times import Floats, OwnTimes

BLOCKS_MAX: Final = 128


class Sum(IntEnum):
    """What a block adds up for each span, over the cycles in which that span ran. The root runs in every cycle."""

    CYCLES = 0
    ELAPSED_MS = 1
    """The time since the previous timed cycle began."""
    NUMBER = 2
    """The cycle's number."""
    CYCLE_MS = 3
    """The cycle's time without its wait for a processor."""
    QUEUE_MS = 4
    CPU_MS = 5
    GAUGED = 6
    """Number of cycles for which the next four figures are known."""
    MEMORY_BYTES = 7
    PROCESS_CPU_MS = 8
    PROCESS_QUEUE_MS = 9
    STOPPED = 10
    OWN_MS = 11
    """The span's own time, less its estimated part of `QUEUE_MS`. The root's own time is the untimed time."""
    OWN_WALL_MS = 12


class History:
    def __init__(self) -> None:
        self._sums: Floats = np.zeros((BLOCKS_MAX + 1, len(Sum), 1))
        self._last: CycleRecord | None = None
        self._own_times = OwnTimes()
        self._is_open = False
        self._cycles = 0
        self.elapsed_ms = 0.0
        self.tree_changed_at = 0
        """The last cycle in which a span was added or moved."""
        self.first_cycles: list[int] = []
        """The number of each block's first cycle."""

    @property
    def blocks(self) -> Floats:
        """float64[block, Sum, span], oldest block first."""
        return self._sums[: len(self.first_cycles)]

    def add(self, record: CycleRecord, gauges: Gauges | None) -> bool:
        """Add a cycle, and return whether it has completed a block."""
        if (missing := len(record.count) - self._sums.shape[2]) > 0:
            self._sums = np.pad(self._sums, ((0, 0), (0, 0), (0, missing)))
        if gauges is not None and self._cycles and not self._sums[0, Sum.GAUGED, 0]:
            # The first gauges cover the time in which the earlier cycles ran.
            gauged = _gauged(gauges, self.elapsed_ms / self._cycles)
            self.blocks[:, Sum.GAUGED : Sum.OWN_MS] = self.blocks[:, [Sum.CYCLES]] * gauged[:, None]
        if not self._is_open:
            self._begin_block(record.cycle)
        figures = self._figures(record, gauges)
        block = self.blocks[-1]
        block[:, : len(record.count)] += figures
        if self._last is not None and record.tree is not self._last.tree:
            self.tree_changed_at = record.cycle
        self._last = record
        self._cycles += 1
        self.elapsed_ms += figures.item(Sum.ELAPSED_MS, 0)
        weight = block.item(Sum.CYCLES, 0) / self._cycles + block.item(Sum.ELAPSED_MS, 0) / self.elapsed_ms
        self._is_open = weight < 1 / BLOCKS_MAX
        return not self._is_open

    def _figures(self, record: CycleRecord, gauges: Gauges | None) -> Floats:
        """Return float64[Sum, span] for one cycle."""
        last = self._last or record
        elapsed_ms = max((record.started_ns - last.started_ns) / 1e6, 1e-6)
        period_ms = elapsed_ms / max(record.cycle - last.cycle, 1)
        queue_ms = record.run_queue_ms or 0.0
        cycle_ms = record.wall_ms - queue_ms
        common = np.zeros(len(Sum))
        common[: Sum.GAUGED] = 1, elapsed_ms, record.cycle, cycle_ms, queue_ms, cycle_ms
        if gauges is not None:
            common[Sum.GAUGED : Sum.OWN_MS] = _gauged(gauges, period_ms)
            common[Sum.CPU_MS] = min(cycle_ms, gauges.own_running * period_ms)
        if record.cpu_ms is not None:  # A coroutine has only the upper bounds above.
            common[Sum.CPU_MS] = record.cpu_ms
        own_wall_ms, own_ms = self._own_times.take(record)
        figures: Floats = common[:, None] * (own_wall_ms > 0)
        figures[:, 0] = common
        figures[Sum.OWN_WALL_MS] = own_wall_ms
        figures[Sum.OWN_MS] = own_ms
        return figures

    def _begin_block(self, cycle: int) -> None:
        if len(self.first_cycles) == BLOCKS_MAX:
            weights = weights_of(self.blocks[:, :, 0])
            at = int(np.argmin(weights[:-1] + weights[1:]))
            self._sums[at] += self._sums[at + 1]
            self._sums[at + 1 : -1] = self._sums[at + 2 :]  # The spare last row stays zero.
            del self.first_cycles[at + 1]
        self.first_cycles.append(cycle)


def _gauged(gauges: Gauges, period_ms: float) -> Floats:
    """Return one cycle's figures from `Sum.GAUGED` to `Sum.STOPPED`."""
    return np.array(
        [1, gauges.memory_bytes, gauges.running * period_ms, gauges.queueing * period_ms, gauges.is_stopped]
    )


def weights_of(series: Floats) -> Floats:
    """Return the weight of each block of float64[block, Sum]. The weights add up to 1."""
    sizes = series[:, [Sum.CYCLES, Sum.ELAPSED_MS]]
    weights: Floats = (sizes / sizes.sum(axis=0)).mean(axis=1)
    return weights
