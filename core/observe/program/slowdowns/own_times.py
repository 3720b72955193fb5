"""Derives from a cycle's record the own times in which growth is looked for. It does no I/O."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.loop import SPANS_MAX
from core.model.records import CycleRecord

Floats = NDArray[np.float64]

RECENT_CYCLES: Final = 12
IDLE_MS_MAX: Final = 0.1
IDLE_SHARE_MAX: Final = 0.05
"""A stage was idle in a cycle if it took less than `IDLE_MS_MAX`, and less than this share of its mean time."""


class OwnTimes:
    def __init__(self) -> None:
        self._recent_ms = np.full((RECENT_CYCLES, SPANS_MAX), np.inf)
        self._total_ms = np.zeros(SPANS_MAX)
        self._cycles = 0

    def take(self, record: CycleRecord) -> tuple[Floats, Floats]:
        """Return each span's own time with and without its estimated wait for a processor.

        The root's own time is the untimed time. An idle stage, such as one that has found no new candle, gets zeros.
        """
        wall_ms = _wall_ms(record)
        size = len(wall_ms)
        self._cycles += 1
        self._total_ms[:size] += wall_ms
        self._recent_ms[self._cycles % RECENT_CYCLES, :size] = wall_ms
        net_ms = self._without_queue(wall_ms, record)
        is_active = wall_ms >= np.minimum(IDLE_SHARE_MAX / self._cycles * self._total_ms[:size], IDLE_MS_MAX)
        return wall_ms * is_active, net_ms * is_active

    def _without_queue(self, wall_ms: Floats, record: CycleRecord) -> Floats:
        """Deduct the cycle's wait for a processor, first from the time by which stages exceeded their recent best."""
        queue_ms = record.run_queue_ms
        if not queue_ms:
            return wall_ms
        excess_ms = wall_ms - self._recent_ms[:, : len(wall_ms)].min(axis=0)
        # Stages that share an instant also share its wait, so the totals count only the exclusive part of each.
        exclusive = record.exclusive_ms / np.maximum(wall_ms, 1e-9)
        exclusive[0] = 1.0
        total_excess_ms = float(excess_ms @ exclusive)
        net_ms: Floats = wall_ms - excess_ms * (queue_ms / max(total_excess_ms, queue_ms))
        if (left_ms := queue_ms - total_excess_ms) > 0:
            net_ms *= 1 - left_ms / max(float(net_ms @ exclusive), left_ms)
        return net_ms


def _wall_ms(record: CycleRecord) -> Floats:
    """Return each span's time outside its children in the tree.

    The exclusive time would hide a stage that runs beside another, or that passes its work to a shared helper.
    """
    tree = record.tree
    parents = np.array([tree.index[span.parent] for span in tree.spans[1:]], np.int64)
    nested_ms = np.bincount(parents, record.inclusive_ms[1:], len(tree))
    own_ms: Floats = np.maximum(record.exclusive_ms, record.inclusive_ms - nested_ms)
    own_ms[0] = record.untimed_ms
    return own_ms
