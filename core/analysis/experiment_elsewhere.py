"""Infers from cycles whether another client's experiment is switching toggles; nodes do not track experiments."""

from __future__ import annotations

from collections.abc import Sequence

from core.analysis.interleaved import BLOCK_CYCLES
from core.model.records import CycleRecord

RUNS_MIN = 5
"""Consecutive toggle changes at an experiment's pace that rule out a person pressing keys."""
RUN_CYCLES_MAX = 40
"""Longest run under one setting in an experiment: two blocks may be adjacent, and a switch takes some cycles."""


def is_switched_in_turn(cycles: Sequence[CycleRecord]) -> bool:
    """Return whether the toggles of the latest `cycles` (oldest first) alternate as in an experiment."""
    runs, length = 0, 0
    toggles = cycles[-1].toggles if cycles else None
    for record in reversed(cycles):
        if record.toggles == toggles:
            length += 1
            if length > RUN_CYCLES_MAX:
                return False
            continue
        if runs and length < BLOCK_CYCLES:  # the latest run is under way
            return False
        runs += 1
        if runs > RUNS_MIN:
            return True
        toggles, length = record.toggles, 1
    return False
