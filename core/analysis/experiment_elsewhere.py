"""Infers from cycles whether another client's experiment is switching toggles; nodes do not track experiments."""

from __future__ import annotations

from collections.abc import Sequence

from core.analysis.interleaved import BLOCK_CYCLES
from core.model.records import CycleRecord

RUNS_MIN = 5
"""So many times in a row the toggles must have changed at an experiment's pace: nobody presses keys like that."""
RUN_CYCLES_MAX = 40
"""Two blocks of the same setting may follow one another, and a switch takes some cycles until it is obeyed."""


def is_switched_in_turn(cycles: Sequence[CycleRecord]) -> bool:
    """`cycles`: the latest, oldest first."""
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
