"""Compares a mean time before and after a change, with a 95 % interval that allows for a machine's slow spells.

A machine's noise comes in spells, so more cycles do not average it away: a whole side may lie within one spell. The
interval's half-width, on the log scale, therefore has four parts. The first three are independent, and add as squares.

1. Scatter: the sampling error of the two means. Only this part shrinks as cycles arrive.
2. Seen spells: how much consecutive windows of one side differ beyond their scatter.
3. Unseen spells: an allowance for a spell that began at about the time of the change.
4. Load: how much slower the side that waited less for a CPU could have been under the other side's load. A busy
   host slows a virtual machine without such waits, so a change common to the analysis stages counts as load too.
   Load only slows a side down, so it widens only the end of the interval that it could have moved.

The last two apply only to the share of the time that depends on the machine, so cycles that mostly wait for a distant
peer get a narrow interval. The constants are empirical; docs/internals/testing.md has the coverage on recorded cycles.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import exp, hypot, inf, log, sqrt
from statistics import fmean, median
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.model.records import CycleRecord
from core.observe.analysis.bootstrap import CONFIDENCE, PairedRatio
from core.observe.analysis.confidence_sequence import standard_errors
from core.observe.analysis.promptness import fill_times_ms
from core.observe.analysis.stages import STAGES, Group, Stage, stage_times_ms

VALUES_MIN: Final = 3
"""Fewest values on each side for an interval."""
WINDOWS_MAX: Final = 8
WINDOW_VALUES_MIN: Final = 5
UNSEEN_SPELL: Final = 0.15
"""Allowance for a spell that does not show in the wait for a CPU, such as a slower disk or a busy host."""
UNSEEN_SPELL_AND_LOAD: Final = 0.5
"""Replaces `UNSEEN_SPELL` and the load's part if the wait for a CPU was not measured."""
OWN_LOAD: Final = 0.12
"""A toggle changes the load by about this much itself, because the swarm's processes compete for the cores."""
SPEED_NOISE: Final = 0.05
"""`_speed_change` reaches about this much on a steady machine."""
LOAD_FACTOR: Final = 1.6
"""Load slows a cycle more than the leader's own wait for a CPU shows, because its peers wait too."""
SLOWDOWN_MAX: Final = 5.0
"""The largest factor that spells and load explain together. Without a limit, they could hide even a tenfold gain."""
BUSY_FACTOR: Final = 2.0
"""The time that depends on the machine, as a multiple of the leader's busy time: it also waits for others' work."""
MACHINE_SHARE_MIN: Final = 0.1
"""Even a pure wait varies with the machine's timers."""
REACH_MAX: Final = log(100.0)
"""An interval with a larger half-width says nothing, and is not given."""


@dataclass(frozen=True, slots=True)
class Timing:
    """A mean time before and after a change."""

    before_ms: float
    after_ms: float
    interval: PairedRatio | None
    """Before / after; None if the cycles are too few for their scatter, or if a mean is 0."""
    load_factor: float = 1.0
    """The factor of the change that the machine's load could account for."""

    @property
    def is_sure(self) -> bool:
        """Whether the interval excludes "no change"."""
        return self.interval is not None and self.interval.excludes_one

    @property
    def is_faster(self) -> bool:
        return self.is_sure and self.after_ms < self.before_ms

    def turned(self) -> Timing:
        """Return the timing of the opposite change."""
        return Timing(self.after_ms, self.before_ms, self.interval and self.interval.inverse(), self.load_factor)


class _Slowdowns(NamedTuple):
    """The factors by which load may have slowed each side, relative to the other."""

    before: float
    after: float


