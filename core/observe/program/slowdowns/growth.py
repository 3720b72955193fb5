"""Decides whether one stage's time has risen for good, and whether the program or the machine is the reason.

A series is float64[block, Sum]. Its blocks are joined into windows: first many, which show a recent step, and then few,
which average out noise and rare heavy cycles.

Periodic or noisy work has been as high before and has recovered, or its rise is small against its scatter. The machine
may be the reason in three cases:
- It is busy: the program's threads and children waited longer for a processor.
- Its processor is slower: CPU time grew by at most `PROCESSOR_RATIO_MAX`, and no other computing stayed as fast.
- It throttles with SIGSTOP: the process was seen suspended, and its CPU time did not grow.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from core.observe.program.slowdowns.history import Sum, weights_of
from core.observe.program.slowdowns.own_times import Floats

SCALES: Final = ((32, 5), (16, 3), (8, 2))
"""The number of windows, and how many consecutive windows make a level."""
RATIO_MIN: Final = 1.5
WARM_RATIO_MIN: Final = 1.35
"""The part of the ratio that must arise after the warm-up."""
SAME_LEVEL_RATIO: Final = 1.2
CYCLE_SHARE_MIN: Final = 0.05
GROWTH_MS_MIN: Final = 0.05
NOISE_MULTIPLE: Final = 4.0
FALL_MULTIPLE: Final = 3.0
"""A time that wanders, as the latency of a network does, must rise this much further than it has ever fallen."""
PROCESSOR_RATIO_MAX: Final = 2.2
"""The same work can take this much more CPU time on a core that shares its hardware or has lowered its clock."""
STOPPED_SHARE_MAX: Final = 0.05
HIDDEN_QUEUE_SHARE: Final = 0.25
"""A thread also waits for starved threads that hold the GIL. This share of its own queueing allows for that."""


@dataclass(frozen=True, slots=True)
class Growth:
    """A lasting rise. Each level is float64[Sum], with the mean per cycle."""

    before: Floats
    after: Floats
    stopped_share: float
    """The share of the slow period in which the process was suspended."""

    def of(self, figure: Sum) -> float:
        return float(self.after[figure] - self.before[figure])

    @property
    def is_measured(self) -> bool:
        """Whether the measured time grew notably too, and not only the estimate without queueing."""
        return self.after.item(Sum.OWN_WALL_MS) >= WARM_RATIO_MIN * self.before.item(Sum.OWN_WALL_MS)

    @property
    def ratio(self) -> float:
        return self.after.item(Sum.OWN_MS) / max(self.before.item(Sum.OWN_MS), 1e-9)


def find_growth(series: Floats, warm_up_blocks: int, figure: Sum = Sum.OWN_MS) -> Growth | None:
    """Return the rise of `figure` that lasts to the end of `series`, if the stage's own time grew notably with it."""
    for count, level_size in SCALES:
        windows = _windows(series[warm_up_blocks:], count)
        if len(windows) < 3 * level_size:
            continue
        times_ms = windows[:, figure] / windows[:, Sum.CYCLES]
        if (lowest := _start_of_rise(times_ms, level_size)) is None:
            continue
        before = _level(windows[lowest : lowest + level_size])
        end_size = 3 if len(windows) > 12 else 2  # Wide ends of a short series would understate a steady rise.
        after = _level(windows[-end_size:])
        # A steady rise has begun during the warm-up. Before a step, the lowest level is merely a lucky one.
        first = _level(_windows(series, count)[:end_size])
        warm_ms = min(times_ms[0], before[figure])
        is_same_rise = warm_ms - first[figure] < (after[figure] - warm_ms) / 2
        if is_same_rise and (first[Sum.OWN_MS :] < SAME_LEVEL_RATIO * before[Sum.OWN_MS :]).all():
            before = first
        slow = windows[times_ms > (before[figure] + after[figure]) / 2].sum(axis=0)
        growth = Growth(before, after, float(slow[Sum.STOPPED] / max(slow[Sum.GAUGED], 1)))
        own = Sum.OWN_WALL_MS if figure is Sum.OWN_WALL_MS else Sum.OWN_MS
        if growth.of(own) >= _notable_ms(growth, own):
            return growth
    return None


def _notable_ms(growth: Growth, own: Sum = Sum.OWN_MS) -> float:
    before = growth.before
    return float(max((RATIO_MIN - 1) * before[own], CYCLE_SHARE_MIN * before[Sum.CYCLE_MS], GROWTH_MS_MIN))


def _windows(series: Floats, count: int) -> Floats:
    """Join the blocks into at most `count` windows of about equal weight."""
    if len(series) <= count:
        return series
    weights = weights_of(series)
    positions = np.floor((weights.cumsum() - weights / 2) * count)
    windows: Floats = np.add.reduceat(series, np.flatnonzero(np.diff(positions, prepend=-1)))
    return windows


def _level(windows: Floats) -> Floats:
    """Return each figure's median over `windows`, so that a single stall does not count."""
    level: Floats = np.median(windows / windows[:, [Sum.CYCLES]], axis=0)
    gauged = windows[windows[:, Sum.GAUGED] > 0, Sum.GAUGED : Sum.OWN_MS].sum(axis=0)
    level[Sum.GAUGED : Sum.OWN_MS] = gauged / max(gauged[0], 1)
    return level


