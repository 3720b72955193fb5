"""The advice in a report's JSON: the conclusion's next step, the keys to try, and whether a GPU would help."""

from __future__ import annotations

from dataclasses import dataclass, replace

from core.model.loop import SWARM_SPANS, Loop
from core.model.records import SwarmSnapshot
from core.observe.analysis.adviser import Suggestion, advise, untried
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.conclusion import Conclusion
from core.observe.analysis.prediction.gains import predict
from core.observe.analysis.results.change import Context
from core.observe.analysis.results.table import ResultTable
from core.observe.analysis.stages import MATCHING, plain_name
from core.observe.report.evidence import Evidence
from core.observe.report.optimisations import Optimisation
from core.observe.report.profile import Profile
from core.observe.report.results.conclusion import conclusion_text

LEAVE_BELOW = 0.10
"""Share of wall time below which an operation is not worth speeding up."""
GPU_SPEEDUP = 10.0
"""Assumed GPU speed-up of the spans that could use one: the low end of the reference profile's range of 10 to 50."""
GPU_CANDIDATES = ("pattern_matching_dtw", "risk_calculations")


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
    factors = {span: 1 / GPU_SPEEDUP for name in GPU_CANDIDATES for span in SWARM_SPANS.family(name)}
    limit = predict(profile.recorded, profile.recorded, factors).cycle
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


def recommendations(conclusion: Conclusion, loop: Loop) -> tuple[Recommendation, ...]:
    """Return the conclusion's next step, if it has one."""
    text = conclusion_text(conclusion, loop)
    rule = "the largest measured gain from the last setting, or else the largest predicted one"
    return (Recommendation(text.next_step, rule, text.bottleneck),) if text.next_step else ()


def keys_to_try(evidence: Evidence, profile: Profile, found: tuple[Optimisation, ...]) -> tuple[Suggestion, ...]:
    """Return the monitor's advice for the profiled cycles, without the keys that have been measured."""
    measured = {each.key for each in found if each.measured is not None}
    advice = advise(evidence.cycles, profile.table, _snapshot_of(evidence))
    return tuple(each for each in untried(advice, evidence.toggles, table_of(evidence)) if each.key not in measured)


def table_of(evidence: Evidence) -> ResultTable:
    """Return the table of results under the condition of the profiled cycles, without injected faults."""
    links = tuple(CaptionKind.LINK.among(evidence.end.captions))
    return evidence.results.table_of(Context(evidence.condition, links))


def _snapshot_of(evidence: Evidence) -> SwarmSnapshot:
    """Return the session's last state as if it had ended with the profiled cycles."""
    return replace(
        evidence.end,
        toggles=evidence.toggles,
        condition=evidence.condition,
        cycles=evidence.cycles,
        settings=evidence.settings.model_dump(),
    )