@dataclass(frozen=True, slots=True)
class SideTimes:
    """The times of one side. Both arrays are float64 (values,), in time order."""

    totals_ms: NDArray[np.float64]
    counts: NDArray[np.float64]
    """Number of cycles or orders that each total covers."""
    cycles: Sequence[CycleRecord] = ()
    """The records that show the machine's load; empty if there are none."""

    @classmethod
    def of(cls, times_ms: Sequence[float], cycles: Sequence[CycleRecord] = ()) -> SideTimes:
        """Build a sample from one time per cycle."""
        return cls(np.array(times_ms, np.float64), np.ones(len(times_ms)), cycles)

    @property
    def mean_ms(self) -> float:
        return float(self.totals_ms.sum() / self.counts.sum())

    def deviations(self) -> NDArray[np.float64]:
        """Return how far each total is from what the mean predicts, as a fraction of the mean total."""
        return (self.totals_ms - self.mean_ms * self.counts) / float(self.totals_ms.mean())


def stage_timing(stage: Stage, before: Sequence[CycleRecord], after: Sequence[CycleRecord]) -> Timing:
    """Compare the mean time per cycle of `stage`. Each side has at least one cycle, oldest first."""
    first = SideTimes.of(stage_times_ms(stage, before), before)
    second = SideTimes.of(stage_times_ms(stage, after), after)
    first_periods = _trading_periods(first)
    second_periods = _trading_periods(second)
    if first_periods is None or second_periods is None:
        return compare(first, second)
    return compare(first_periods, second_periods)


def fill_timing(before: Sequence[CycleRecord], after: Sequence[CycleRecord]) -> Timing | None:
    """Compare the mean time to the fill per order. Return None unless both sides have a timed order."""
    first = _fill_sample(before)
    second = _fill_sample(after)
    if not first.counts.size or not second.counts.size:
        return None
    return compare(first, second)


def compare(before: SideTimes, after: SideTimes, confidence: float = CONFIDENCE) -> Timing:
    """Compare the means of two samples. `confidence` applies to the scatter."""
    if min(before.mean_ms, after.mean_ms) <= 0.0:
        return Timing(before.mean_ms, after.mean_ms, None)
    ratio = before.mean_ms / after.mean_ms
    slowdowns = _slowdowns(before, after)
    scatter, reach = _reach(before, after, confidence)
    interval = None
    if scatter < REACH_MAX:
        below, above = (min(exp(reach) * each, exp(scatter) * SLOWDOWN_MAX) for each in slowdowns)
        interval = PairedRatio(ratio, ratio / below, ratio * above)
    return Timing(before.mean_ms, after.mean_ms, interval, max(slowdowns))


def _fill_sample(cycles: Sequence[CycleRecord]) -> SideTimes:
    """Return one value for each cycle with orders, because the orders of a cycle share most of their delay."""
    orders = [times_ms for times_ms in map(fill_times_ms, cycles) if times_ms]
    totals_ms = np.array([sum(times_ms) for times_ms in orders], np.float64)
    counts = np.array([len(times_ms) for times_ms in orders], np.float64)
    return SideTimes(totals_ms, counts, cycles)


def _trading_periods(sample: SideTimes) -> SideTimes | None:
    """Join each cycle that trades with the idle cycles after it, so that a regular rhythm does not count as scatter.

    Idle cycles at the start join the last period. Return None if there are too few periods, or one has most cycles.
    """
    trading = np.flatnonzero([record.orders_sent for record in sample.cycles])
    if len(trading) < VALUES_MIN:
        return None
    starts = trading - trading[0]
    counts = np.add.reduceat(sample.counts, starts)
    if 2 * counts.max() > counts.sum():
        return None
    totals_ms = np.add.reduceat(np.roll(sample.totals_ms, -trading[0]), starts)
    return SideTimes(totals_ms, counts, sample.cycles)


def _reach(before: SideTimes, after: SideTimes, confidence: float) -> tuple[float, float]:
    """Return the half-width on the log scale for scatter alone, and with spells; infinite for too few values."""
    first = before.deviations()
    second = after.deviations()
    if min(len(first), len(second)) < VALUES_MIN:
        return inf, inf
    scatter = _scatter(first, second, confidence)
    spells = sqrt(_spell_variance(first) + _spell_variance(second))
    share = max(_machine_share(before), _machine_share(after))
    is_load_known = _load(before.cycles) is not None and _load(after.cycles) is not None
    return scatter, hypot(scatter, spells, share * (UNSEEN_SPELL if is_load_known else UNSEEN_SPELL_AND_LOAD))


