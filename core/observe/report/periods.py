"""Finds out whether the cycles of one setting come from periods in which the machine ran at different speeds."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean

from core.model.records import CycleRecord
from core.observe.analysis.results.change import CYCLES_NEEDED, EARLY_CYCLES, SAME_LOAD_RATIO


def has_mixed_periods(cycles: Sequence[CycleRecord]) -> bool:
    """Return whether the fastest and the slowest period among `cycles` differ too much for one load.

    `cycles` are in time order. A period ends where many cycles of other settings ran, so that the alternating blocks of
    an experiment are one period.
    """
    periods: list[list[CycleRecord]] = []
    for record in cycles:
        if not periods or record.cycle - periods[-1][-1].cycle > CYCLES_NEEDED:
            periods.append([])
        periods[-1].append(record)
    means_ms = [fmean(record.wall_ms for record in each) for each in periods if len(each) >= EARLY_CYCLES]
    return bool(means_ms) and max(means_ms) > SAME_LOAD_RATIO * min(means_ms)
