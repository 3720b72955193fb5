"""For each toggle: the most that it could gain, what an experiment measured, why the two differ, and what it costs.

The projection replays the profile's cycles. The measurement is the session's last interleaved experiment
with the same toggles from the same settings and under the same injected condition, if there is one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import isfinite

from core.model.node_status import own_switches
from core.model.toggles import (
    BASELINE,
    FIELD_OF_KEY,
    SWITCH_OF_KEY,
    OwnSwitch,
    Toggles,
    changed_keys,
    in_words,
    name_of,
    pressed,
    word_of,
)
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.stages import plain_name
from core.observe.analysis.what_if import largest_gain, shortened_spans
from core.observe.report.evidence import Evidence
from core.observe.report.experiment_words import fill_clause, fill_harm, fill_words
from core.observe.report.profile import Profile

DIFFERENCE_MAX = 0.20
"""Relative difference between projection and measurement above which the report explains the gap."""
SAID_MAX = 4
"""Maximum number of spans named in such an explanation."""

DAYS: dict[str, tuple[float, str]] = {
    "b": (2.5, "medium"),
    "s": (1.5, "medium"),
    "m": (4.0, "medium"),
    "p": (2.5, "low"),
    "c": (1.5, "low"),
}
"""Working days (the middle of the estimated range) and risk for each toggle key, from the reference profile. Other
toggles have no estimate; users can give one with `--days x=2`."""


@dataclass(frozen=True, slots=True)
class Measured:
    """An A/B experiment's result: the first setting's cycle time over the second's, with a 95 % interval.

    `first_ms` and `second_ms` are the mean cycle times; earlier releases stored medians.
    """

    ratio: float
    low: float
    high: float
    first_ms: float
    second_ms: float
    cycles: int
    replicates: int
    verdict: str
    captions: tuple[str, ...]
    fill_harm: str = ""
    """How the second setting delays or loses fills, in words; empty if it does neither, or that is unknown."""
    are_fills_sooner: bool = False


@dataclass(frozen=True, slots=True)
class MeasuredContrast:
    """One ratio measured by an experiment of the session, with the settings that the experiment started from."""

    change: str
    """The change that was tested, such as `b batching on→off`, or `b × p: b` in a factorial design."""
    toggles: str
    """The toggles that the experiment started from, written as their keys."""
    began_with: str
    """The starting toggles, in words."""
    ratio: float
    low: float
    high: float
    verdict: str
    cycles: int
    captions: tuple[str, ...]
    failure: str
    """Why the experiment ended early; empty if it completed."""
    fills: str = "not recorded"
    """The effect on the time to the fill, in words."""
    fill_clause: str = ""
    """The continuation of `verdict` if the fills contradict it."""


@dataclass(frozen=True, slots=True)
class Optimisation:
    """The projected and measured gain of one toggle, or of several together, and the work that it takes.

    `key` holds the toggle keys. A ratio above 1 means faster cycles with the toggle on. `share` is the fraction of wall
    time in the affected spans. `saved_ms` is per cycle: measured if possible, and otherwise projected.
    """

    key: str
    name: str
    change: str
    share: float
    projected: float | None
    """The upper limit of the speed-up; None if it is unbounded, because no time would remain."""
    assumption: str
    measured: Measured | None
    why_different: str
    days: float | None
    risk: str
    saved_ms: float
    saved_from: str
    roi: float | None
    """The reference profile's score, share in % × speed-up ÷ days, which ignores Amdahl's law. None without a work
    estimate, or if the gain equals or exceeds the share."""
    saved_ms_per_day: float | None
    """Milliseconds saved per cycle for each day of work; optimisations are ranked by this."""


def measured_contrasts(evidence: Evidence) -> tuple[MeasuredContrast, ...]:
    """Return every ratio that the session's experiments measured, oldest first."""
    return tuple(
        MeasuredContrast(
            change=state.label if len(state.cells) == 2 else f"{state.label}: {effect.contrast.name}",
            toggles=state.cells[0].label(),
            began_with=in_words(state.cells[0], own_switches(evidence.end.nodes)),
            ratio=effect.ratio.ratio,
            low=effect.ratio.low,
            high=effect.ratio.high,
            verdict=str(effect.verdict),
            cycles=state.result.cycles,
            captions=state.captions,
            failure=state.failure,
            fills=fill_words(effect.fills),
            fill_clause=fill_clause(effect.verdict, effect.fills),
        )
        for state in evidence.experiment_states
        if state.result is not None
        for effect in state.result.contrasts
    )


def optimisations(evidence: Evidence, profile: Profile, days: Mapping[str, float]) -> tuple[Optimisation, ...]:
    """Estimate the gain from each toggle that is off in the profile, and from all of them together.

    `days` overrides the estimated days of work, by toggle key.
    """
    off = [key for key, name in FIELD_OF_KEY.items() if key != "d" and _is_off(evidence.toggles, name)]
    own = [each.key for each in own_switches(evidence.end.nodes) if _is_off(evidence.toggles, SWITCH_OF_KEY[each.key])]
    single = [_one(evidence, profile, (key,), days) for key in (*off, *own)]
    return (*single, _one(evidence, profile, tuple(off), days)) if len(off) > 1 else tuple(single)


