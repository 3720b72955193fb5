"""Derives recommendations from a profile; each names the rule that produced it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from core.model.conditions import Condition
from core.model.loop import UNTIMED
from core.model.records import SwarmSnapshot
from core.model.toggles import pressed
from core.observe.analysis.adviser import FILL_GAIN_MIN, GAIN_MIN, Goal, Suggestion, advise, estimate_gains, untried
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.interleaved import SpeedVerdict
from core.observe.analysis.key_conditions import condition_to_try, unmet_condition
from core.observe.analysis.overload import OVERLOAD_CAPTION
from core.observe.analysis.results.change import SAME_LOAD_RATIO, Context
from core.observe.analysis.results.measures import Gain
from core.observe.analysis.results.table import ResultTable
from core.observe.analysis.stages import MATCHING, plain_name
from core.observe.analysis.what_if import amdahl
from core.observe.report.evidence import Evidence
from core.observe.report.optimisations import Measured, Optimisation, gain_words
from core.observe.report.overload import overload_of
from core.observe.report.periods import mixed_periods_text
from core.observe.report.profile import Profile

LEAVE_BELOW = 0.10
"""Share of wall time below which an operation is not worth speeding up."""
GPU_SPEEDUP = 10.0
"""Assumed GPU speed-up of the spans that could use one: the low end of the reference profile's range of 10 to 50."""
GPU_CANDIDATES = ("pattern_matching_dtw", "risk_calculations")
TAIL_MAX = 3.0
UNTIMED_MAX = 0.10
CYCLES_WANTED = 100


@dataclass(frozen=True, slots=True)
class Recommendation:
    """A piece of advice, the rule that produced it, and the figures that triggered the rule."""

    text: str
    rule: str
    evidence: str


@dataclass(frozen=True, slots=True)
class GpuVerdict:
    """Whether a GPU is worthwhile.
    `limit` is the speed-up of the whole cycle if the spans in `GPU_CANDIDATES` ran `GPU_SPEEDUP` times as fast."""

    warranted: bool
    text: str
    share: float
    limit: float


def gpu_verdict(profile: Profile) -> GpuVerdict:
    """Recommend a GPU only if consensus takes under 10 % of the cycle and the `GPU_CANDIDATES` take 10 % or more."""
    share = sum(profile.share(name) for name in GPU_CANDIDATES)
    limit = amdahl(share, GPU_SPEEDUP)
    quic = profile.quic.share
    candidates = f"{plain_name(MATCHING.span)} and risk are {share:.1%}"
    reasons = []
    if quic >= LEAVE_BELOW:
        reasons.append(f"consensus is {quic:.1%} of the cycle, and no GPU speeds it up")
    if share < LEAVE_BELOW:
        reasons.append(candidates)
    outcome = f"at {GPU_SPEEDUP:g} times their speed a cycle would be {limit:.2f} times as fast"
    if reasons:
        return GpuVerdict(False, f"Not warranted: {'; '.join(reasons)}; {outcome}.", share, limit)
    return GpuVerdict(True, f"Warranted: consensus is {quic:.1%}, {candidates}; {outcome}.", share, limit)


def recommendations(
    evidence: Evidence, profile: Profile, found: tuple[Optimisation, ...], *, has_samples: bool = False
) -> tuple[Recommendation, ...]:
    """Apply all rules: first those about the data, then the key to try next, then about each toggle and span.

    `has_samples` is true if the key `e` has already profiled the session.
    """
    snapshot = _snapshot_of(evidence)
    advice = keys_to_try(evidence, profile, found)
    gains = estimate_gains(evidence.cycles, profile.table, snapshot)
    results = list(_about_the_data(evidence, profile, has_samples=has_samples))
    for index, each in enumerate(advice):
        opening = "Also try" if index else "Try next"
        results.append(
            Recommendation(
                f"{opening}: press {each.key} to {each.purpose}."
                f" To measure it: tradetui experiment {each.key} --attach.",
                f"estimated gain of {GAIN_MIN:g} or more without later fills, the largest first",
                f"{each.goal}: estimated {each.gain:.1f} × as fast",
            )
        )
    advised = {each.key for each in advice}
    for optimisation in found:
        if measured := _measurement(evidence, optimisation):
            results.append(_about_a_measurement(optimisation, measured))
        elif optimisation.key not in advised:
            tried = evidence.results.conditions_tried(optimisation.key)
            results.append(_about_another_toggle(optimisation, gains.get(optimisation.key), snapshot, tried=tried))
    return (*results, *_about_spans(evidence, profile))


