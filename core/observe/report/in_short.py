"""The opening sentences of a report: the combined gain of all optimisations, and the result of each experiment."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from math import inf

import numpy as np

from core.model.node_status import own_switches
from core.model.records import CycleRecord
from core.model.text.plain_text import duration, duration_change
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
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.captions import CaptionKind, is_injected
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.interleaved import ContrastResult
from core.observe.analysis.promptness import Fills
from core.observe.analysis.ratios import change_text
from core.observe.analysis.results.change import Context
from core.observe.report.evidence import CYCLES_MIN, Evidence
from core.observe.report.experiment_words import effect_text, fill_clause, fill_words
from core.observe.report.results.row_text import gain_clause

ALL_NOT_MEASURED = (
    "The combined gain of all optimisations was not measured in this session. To measure it, run `tradetui experiment"
    " 9 --attach` while the swarm runs with all off (key 0 in the monitor)."
)
_PROVE_IT = "For a narrower interval, run `tradetui experiment 9 --attach`."
CYCLES_TOLD_MIN = 5
"""Minimum cycles per setting for a headline. It is low because new users soon leave the slow all-off setting."""


def headline(evidence: Evidence) -> str:
    """Return the gain of all on over all off: `All on: 42.1 → 3.76 ms per cycle, 11.2× faster`."""
    for state in map(from_off_to_on, reversed(evidence.experiment_states)):
        if state.failure or state.result is None or len(state.cells) != 2:
            continue
        first, second = state.cells
        if (first, second) == (with_preset(first, BASELINE), with_preset(first, OPTIMISED)):
            return f"All on: {_took(*state.result.cell_ms)}, {_found(state.result.main)}{_under(state.captions)}."
    return _from_the_table(evidence) or _one_after_another(evidence)


def _from_the_table(evidence: Evidence) -> str:
    """Return the headline if the table of results compares all off with all on; otherwise an empty string."""
    links = tuple(CaptionKind.LINK.among(evidence.end.captions))
    for row in evidence.results.rows:
        if row.reference is None or row.gain is None or row.context != Context(evidence.condition, links):
            continue
        off, on = (with_preset(row.toggles, preset) for preset in (BASELINE, OPTIMISED))
        if {row.reference, row.toggles} != {off, on} or row.gain.interval is None:
            continue
        gain = row.gain if row.toggles == on else row.gain.turned()
        told = _told(evidence, evidence.by_toggles.get(off, ()), evidence.by_toggles.get(on, ()))
        took = _took(gain.before.cycle_ms, gain.after.cycle_ms)
        return f"All on: {took}, {gain_clause(gain)}{_under(told)}. {_PROVE_IT}"
    return ""


def _told(evidence: Evidence, *sides: Sequence[CycleRecord]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(each for cycles in sides for each in evidence.caption_history.told(cycles)))


def _one_after_another(evidence: Evidence) -> str:
    """Return the headline for a session that ran all off and all on, but never next to each other."""
    ran = evidence.by_toggles
    for off, before in ran.items():
        on = with_preset(off, OPTIMISED)
        after = ran.get(on, ())
        fewest = min(len(before), len(after))
        if off == with_preset(off, BASELINE) and fewest >= CYCLES_TOLD_MIN:
            was, now = (float(np.mean([record.wall_ms for record in cycles])) for cycles in (before, after))
            told = _told(evidence, before, after)
            few = f", one of them for {fewest} cycles only" if fewest < CYCLES_MIN else ""
            speed = change_text(PairedRatio(was / now, 0.0, inf))
            return (
                f"All on: {_took(was, now)}, {speed}{_fill_change(before, after)}{_under(told)}. The two "
                f"settings ran one after the other{few}; for a confidence interval, run `tradetui experiment 9 "
                "--attach`."
            )
    return ALL_NOT_MEASURED


def _fill_change(before: Sequence[CycleRecord], after: Sequence[CycleRecord]) -> str:
    """Return a clause with the mean time to the fill of both sides; empty unless both timed their orders."""
    was = Fills.of(before)
    now = Fills.of(after)
    if was.summary is None or now.summary is None:
        return ""
    link = "but" if now.summary.mean_ms > was.summary.mean_ms else "and"
    return f", {link} {was.text(duration)} → {now.text(duration)} to the fill"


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
