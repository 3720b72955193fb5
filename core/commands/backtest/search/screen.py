"""Decides which combinations of a search are backtested: all that could be among the best, going by their estimates."""

from __future__ import annotations

import heapq
import math
from collections.abc import Sequence
from typing import Final

from core.commands.backtest.search.trials import Trial

TRIALS_EXACT: Final = 10
"""The number of best combinations that are shown, and therefore always backtested."""
ERROR_FACTOR: Final = 3.0
"""A combination is skipped only if this many times the largest error would not lift it among the best."""


def due_numbers(estimates: Sequence[Trial], backtests: dict[int, Trial]) -> list[int]:
    """Return the indices of the `estimates` to backtest next, given the `backtests` so far; none if the search is over.

    The poorer the estimates have proved, the more are due.
    """
    error = max((_error(estimates[number], trial) for number, trial in backtests.items()), default=0.0)
    best_known = (backtests.get(number, estimate) for number, estimate in enumerate(estimates))
    least = heapq.nlargest(TRIALS_EXACT, map(_score, best_known))[-1] - ERROR_FACTOR * error
    due = {number for number, each in enumerate(estimates) if not each.figures or _score(each) >= least}
    return sorted((due | _probes(estimates)) - backtests.keys())


def _score(trial: Trial) -> float:
    return -math.inf if trial.sharpe is None else trial.sharpe


def _error(estimate: Trial, backtest: Trial) -> float:
    """Return how far an estimate was off: infinitely, if it missed a bankruptcy or the lack of any order."""
    if not (estimate.figures and backtest.figures) or estimate.sharpe == backtest.sharpe:
        return 0.0
    return abs(_score(estimate) - _score(backtest))


def _probes(estimates: Sequence[Trial]) -> set[int]:
    """Return the best combination with the lowest, the middle and the highest value of each parameter.

    The error may depend on a parameter, such as a size that runs into a limit, and the best ten may share its value.
    """
    probes: set[int] = set()
    ranked = sorted(range(len(estimates)), key=lambda number: _score(estimates[number]))
    for name in estimates[0].parameters:
        best = {estimates[number].parameters[name]: number for number in ranked}
        values = sorted(best)
        probes.update(best[values[at]] for at in (0, len(values) // 2, -1))
    return probes