def _is_off(toggles: Toggles, name: str) -> bool:
    return bool(getattr(toggles, name) == getattr(BASELINE, name))


def _one(evidence: Evidence, profile: Profile, keys: tuple[str, ...], days: Mapping[str, float]) -> Optimisation:
    summary = profile.summary
    found = _experiment(evidence, keys)
    projection = largest_gain(profile.recorded, evidence.settings.model_dump(), keys)
    names = [row.name for row in profile.table.rows]
    acted = {span for key in keys for span in shortened_spans(key, names)}
    share = sum(row.exclusive_share for row in profile.table.rows if row.name in acted)
    measured = _measured(found) if found is not None else None
    ratio = measured.ratio if measured is not None else projection.ratio
    saved = summary.cycle_ms_mean * (1.0 - 1.0 / ratio) if isfinite(ratio) else summary.cycle_ms_mean
    work, risk = _work(keys, days)
    # Invert Amdahl's law: attribute the whole cycle's gain to the affected spans to get their speed-up.
    part = share - (1.0 - 1.0 / ratio if isfinite(ratio) else share)
    speedup = share / part if part > 1e-9 else None
    return Optimisation(
        key="".join(keys),
        name=name_of(keys[0], own_switches(evidence.end.nodes)) if len(keys) == 1 else "all together",
        change=_change(evidence.toggles, keys, found, own_switches(evidence.end.nodes)),
        share=share,
        projected=projection.ratio if isfinite(projection.ratio) else None,
        assumption=projection.assumption if len(keys) == 1 else "each as above, together",
        measured=measured,
        why_different=_why(found, acted)
        if found is not None and abs(projection.ratio / ratio - 1.0) > DIFFERENCE_MAX
        else "",
        days=work,
        risk=risk,
        saved_ms=saved,
        saved_from="measured" if measured is not None else "projected, at most",
        roi=share * 100 * speedup / work if work and speedup is not None and share else None,
        saved_ms_per_day=saved / work if work else None,
    )


def _work(keys: tuple[str, ...], days: Mapping[str, float]) -> tuple[float | None, str]:
    known = {key: days.get(key, DAYS[key][0] if key in DAYS else None) for key in keys}
    if any(value is None for value in known.values()):
        return None, DAYS[keys[0]][1] if len(keys) == 1 and keys[0] in DAYS else ""
    risks = {DAYS[key][1] for key in keys if key in DAYS}
    return sum(value for value in known.values() if value is not None), "medium" if "medium" in risks else "low"


def _change(
    toggles: Toggles, keys: tuple[str, ...], found: ExperimentState | None, switches: Sequence[OwnSwitch]
) -> str:
    """Describe a toggle's change as `before → after`.

    `after` is the value in the experiment `found` or, without an experiment, the value after one key press.
    """
    if len(keys) > 1:
        return " ".join(keys)
    after = found.cells[1] if found is not None else pressed(toggles, keys[0])
    return f"{word_of(toggles, keys[0], switches)} → {word_of(after, keys[0], switches)}"


def _experiment(evidence: Evidence, keys: tuple[str, ...]) -> ExperimentState | None:
    """Return the last completed A/B experiment that measured turning on `keys`, starting from the profile's toggles.

    It may have run in either direction. For one key, it must change only that toggle. For several keys, it must change
    exactly what the all-on preset (key 9) changes.
    """
    # Key 9 also changes toggles that are already on, such as Raft to auto.
    together = pressed(evidence.toggles, "9")
    for measured in reversed(evidence.experiment_states):
        state = from_off_to_on(measured, own_switches(evidence.end.nodes))
        if state.failure or len(state.cells) != 2 or state.result is None or state.condition != evidence.condition:
            continue
        before, after = state.cells
        is_same_change = after == together if len(keys) > 1 else changed_keys(before, after) == keys
        if before == evidence.toggles and is_same_change:
            return state
    return None


def _measured(state: ExperimentState) -> Measured:
    assert state.result is not None
    main = state.result.main
    return Measured(
        fill_harm=fill_harm(main.fills),
        are_fills_sooner=main.fills is not None and main.fills.turned().is_later,
        ratio=main.ratio.ratio,
        low=main.ratio.low,
        high=main.ratio.high,
        first_ms=state.result.cell_ms[0],
        second_ms=state.result.cell_ms[1],
        cycles=state.result.cycles,
        replicates=state.replicates,
        verdict=str(main.verdict),
        captions=state.captions,
    )


def _why(state: ExperimentState, acted: set[str]) -> str:
    """Explain why a gain missed its limit: name the spans of `acted` that kept most time, and others that grew."""
    assert state.result is not None
    spans = state.result.spans
    gaps_ms = {each.name: each.second_own_ms - (0.0 if each.name in acted else each.first_own_ms) for each in spans}
    threshold_ms = 0.05 * sum(map(abs, gaps_ms.values()))
    said = []
    for span in sorted(spans, key=lambda span: -abs(gaps_ms[span.name]))[:SAID_MAX]:
        if abs(gaps_ms[span.name]) >= threshold_ms:
            verb = "kept" if span.name in acted and span.second_own_ms <= span.first_own_ms else "went to"
            said.append(f"{plain_name(span.name)} {verb} {span.second_own_ms:.2f} of {span.first_own_ms:.2f} ms")
    return "; ".join(said)
