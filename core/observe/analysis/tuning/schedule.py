"""Shares a tuning's time among its experiments, by what is known of the swarm's pace."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from math import ceil
from statistics import fmean
from typing import Final

from core.model.records import CycleRecord
from core.model.toggles import Toggles
from core.observe.analysis.interleaved import REPLICATES_MAX, WARM_UP_CYCLES, Plan
from core.observe.analysis.rhythm import BLOCK_CYCLES_MAX, trading_period
from core.observe.analysis.tuning.search import Purpose, Trial

LIMIT_S: Final = 150.0
"""The planned duration of a tuning."""
OVERTIME_S: Final = 15.0
"""A tuning is cut off this long after its planned end. The rest of three minutes is for starting and stopping."""
PACED_STEPS: Final = 600
"""If the market sets the rate, a tuning may last for this many steps, because no setting shortens them."""
STEP_MAX_S: Final = 5.0
"""With slower steps, a tuning would take an hour or more."""
TRIAL_S: Final = 11.0
TOTAL_S: Final = 25.0
"""The usual durations of a trial and of the final measurement."""
TRIAL_BLOCK_S: Final = 0.15
TOTAL_BLOCK_S: Final = 0.4
ANSWER_BLOCK_SHARE: Final = 0.15
"""A slow first setting allows few replicates, so an answer's blocks then last this share of its cycle."""
LONG_CYCLE_S: Final = 0.2
"""A switch costs so little of a cycle of this length that no warm-up is needed."""
REPLICATES_MIN: Final = 3
"""The fewest replicates that give an interval."""
BLOCKS_PER_REPLICATE: Final = 3
"""The time that one setting takes of a replicate: two blocks, and the cycles that its switches waste."""
CYCLES_KEPT: Final = 60
RHYTHM_CYCLES: Final = 4 * BLOCK_CYCLES_MAX


class Schedule:
    """Follows the cycles of a tuning, and keeps its time by their timestamps."""

    def __init__(self, first: Toggles, step_s: float) -> None:
        """`step_s` is the time between the market's steps, or 0 if cycles follow each other at once."""
        self._first = first
        self._step_s = step_s
        self._latest: deque[CycleRecord] = deque(maxlen=RHYTHM_CYCLES)
        self._by_setting: dict[Toggles, deque[CycleRecord]] = {}
        self._period = 1
        self.started_ns = 0
        self.now_ns = 0
        """The end of the latest cycle."""

    def observe(self, record: CycleRecord) -> None:
        self.started_ns = self.started_ns or record.started_ns
        self.now_ns = record.started_ns + round(record.wall_ms * 1e6)
        self._latest.append(record)
        self._by_setting.setdefault(record.toggles, deque(maxlen=CYCLES_KEPT)).append(record)

    def cycles_under(self, toggles: Toggles) -> Sequence[CycleRecord]:
        return list(self._by_setting.get(toggles, ()))

    def since_s(self, start_ns: int) -> float:
        return (self.now_ns - start_ns) / 1e9

    @property
    def left_s(self) -> float:
        limit_s = max(LIMIT_S, PACED_STEPS * self._step_s)
        return limit_s - self.since_s(self.started_ns)

    @property
    def is_over(self) -> bool:
        """Whether another cycle like the latest one would exceed the overtime."""
        return self.left_s + OVERTIME_S < self._latest[-1].wall_ms / 1e3

    def spare_s(self, trial: Trial) -> float:
        """Return how long `trial` may take, so that the trials after it and the final measurement have their time."""
        if trial.purpose is Purpose.TOTAL:
            return self.left_s
        _, after_s = self._cycles_s(trial)
        total_s = self._least_s(self._cycle_s(self._first), after_s, after_s)
        trial_s = max(TRIAL_S, self._least_s(after_s, after_s))
        return self.left_s - max(TOTAL_S, total_s) - trial.trials_reserved * trial_s

    def has_time_for(self, trial: Trial) -> bool:
        return self.spare_s(trial) >= max(TRIAL_S / 2.0, self._least_s(*self._cycles_s(trial)))

    def plan(self, trial: Trial) -> Plan:
        """Return the plan for `trial`, whose blocks hold equally many trades. The tuner decides when it ends."""
        self._period = min(trading_period(self._latest) or 1, BLOCK_CYCLES_MAX)
        block_s = TRIAL_BLOCK_S
        if trial.purpose is Purpose.TOTAL:
            block_s = max(TOTAL_BLOCK_S, ANSWER_BLOCK_SHARE * self._cycle_s(self._first))
        block_cycles = self._period
        warm_up_cycles = 1 if min(self._cycles_s(trial)) >= LONG_CYCLE_S else WARM_UP_CYCLES
        if self._step_s >= LONG_CYCLE_S:  # The switch happens in the pause between two cycles.
            block_cycles *= ceil(block_s / self._step_s / self._period)
            block_s = 0.0
            warm_up_cycles = 0
        return Plan(
            block_cycles=block_cycles,
            warm_up_cycles=warm_up_cycles,
            block_s=block_s,
            long_cycle_s=LONG_CYCLE_S,
            replicates_min=REPLICATES_MAX,
            by_means=True,
        )

    def _cycle_s(self, toggles: Toggles) -> float:
        """Return the time from one cycle to the next under `toggles`; 0 if that setting has not run."""
        cycles = self._by_setting.get(toggles)
        return max(self._step_s, fmean(each.wall_ms for each in cycles) / 1e3) if cycles else 0.0

    def _cycles_s(self, trial: Trial) -> tuple[float, float]:
        """Return `_cycle_s` for both settings of `trial`. The time of a setting that has not run is predicted."""
        before_s = self._cycle_s(trial.before)
        after_s = self._cycle_s(trial.after)
        return (
            before_s or after_s * trial.predicted_gain,
            after_s or max(self._step_s, before_s / trial.predicted_gain),
        )

    def _least_s(self, *cycles_s: float) -> float:
        """Return the least duration of an experiment on settings with these cycle times."""
        blocks_s = sum(max(TRIAL_BLOCK_S, self._period * each) for each in cycles_s)
        return REPLICATES_MIN * BLOCKS_PER_REPLICATE * blocks_s
