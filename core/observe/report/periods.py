"""Finds out whether the cycles of one setting come from periods in which the machine ran at different speeds."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean

from core.model.records import CycleRecord
from core.model.text.plain_text import duration
from core.observe.analysis.results.change import CYCLES_NEEDED, EARLY_CYCLES, SAME_LOAD_RATIO


def mixed_periods_text(cycles: Sequence[CycleRecord]) -> str:
    """Return a sentence that names the fastest and the slowest period among `cycles`; empty if they are alike.

    `cycles` are in time order. A period ends where many cycles of other settings ran, so that the alternating blocks of
    an experiment are one period.
    """
    periods: list[list[CycleRecord]] = []
    for record in cycles:
        if not periods or record.cycle - periods[-1][-1].cycle > CYCLES_NEEDED:
            periods.append([])
        periods[-1].append(record)
    periods = sorted((each for each in periods if len(each) >= EARLY_CYCLES), key=_mean_ms)
    if not periods or _mean_ms(periods[-1]) <= SAME_LOAD_RATIO * _mean_ms(periods[0]):
        return ""
    return f"These figures mix periods under different load: {_text(periods[0])}, but {_text(periods[-1])}."


def _mean_ms(period: Sequence[CycleRecord]) -> float:
    return fmean(record.wall_ms for record in period)


def _text(period: Sequence[CycleRecord]) -> str:
    return f"{duration(_mean_ms(period))} in cycles {period[0].cycle:,}–{period[-1].cycle:,}"