def keys_to_try(evidence: Evidence, profile: Profile, found: tuple[Optimisation, ...]) -> tuple[Suggestion, ...]:
    """Return the monitor's advice for the profiled cycles, without the keys that have been measured."""
    measured = {each.key for each in found if each.measured is not None}
    advice = advise(evidence.cycles, profile.table, _snapshot_of(evidence))
    return tuple(each for each in untried(advice, evidence.toggles, table_of(evidence)) if each.key not in measured)


def table_of(evidence: Evidence) -> ResultTable:
    """Return the table of results under the condition of the profiled cycles, without injected faults."""
    links = tuple(CaptionKind.LINK.among(evidence.end.captions))
    return evidence.results.table_of(Context(evidence.condition, links))


def _measurement(evidence: Evidence, each: Optimisation) -> Measured | None:
    """Return the experiment that started from the profiled setting, or else the table's result for the same change."""
    if each.measured is not None:
        return each.measured
    row = table_of(evidence).measurement_of(evidence.toggles, pressed(evidence.toggles, _key_of(each)))
    return None if row is None or row.gain is None else _as_measured(row.gain)


def _as_measured(gain: Gain) -> Measured:
    assert gain.interval is not None
    return Measured(
        ratio=gain.interval.ratio,
        low=gain.interval.low,
        high=gain.interval.high,
        first_ms=gain.before.cycle_ms,
        second_ms=gain.after.cycle_ms,
        cycles=gain.cycles,
        replicates=0,
        verdict=SpeedVerdict.NO_DIFFERENCE if gain.is_tight else "",
        captions=(OVERLOAD_CAPTION,) if gain.is_overloaded else (),
        fill_harm=gain.harm,
        are_fills_sooner=gain.are_fills_sooner,
    )


def _has_paid(measured: Measured) -> bool:
    is_only_sooner = measured.are_fills_sooner and measured.high >= 1.0
    return not measured.fill_harm and (measured.low > 1.0 or is_only_sooner)


def _snapshot_of(evidence: Evidence) -> SwarmSnapshot:
    """Return the session's last state as if it had ended with the profiled cycles."""
    return replace(
        evidence.end,
        toggles=evidence.toggles,
        condition=evidence.condition,
        cycles=evidence.cycles,
        settings=evidence.settings.model_dump(),
    )


def _about_the_data(evidence: Evidence, profile: Profile, *, has_samples: bool) -> Iterator[Recommendation]:
    summary = profile.summary
    overload = overload_of(evidence.end)
    if overload is not None and overload.is_prevailing:
        yield Recommendation(
            "Free a CPU and measure again before you tune a stage.",
            f"half of the cycles or more ran on an {OVERLOAD_CAPTION}",
            f"they waited {overload.waiting_share:.0%} of their time for a CPU",
        )
    if mixed := mixed_periods_text(evidence.cycles):
        yield Recommendation(
            "Compare times only within a row of the table of results.",
            f"periods of one setting differ by a factor of over {SAME_LOAD_RATIO:g}",
            mixed,
        )
    if summary.cycles < CYCLES_WANTED:
        yield Recommendation(
            "Record a longer session before you decide anything.",
            f"fewer than {CYCLES_WANTED} cycles under one setting",
            f"{summary.cycles} cycles",
        )
    untimed = profile.table.untimed.exclusive_share
    if untimed >= UNTIMED_MAX and not has_samples:
        other = f"“{plain_name(UNTIMED)}”"
        yield Recommendation(
            f"Find out what takes the time in {other}: export a profile (key e).",
            f"{other} at {UNTIMED_MAX:.0%} or more",
            f"{untimed:.1%} of the cycle",
        )
    if summary.cycle_ms_p99 >= TAIL_MAX * summary.cycle_ms_p50:
        yield Recommendation(
            "Look at the slow cycles, not only at the median.",
            f"p99 at {TAIL_MAX:g} times p50 or more",
            f"p50 {summary.cycle_ms_p50:.2f} ms, p99 {summary.cycle_ms_p99:.2f} ms",
        )


