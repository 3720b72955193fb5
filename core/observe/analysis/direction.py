"""Presents an experiment of two settings as off to on, whichever direction it ran in.

If a toggle was already on, the experiment runs from on to off and its ratio measures a loss, but the user wants to know
what the toggle gains. Stored results keep the direction in which they were measured.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import nan

from core.model.toggles import SWITCH_OF_KEY, OwnSwitch, Toggles, changed_keys
from core.observe.analysis.designs import pair_design
from core.observe.analysis.experiment_log import ExperimentState, label_of
from core.observe.analysis.interleaved import Place, Result, SpanResult
from core.observe.analysis.overload import ProcessorUse
from core.observe.analysis.what_if import Projection, rank


def goes_back(first: Toggles, second: Toggles) -> bool:
    """Return whether at least one toggle changes, and all changes go to a nominally slower value, such as on to off."""
    changed = changed_keys(first, second)
    return bool(changed) and all(rank(second, key) < rank(first, key) for key in changed)


def from_off_to_on(state: ExperimentState, switches: Sequence[OwnSwitch] = ()) -> ExperimentState:
    """Return `state` with its two settings swapped if the experiment ran from on to off, otherwise unchanged.

    `switches` are the on/off options of the user's strategy. An experiment on a switch that is not listed there is left
    unchanged, because its label could not be rebuilt.
    """
    if len(state.cells) != 2 or not goes_back(*state.cells):
        return state
    known = {each.key for each in switches}
    if any(key in SWITCH_OF_KEY and key not in known for key in state.keys):
        return state
    second, first = state.cells
    return replace(_turned_state(state), label=label_of(state.keys, first, second, switches))


def _turned_state(state: ExperimentState) -> ExperimentState:
    place = state.place
    return replace(
        state,
        cells=state.cells[::-1],
        place=None if place is None else Place(tuple(1 - cell for cell in place.visits), place.block),
        result=None if state.result is None else _turned(state.result),
        # the projection came from a profile with the toggle on, so it cannot predict the gain
        projection=Projection(nan, state.projection.assumption),
    )


def _turned(result: Result) -> Result:
    design = pair_design(*result.design.cells[::-1])
    contrasts = tuple(
        replace(
            each, contrast=design.contrasts[0], ratio=each.ratio.inverse(), fills=each.fills and each.fills.turned()
        )
        for each in result.contrasts
    )
    return replace(
        result,
        design=design,
        contrasts=contrasts,
        medians=None if result.medians is None else _turned(result.medians),
        spans=tuple(map(_turned_span, result.spans)),
        cell_ms=result.cell_ms[::-1],
        p99_ms=result.p99_ms[::-1],
        p99_ratio=result.p99_ratio and result.p99_ratio.inverse(),
        processor=None if result.processor is None else _turned_use(result.processor),
    )


def _turned_use(use: ProcessorUse) -> ProcessorUse:
    ratio = use.cpu_ratio and use.cpu_ratio.inverse()
    return replace(use, cpu_ms=use.cpu_ms[::-1], cpu_ratio=ratio, waiting_share=use.waiting_share[::-1])


def _turned_span(span: SpanResult) -> SpanResult:
    return SpanResult(
        name=span.name,
        first_ms=span.second_ms,
        second_ms=span.first_ms,
        first_own_ms=span.second_own_ms,
        second_own_ms=span.first_own_ms,
        ratio=span.ratio and span.ratio.inverse(),
        first_whole_ms=span.second_whole_ms,
        second_whole_ms=span.first_whole_ms,
        whole_ratio=span.whole_ratio and span.whole_ratio.inverse(),
    )
