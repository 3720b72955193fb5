"""Gives each cycle in which work overlaps the time that it would save if one stage were faster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from math import isfinite
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.loop import UNTIMED
from core.model.records import CycleRecord
from core.observe.analysis.prediction.flow import Flow, replay
from core.observe.analysis.prediction.gains import FACTORS, undecided_savings_ms
from core.observe.program import messages
from core.observe.program.replay.events import cycle_events
from core.observe.program.replay.reading import Reading, UndecidedError, read_flow
from core.timing.probe.agent.lanes import LINKS_MAX, Link
from core.timing.probe.agent.spans import LANE_UNIT

STEPS_PER_S: Final = 10_000
"""The budget for replays, in steps per second of the program's time. A step takes a few microseconds."""
STEPS_MAX: Final = 200_000
"""The most that the budget can save up, and so the largest replay."""
SHAPES_MAX: Final = 256
SHARE_MIN: Final = 0.002
"""A stage with less of the cycle's time is taken to save nothing."""
MISMATCH_MAX: Final = 0.15
"""A flow whose unchanged replay misses the cycle's time by a larger share has misread the cycle."""


def has_overlap(cycle: messages.Cycle) -> bool:
    """Return whether the cycle may be more than a sequence: it has several lanes, or has waited for one."""
    has_lanes = (cycle.call_lanes // LANE_UNIT != cycle.lane // LANE_UNIT).any()
    return cycle.wall_ns > 0 and bool(has_lanes or (cycle.links[:, 0] != Link.CALLED).any())


class Savings:
    """Replays as many cycles as a budget allows. Any other cycle gets the result of the latest with the same stages."""

    def __init__(self) -> None:
        self._budget = float(STEPS_MAX)
        self._latest_ns = 0
        self._shares: dict[bytes, NDArray[np.float64]] = {}
        """The latest savings as shares of their cycle's time, by the set of stages that ran."""

    def of(self, cycle: messages.Cycle, record: CycleRecord, names: Mapping[int, str]) -> NDArray[np.float64]:
        """Return `CycleRecord.savings_ms` for `record`. `names` has the name of each span by its id."""
        elapsed_s = max(0, record.started_ns - self._latest_ns) / 1e9
        self._latest_ns = max(self._latest_ns, record.started_ns)
        self._budget = min(STEPS_MAX, self._budget + STEPS_PER_S * elapsed_s)
        shape = (record.count > 0).tobytes()
        is_new = shape not in self._shares
        if self._budget > (-STEPS_MAX if is_new else 0.0):
            if len(self._shares) >= SHAPES_MAX:
                self._shares.clear()
            savings_ms = undecided_savings_ms(record)
            with suppress(UndecidedError):
                savings_ms = self._replayed(cycle, record, names)
            self._shares[shape] = savings_ms / record.wall_ms
        elif is_new:
            return undecided_savings_ms(record)
        return self._shares[shape] * record.wall_ms

    def _replayed(self, cycle: messages.Cycle, record: CycleRecord, names: Mapping[int, str]) -> NDArray[np.float64]:
        if len(cycle.folded) or len(cycle.links) >= LINKS_MAX or Link.UNSEEN in cycle.links[:, 0]:
            raise UndecidedError("the cycle has too many calls")
        self._budget -= 10 * (len(cycle.intervals) + len(cycle.links))
        events = cycle_events(cycle, names)
        waits_max = STEPS_MAX // (len(FACTORS) + 1)  # With more, not even one stage could be replayed.
        hopeful = read_flow(events, Reading.HOPEFUL, waits_max)
        cautious = read_flow(events, Reading.CAUTIOUS, waits_max)
        most_ms = self._savings_ms(hopeful, record)
        least_ms = most_ms if cautious == hopeful else self._savings_ms(cautious, record)
        return np.hstack((most_ms, least_ms))

    def _savings_ms(self, flow: Flow, record: CycleRecord) -> NDArray[np.float64]:
        """Return float64 (spans, FACTORS): the time saved if a span's work is multiplied by a factor."""
        rows = {**record.tree.index, UNTIMED: 0}
        work_ms: Counter[str] = Counter()
        for step in flow.steps:
            work_ms.update(step.work_ms)
        spans = [span for span in work_ms if span in rows and work_ms[span] > SHARE_MIN * record.wall_ms]
        steps = (len(spans) * len(FACTORS) + 1) * sum(max(1, len(step.after)) for step in flow.steps)
        if steps > STEPS_MAX:
            raise UndecidedError("the cycle has too many calls")
        self._budget -= steps
        cycle_ms = replay(flow, {})[-1]
        if abs(cycle_ms - record.wall_ms) > MISMATCH_MAX * record.wall_ms:
            raise UndecidedError("the replay does not reproduce the cycle")
        savings_ms = np.zeros((len(record.count), len(FACTORS)))
        for span in spans:
            times_ms = [replay(flow, {span: factor})[-1] for factor in FACTORS]
            if not all(map(isfinite, times_ms)):
                raise UndecidedError("the lanes would deadlock")
            savings_ms[rows[span]] = [record.wall_ms * (1.0 - time_ms / cycle_ms) for time_ms in times_ms]
        return savings_ms
