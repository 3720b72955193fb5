"""Reads a session's experiments for a report, and leaves out those that lack what a report uses."""

from __future__ import annotations

import contextlib
from math import nan
from pathlib import Path
from typing import Annotated, Any

from pydantic import BaseModel, Field

from core.analysis import experiment_log
from core.analysis.direction import from_off_to_on
from core.analysis.experiment_log import ExperimentState, fills_from, read_experiments
from core.model.conditions import Condition
from core.model.toggles import ANY_FIELD_OF_KEY, from_dict
from core.runtime.masking import mask_values

_Positive = Annotated[float, Field(gt=0)]


class _Contrast(BaseModel):
    name: str
    verdict: str
    ratio: _Positive
    ratio_lo: _Positive
    ratio_hi: _Positive


class _Cell(BaseModel):
    toggles: dict[str, Any]
    cycle_ms_p50: float
    cycle_ms_mean: float = nan


class _Span(BaseModel):
    name: str
    first_own_ms_p50: float
    second_own_ms_p50: float
    first_own_ms_mean: float = nan
    second_own_ms_mean: float = nan


class _Experiment(BaseModel):
    label: str
    failure: str
    keys: list[str]
    captions: list[str]
    contrasts: list[_Contrast]
    cells: list[_Cell] = []


class _Measured(_Experiment):
    """The schema of a stored experiment that has results for at least two toggle combinations."""

    cells: Annotated[list[_Cell], Field(min_length=2)]
    spans: list[_Span]
    cycles: int
    replicates: int


def read_valid_experiments(file: Path) -> tuple[list[dict[str, Any]], int]:
    """Return the valid experiments, oldest first, and the number of invalid lines skipped. Raises OSError."""
    found, damaged = read_experiments(file)
    valid = list(filter(_is_valid, found))
    return valid, damaged + len(found) - len(valid)


def read_states(file: Path) -> list[ExperimentState]:
    """Return the valid experiments as a monitor holds them, oldest first. Raises OSError."""
    states = []
    for values in mask_values(read_valid_experiments(file)[0]):
        with contextlib.suppress(KeyError, TypeError, ValueError):
            states.append(from_off_to_on(experiment_log.from_dict(values)))
    return states


def _is_valid(values: dict[str, Any]) -> bool:
    try:
        experiment = (_Measured if values.get("contrasts") else _Experiment).model_validate(values, strict=True)
        for cell in experiment.cells:
            from_dict(cell.toggles)
        for contrast in values["contrasts"]:
            fills_from(contrast)
        Condition(values.get("condition", Condition.NONE))
    except (KeyError, TypeError, ValueError):
        return False
    return len(experiment.cells) <= 2 or set(experiment.keys) <= ANY_FIELD_OF_KEY.keys()
