"""The uncertainty of comparing two sessions that ran one after the other.

A machine is fast and slow in spells, and a whole session can fall into one of them. More cycles do not average that
out. So each session is cut into windows, and the sessions must differ by more than their own windows do. A change of
the machine between the sessions remains invisible, so these ranges claim no confidence level.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import exp, sqrt
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.records import CycleRecord
from core.observe.analysis.bootstrap import PairedRatio

WINDOWS_MAX: Final = 8
WINDOWS_MIN: Final = 3
WINDOW_CYCLES_MIN: Final = 10
DEVIATIONS: Final = 2.5
"""Half-width of a range, in standard deviations of the difference between two windows."""
LOAD_DIFFERENCE_MAX: Final = 0.1
"""Largest difference between two sessions' shares of waiting for a CPU that counts as the same load."""


def windows(table: NDArray[np.float64], period: int = 1) -> list[NDArray[np.float64]]:
    """Cut `table`, (cycles, columns), into consecutive windows, each of whole periods if there are enough."""
    if len(table) < WINDOWS_MIN * period:
        period = 1
    periods = len(table) // period
    count = max(WINDOWS_MIN, min(WINDOWS_MAX, periods, len(table) // WINDOW_CYCLES_MIN))
    whole = table[: periods * period].reshape(periods, period, -1)
    return [each.reshape(-1, table.shape[1]) for each in np.array_split(whole, count)]


def ratio_of_means(before: NDArray[np.float64], after: NDArray[np.float64], period: int) -> PairedRatio | None:
    """Return the mean before ÷ the mean after, with its range; None if too few windows have values.

    Each table is (cycles, 2): the sum of a cycle's values, and their number. `period` is the number of cycles from one
    heavy cycle to the next.
    """
    means = []
    variance = 0.0
    for table in (before, after):
        sums = np.array([each.sum(axis=0) for each in windows(table, period)])
        sums = sums[(sums > 0.0).all(axis=1)]
        if len(sums) < WINDOWS_MIN:
            return None
        variance += float(np.log(sums[:, 0] / sums[:, 1]).var(ddof=1))
        means.append(float(table[:, 0].sum() / table[:, 1].sum()))
    ratio = means[0] / means[1]
    reach = exp(DEVIATIONS * sqrt(variance))
    return PairedRatio(ratio, ratio / reach, ratio * reach)


def waiting_share(cycles: Sequence[CycleRecord]) -> float | None:
    """Return the share of the cycles' time that was spent waiting for a CPU; None if it was not measured."""
    waited_ms = sum(record.run_queue_ms or 0.0 for record in cycles)
    wall_ms = sum(record.wall_ms for record in cycles)
    if any(record.run_queue_ms is None for record in cycles) or not wall_ms:
        return None
    return min(1.0, waited_ms / wall_ms)
