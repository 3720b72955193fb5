"""Reads and decodes a session's experiments for a report."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

from core.model.text.masking import mask_values
from core.observe.analysis.experiment_log import ExperimentState, from_dict, read_experiments


class StoredExperiments(NamedTuple):
    states: tuple[ExperimentState, ...]
    """The valid experiments, oldest first, each in the direction in which it ran."""
    lines: tuple[dict[str, Any], ...]
    """The same experiments as they are stored."""
    damaged: int
    """The number of lines that were skipped."""


def read_stored_experiments(file: Path) -> StoredExperiments:
    """Read the experiments in `file`, with secrets masked. Raises OSError."""
    lines, unreadable = read_experiments(file)
    found = decode_experiments(mask_values(lines))
    return found._replace(damaged=found.damaged + unreadable)


def decode_experiments(lines: Iterable[dict[str, Any]]) -> StoredExperiments:
    states = []
    valid = []
    damaged = 0
    for values in lines:
        try:
            states.append(from_dict(values))
        except (KeyError, TypeError, ValueError):
            damaged += 1
        else:
            valid.append(values)
    return StoredExperiments(tuple(states), tuple(valid), damaged)
