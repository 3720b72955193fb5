"""The sentences of the report's JSON: the session's conclusion, and the result of each experiment."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from core.model.node_status import own_switches
from core.model.text.plain_text import duration_change
from core.model.toggles import (
    BASELINE,
    OPTIMISED,
    OwnSwitch,
    Toggles,
    differences,
    in_words,
    listed,
    name_of,
    with_preset,
)
from core.observe.analysis.captions import CaptionKind, is_injected
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.interleaved import ContrastResult
from core.observe.report.evidence import Evidence
from core.observe.report.experiment_words import effect_text, fill_clause, fill_words
from core.observe.report.results.conclusion import conclusion_text


def headline(evidence: Evidence) -> str:
    return " ".join(conclusion_text(evidence.conclusion, evidence.end.loop).sentences)


def experiments(evidence: Evidence) -> tuple[str, ...]:
    """Return one sentence for each experiment of the session, oldest first."""
    switches = own_switches(evidence.end.nodes)
    return tuple(_experiment(from_off_to_on(state, switches), switches) for state in evidence.experiment_states)


def _experiment(state: ExperimentState, switches: Sequence[OwnSwitch]) -> str:
    end = f", but it ended early: {state.failure}" if state.failure else ""
    if state.accepted is not None:
        end = "; it ended early, once the result was certain"
    end = f"{_under(state.captions)}{end}."
    result = state.result
    if result is None:
        return f"{state.label}: nothing was found{end}"
    if len(state.cells) == 2:
        first, second = state.cells
        took = _took(*result.cell_ms)
        differ = differences(second, first, switches)
        changed = listed(differ) if differ else "nothing changed"
        if len(differ) > 1:
            changed = _presets(first, second) or changed
        if result.main.fills is not None:
            end += f" Time to the fill: {fill_words(result.main.fills)}."
        return f"{_capital(changed)}, from {in_words(first, switches)}: {took}, {_found(result.main)}{end}"
    found = "; ".join(f"{name_of(each.contrast.name, switches)}: {_found(each)}" for each in result.main_effects)
    names = listed([name_of(key, switches) for key in state.keys])
    return f"{_capital(names)} in every combination. {_capital(found)}{end}"


def _presets(first: Toggles, second: Toggles) -> str:
    """Return the name of the preset that changes `first` into `second`: `all on`, `all off`, or "" if neither."""
    for name, preset in (("all on", OPTIMISED), ("all off", BASELINE)):
        if with_preset(first, preset) == second != first:
            return name
    return ""


def _found(effect: ContrastResult) -> str:
    return effect_text(effect) + fill_clause(effect.verdict, effect.fills)


def _took(was_ms: float, now_ms: float) -> str:
    return f"{duration_change(was_ms, now_ms)} per cycle"


def _under(captions: Collection[str]) -> str:
    """Return a clause, to append to a result, that names any injected delay, fault or overload in `captions`."""
    found = [each for each in captions if is_injected(each)]
    overload = "".join(f", on an {each}" for each in CaptionKind.OVERLOAD.among(captions))
    return (f", with {listed(found)}" if found else "") + overload


def _capital(text: str) -> str:
    return text[:1].upper() + text[1:]
