"""Reads and decodes a session's experiments for a report."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from core.model.text.masking import mask_values
from core.observe.analysis.experiment_log import ExperimentState, from_dict, read_experiments


class StoredExperiments(NamedTuple):
    states: tuple[ExperimentState, ...]
    """The valid experiments, oldest first, each in the direction in which it ran."""
    damaged: int
    """The number of lines that were skipped."""


def read_stored_experiments(file: Path) -> StoredExperiments:
    """Read the experiments in `file`, with secrets masked. Raises OSError."""
    lines, damaged = read_experiments(file)
    states = []
    for values in mask_values(lines):
        try:
            states.append(from_dict(values))
        except (KeyError, TypeError, ValueError):
            damaged += 1
    return StoredExperiments(tuple(states), damaged)