def _start_of_rise(times_ms: Floats, level_size: int) -> int | None:
    """Return the first window of the lowest level, if the times end clearly and lastingly above that level."""
    levels_ms = np.median(sliding_window_view(times_ms, level_size), axis=1)
    lowest = int(levels_ms.argmin())
    low_ms = levels_ms[lowest]
    rise_ms = levels_ms[-1] - low_ms
    if rise_ms <= (WARM_RATIO_MIN - 1) * low_ms:
        return None
    # Periodic or bursty work has been as slow before, and has recovered.
    recovered = int(np.flatnonzero(times_ms <= low_ms + rise_ms / 4)[-1])
    is_slow = times_ms > low_ms + rise_ms / 2
    if is_slow[recovered:].sum() < max(min(level_size, 4), 3 * is_slow[:recovered].sum()):
        return None
    # Noise grows with the time itself, hence the logarithm. The largest change may be the step.
    offset_ms = rise_ms / 10
    changes = np.diff(np.log(times_ms + offset_ms))
    noise = np.sort(np.abs(changes - np.median(changes)))[:-1].mean()
    levels = np.log(levels_ms + offset_ms)
    fall = (np.maximum.accumulate(levels) - levels).max()
    return lowest if levels[-1] - levels[lowest] > max(NOISE_MULTIPLE * noise, FALL_MULTIPLE * fall) else None


def slows_cycle(growth: Growth) -> bool:
    """Return whether the cycle took or computed longer too. If not, time may only have moved between its stages."""
    return max(growth.of(Sum.CYCLE_MS), growth.of(Sum.CPU_MS)) >= growth.of(Sum.OWN_MS) / 2


def computes_more(growth: Growth) -> bool:
    """Return whether the cycle's CPU time grew more than a slower processor explains, and the stage grew with it."""
    has_more_work = growth.after[Sum.CPU_MS] > PROCESSOR_RATIO_MAX * growth.before[Sum.CPU_MS]
    grown_ms = min(growth.of(Sum.OWN_MS), growth.of(Sum.OWN_WALL_MS))
    return bool(has_more_work and growth.is_measured and grown_ms >= growth.of(Sum.CPU_MS) / 2)


def is_beyond_doubt(growth: Growth) -> bool:
    """Return whether the stage has tripled even if it suffered the cycle's whole wait for a processor."""
    return bool(growth.after[Sum.OWN_WALL_MS] - growth.after[Sum.QUEUE_MS] > 3 * growth.before[Sum.OWN_WALL_MS])


def may_hide_in_queueing(growth: Growth) -> bool:
    """Return whether the measured time has doubled, and a notable part of that was deducted as queueing."""
    grown_ms = growth.of(Sum.OWN_WALL_MS)
    return grown_ms > growth.before.item(Sum.OWN_WALL_MS) and growth.of(Sum.QUEUE_MS) >= grown_ms / 4


def may_be_machine(growth: Growth) -> bool:
    """Return whether a slower processor, competition for processors, or throttling could explain the growth."""
    if not growth.is_measured:
        return True
    grown_ms = growth.of(Sum.OWN_MS)
    computed_ms = min(max(growth.of(Sum.CPU_MS), 0.0), grown_ms)
    processor_ms = _processor_ms(growth)
    if computed_ms > max(processor_ms, grown_ms / 2) and growth.of(Sum.OWN_WALL_MS) > grown_ms / 2:
        return False
    if growth.stopped_share > STOPPED_SHARE_MAX:
        return True
    waited_ms = min(grown_ms, growth.of(Sum.OWN_WALL_MS) - _competition_ms(growth)) - min(computed_ms, processor_ms)
    return waited_ms < _notable_ms(growth)


def _processor_ms(growth: Growth) -> float:
    """Return how much of the stage's growth a slower processor could explain."""
    cpu_ms = growth.before.item(Sum.CPU_MS)
    own_ms = min(growth.before.item(Sum.OWN_WALL_MS), cpu_ms)
    if growth.after[Sum.QUEUE_MS] > growth.of(Sum.OWN_MS):
        own_ms = cpu_ms  # With that much queueing, the stage may have been charged the computing of others.
    others_ms = cpu_ms - own_ms
    if others_ms <= own_ms / 4:
        return (PROCESSOR_RATIO_MAX - 1) * own_ms
    # The cycle's other computing would have slowed too, although perhaps less.
    others_ratio = (growth.after.item(Sum.CPU_MS) - growth.after.item(Sum.OWN_MS)) / others_ms
    return (min(RATIO_MIN * max(others_ratio, 1.0), PROCESSOR_RATIO_MAX) - 1) * own_ms


def _competition_ms(growth: Growth) -> float:
    """Return how much longer the stage may have queued for processors, also in workers that it waited for."""
    stretch = _stretch(growth.after) / _stretch(growth.before)
    # Competition usually slows the processor as well.
    stretched_ms = max(stretch - 1, 0.0) * PROCESSOR_RATIO_MAX * float(growth.before[Sum.OWN_WALL_MS])
    own_ms = growth.of(Sum.QUEUE_MS) + HIDDEN_QUEUE_SHARE * growth.after.item(Sum.QUEUE_MS)
    return max(min(stretched_ms, growth.of(Sum.PROCESS_QUEUE_MS)), own_ms, 0.0)


def _stretch(level: Floats) -> float:
    """Return the factor by which waiting for processors lengthened the program's computing."""
    return float(1 + level[Sum.PROCESS_QUEUE_MS] / max(level[Sum.PROCESS_CPU_MS], 1e-6))
