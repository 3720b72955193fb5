"""Detects drift: a change in a running swarm's cycle time under the same toggles, condition and leader.

The reference is the first 150 cycles after the warm-up. Each further window of 150 cycles is compared with it by the
ratio of medians, with a 99 % block bootstrap interval. Drift is reported when two consecutive windows differ
significantly in the same direction, by 10 % or more. Windows do not overlap, so one short slow spell counts only once.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

import numpy as np

from core.model.conditions import Condition
from core.model.records import CycleRecord
from core.model.spans import NAMES, ROOT
from core.model.toggles import Toggles
from core.observe.analysis.bootstrap import PairedRatio, median_ratio
from core.observe.analysis.results.change import WARM_UP_CYCLES
from core.observe.analysis.stages import own_time_name
from core.observe.analysis.statistics import newer_than

WINDOW_CYCLES = 150
SHIFT_MIN = 0.10
CONFIDENCE = 0.99
IN_A_ROW = 2


@dataclass(frozen=True, slots=True)
class Look:
    """One drift check, which compares the latest window of cycles with an earlier reference window.

    `shift` is the ratio of their median cycle times: 1.2 means 20 % slower.
    """

    cycle: int
    """Number of the window's last cycle."""
    shift: PairedRatio
    reference_ms: float
    """The median cycle time of the reference window."""
    drifting: bool
    moved: tuple[tuple[str, float], ...]
    """Up to three spans whose median exclusive time moved most in the shift's direction, with the ms per cycle."""
    toggles: Toggles
    leader: int
    condition: Condition = Condition.NONE

    @property
    def slower(self) -> bool:
        """Whether the swarm drifts towards slower cycles, the only direction worth an alert."""
        return self.drifting and self.shift.ratio > 1.0

    @property
    def text(self) -> str:
        """A one-line description for the user."""
        effect = self.shift
        percent = (effect.ratio - 1.0) * 100.0
        interval = f"{(effect.low - 1.0) * 100.0:+.0f} to {(effect.high - 1.0) * 100.0:+.0f} %"
        times = f"{self.reference_ms:.2f} → {self.reference_ms * effect.ratio:.2f} ms"
        spans = ", ".join(f"{own_time_name(name)} {ms:+.2f}" for name, ms in self.moved)
        return f"cycle time {percent:+.0f} % ({interval}, {times}){f': {spans} ms' if spans else ''}"


class DriftTracker:
    """Watches a swarm's cycles for drift. A change of toggles, condition or leader resets the reference."""

    def __init__(self, window_cycles: int = WINDOW_CYCLES, since_ns: int = 0) -> None:
        """Ignore cycles that began before `since_ns`, a Unix timestamp."""
        self._window_cycles = window_cycles
        self._since_ns = since_ns
        self._last_cycle = 0
        self._place: tuple[Toggles, int, Condition] | None = None
        self._seen = 0
        self._reference: list[CycleRecord] = []
        self._window: list[CycleRecord] = []
        self._sides: list[int] = []
        self.look: Look | None = None
        """The latest comparison; None until the reference and one window are complete."""

    def update(self, cycles: Sequence[CycleRecord]) -> Look | None:
        """Process the new records in `cycles` (oldest first) and return the latest comparison."""
        for record in newer_than(cycles, self._last_cycle):
            self._last_cycle = record.cycle
            self._take(record)
        return self.look

    def _take(self, record: CycleRecord) -> None:
        if record.started_ns < self._since_ns:
            return
        self._since_ns = 0  # later records are newer, even if the clock is set back
        if record.numpy_kernels:
            # Cycles with uncompiled kernels are not comparable, and the end of compilation is not drift.
            return
        place = (record.toggles, record.leader, record.condition)
        if place != self._place:
            self._place, self._seen = place, 0
            self._reference, self._window, self._sides = [], [], []
            self.look = None
        self._seen += 1
        if self._seen <= WARM_UP_CYCLES:
            return
        if len(self._reference) < self._window_cycles:
            self._reference.append(record)
            return
        self._window.append(record)
        if len(self._window) == self._window_cycles:
            self._judge()
            self._window = []

    def _judge(self) -> None:
        now, then = (np.array([r.wall_ms for r in records]) for records in (self._window, self._reference))
        shift = median_ratio(now, then, seed=self._last_cycle, confidence=CONFIDENCE)
        side = 0
        if shift.low > 1.0 and shift.ratio >= 1.0 + SHIFT_MIN:
            side = 1
        elif shift.high < 1.0 and shift.ratio <= 1.0 / (1.0 + SHIFT_MIN):
            side = -1
        self._sides = [*self._sides, side][-IN_A_ROW:]
        drifting = len(self._sides) == IN_A_ROW and side != 0 and len(set(self._sides)) == 1
        assert self._place is not None
        moved = self._moved(side) if side else ()
        self.look = Look(self._last_cycle, shift, float(np.median(then)), drifting, moved, *self._place)

    def _moved(self, side: int) -> tuple[tuple[str, float], ...]:
        now, then = (
            np.median(np.column_stack([[r.exclusive_ms for r in records], [r.untimed_ms for r in records]]), axis=0)
            for records in (self._window, self._reference)
        )
        moved = dict(zip((*NAMES, "untimed"), (now - then).tolist(), strict=True))
        moved.pop(ROOT)
        most = sorted(moved.items(), key=lambda item: -item[1] * side)[:3]
        return tuple(
            (name, ms) for name, ms in most if ms * side > 0.01 * float(np.median([r.wall_ms for r in self._reference]))
        )


class SlowdownTracker(DriftTracker):
    """A `DriftTracker` that detects only slowdowns, for alerts. It skips the bootstrap unless the median has risen."""

    def _judge(self) -> None:
        now, then = (median(record.wall_ms for record in records) for records in (self._window, self._reference))
        if now >= then * (1.0 + SHIFT_MIN):
            super()._judge()
        else:
            self._sides, self.look = [0], None