def _slowdowns(before: SideTimes, after: SideTimes) -> _Slowdowns:
    load_before = _load(before.cycles)
    load_after = _load(after.cycles)
    if load_before is None or load_after is None:
        return _Slowdowns(1.0, 1.0)
    waits = log(load_before / load_after)
    speed = _speed_change(before.cycles, after.cycles)
    share = _machine_share(before if load_before < load_after else after)

    def slowdown(more_waits: float, less_speed: float) -> float:
        load = max(0.0, more_waits - OWN_LOAD) + max(0.0, less_speed - SPEED_NOISE)
        return 1.0 + share * (exp(LOAD_FACTOR * load) - 1.0)

    return _Slowdowns(slowdown(waits, speed), slowdown(-waits, -speed))


def _scatter(first: NDArray[np.float64], second: NDArray[np.float64], confidence: float) -> float:
    """Return the half-width for independent deviations. It stays valid if it is checked after every cycle."""
    sides = (first, second)
    freedom = len(first) + len(second) - 2
    pooled = float(first @ first + second @ second) / freedom
    # If one value in n holds nearly all the time, the variance is about n. A short side may have missed such values.
    if min(map(len, sides)) < 2 * pooled:
        return inf
    errors = standard_errors(len(first) * len(second) / (freedom + 2), freedom, confidence)
    if errors == inf:
        return inf
    return errors * sqrt(sum(max(pooled, float(side.var(ddof=1))) / len(side) for side in sides))


def _spell_variance(deviations: NDArray[np.float64]) -> float:
    """Return the variance between consecutive windows that the scatter within them does not explain."""
    count = min(WINDOWS_MAX, len(deviations) // WINDOW_VALUES_MIN)
    if count < 2:
        return 0.0
    size = len(deviations) // count
    windows = deviations[-count * size :].reshape(count, size)
    between = windows.mean(axis=1).var(ddof=1)
    within = windows.var(axis=1, ddof=1).mean()
    return max(0.0, float(between - within / size))


def _machine_share(sample: SideTimes) -> float:
    """Estimate the share of the sample's time that depends on the machine's speed; 1 without CPU times."""
    busy_ms = [each.cpu_ms + (each.run_queue_ms or 0.0) for each in sample.cycles if each.cpu_ms is not None]
    if not busy_ms:
        return 1.0
    machine_ms = BUSY_FACTOR * fmean(busy_ms)
    # A stage may contain all of the cycle's work, and a fill may wait for the work of several cycles.
    time_ms = min(sample.mean_ms, fmean([each.wall_ms for each in sample.cycles]))
    if machine_ms >= time_ms:
        return 1.0
    return max(MACHINE_SHARE_MIN, machine_ms / time_ms)


def _load(cycles: Sequence[CycleRecord]) -> float | None:
    """Return the factor by which waiting for a CPU stretched the work of `cycles`; None if it was not measured."""
    measured = [each for each in cycles if each.run_queue_ms is not None]
    cpu_ms = sum(each.cpu_ms or 0.0 for each in measured)
    if not cpu_ms:
        return None
    return 1.0 + sum(each.run_queue_ms or 0.0 for each in measured) / cpu_ms


def _speed_change(before: Sequence[CycleRecord], after: Sequence[CycleRecord]) -> float:
    """Return the log of before / after that most analysis stages show. A toggle acts on at most one of them."""
    if not before[-1].tree.is_swarm:
        return 0.0
    changes = []
    for stage in STAGES.values():
        if stage.group is Group.ANALYSIS:
            before_ms = median(stage_times_ms(stage, before))
            after_ms = median(stage_times_ms(stage, after))
            if before_ms and after_ms:
                changes.append(log(before_ms / after_ms))
    if len(changes) < 2:
        return 0.0
    return sorted(changes, key=abs)[(len(changes) - 1) // 2]