def _key_of(each: Optimisation) -> str:
    return each.key if len(each.key) == 1 else "9"


def _about_a_measurement(each: Optimisation, measured: Measured) -> Recommendation:
    key = _key_of(each)
    faults = CaptionKind.FAULT.among(measured.captions)  # the result may not hold without them
    figures = ", ".join([gain_words(measured), f"{measured.cycles} cycles", *faults])
    if CaptionKind.OVERLOAD.among(measured.captions):
        advice = f"Measure {each.name} again with less load: tradetui experiment {key} --attach."
        return Recommendation(advice, f"measured on an {OVERLOAD_CAPTION}", figures)
    if measured.high < 1.0:
        return Recommendation(f"Leave {each.name} off.", "measured, interval below 1", figures)
    if measured.fill_harm:
        return Recommendation(f"Leave {each.name} off: {measured.fill_harm}.", "measured, fills later or lost", figures)
    if _has_paid(measured):
        rule = "measured, interval above 1" if measured.low > 1.0 else "measured, fills sooner"
        return Recommendation(f"Switch {each.name} on (key {key}).", rule, figures)
    advice = f"Leave {each.name} as it is: no difference was shown."
    return Recommendation(advice, "measured, interval includes 1", figures)


def _about_another_toggle(
    each: Optimisation, gains: dict[Goal, float] | None, snapshot: SwarmSnapshot, *, tried: frozenset[Condition]
) -> Recommendation:
    """Explain why a toggle is not advised. Without an estimate, as for a strategy's switch, use its projection."""
    key = _key_of(each)
    after = replace(snapshot, toggles=pressed(snapshot.toggles, key))
    no_gain = f"Expect little from {each.name} with these settings. {condition_to_try(key, after, tried)}".strip()
    if gains is not None:
        figures = ", ".join(f"{goal} {gain:.2f} ×" for goal, gain in gains.items())
        if gains[Goal.FILL] < FILL_GAIN_MIN:
            advice = f"Leave {each.name} off if fills matter more than cycles per second."
            return Recommendation(advice, "estimated to delay fills", figures)
        return Recommendation(no_gain, f"estimated gain under {GAIN_MIN:g}", figures)
    if reason := unmet_condition(key, after):
        return Recommendation(no_gain, "its condition is not met", reason)
    limit = "no limit" if each.projected is None else f"at most {each.projected:.2f} ×"
    if each.projected is not None and each.projected < GAIN_MIN:
        return Recommendation(no_gain, f"projection under {GAIN_MIN:g}", limit)
    advice = f"Measure {each.name}: tradetui experiment {key} --attach."
    return Recommendation(advice, f"not measured here, projection at {GAIN_MIN:g} or more", limit)


def _about_spans(evidence: Evidence, profile: Profile) -> Iterator[Recommendation]:
    dtw = profile.share("pattern_matching_dtw")
    rule = f"DTW under {LEAVE_BELOW:.0%} of wall time: leave it"
    if 0.0 < dtw < LEAVE_BELOW:
        yield Recommendation(f"Leave {plain_name(MATCHING.span)} alone.", rule, f"{dtw:.1%}")
    serialization = profile.share("quic_message_serialization")
    if serialization < 0.01:
        yield Recommendation(
            "Do not look for a faster codec.", "serialization under 1 % of wall time", f"{serialization:.2%}"
        )
    if profile.quic.decisions_per_round <= 1.0 and evidence.toggles.batching:
        yield Recommendation(
            "Batching is on but does not combine decisions: check the batch policy.",
            "batching on, at most one decision per round",
            f"{profile.quic.decisions_per_round:.2f} decisions per round",
        )
