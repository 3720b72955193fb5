"""Computes all values of a report, before anything is laid out."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any

from core.model.hangs import hangs_json
from core.model.spans import NAMES, ROOT
from core.model.text.formats import TimeForm, format_time
from core.model.trade_changes import changes_to_dict
from core.observe.client.swarm_facts import instruments_out
from core.observe.ledger.bot_results import BotResults
from core.observe.ledger.profit import EquityCurve
from core.observe.report.evidence import Evidence
from core.observe.report.in_short import experiments, headline
from core.observe.report.optimisations import MeasuredContrast, Optimisation, measured_contrasts, optimisations
from core.observe.report.profile import Profile, Verdict, make_profile, summary_of_all, verdict_of
from core.observe.report.promptness import promptness_to_dict
from core.observe.report.recommendations import GpuVerdict, gpu_verdict, keys_to_try, recommendations
from core.observe.report.reference import ReferenceProfile, known_flaws, reference_profile
from core.observe.report.results.document import results_values


@dataclass(frozen=True, slots=True)
class ComparedSpan:
    """One span in this session and in the reference profile: ms per cycle, shares of wall time, and verdicts."""

    name: str
    reference_ms: float
    ms: float
    reference_inclusive_share: float
    inclusive_share: float
    reference_exclusive_share: float
    exclusive_share: float
    reference_verdict: Verdict
    verdict: Verdict


@dataclass(frozen=True, slots=True)
class Report:
    evidence: Evidence
    made: str
    profile: Profile
    optimisations: tuple[Optimisation, ...]
    experiments: tuple[MeasuredContrast, ...]
    """Every ratio that the session's experiments measured, whatever settings they started from."""
    gpu: GpuVerdict
    compared: tuple[ComparedSpan, ...]
    flaws: tuple[str, ...]
    earned: EquityCurve | None = None
    """The equity curve; None if it could not be computed from the session's records."""
    bot: BotResults | None = None
    """The results over all the bot's sessions; None if its ledger could not be read."""
    has_own_days: bool = False
    """True if the user estimated the days of work for any optimisation."""


def make_report(
    evidence: Evidence,
    days: Mapping[str, float],
    earned: EquityCurve | None = None,
    bot: BotResults | None = None,
) -> Report:
    """Compute a session's performance report.
    `days` estimates the working days to implement each optimisation, by toggle key; it overrides the defaults."""
    profile = make_profile(evidence)
    found = optimisations(evidence, profile, days)
    reference = reference_profile()
    return Report(
        evidence=evidence,
        made=format_time(time.time_ns(), TimeForm.MINUTE, with_zone=False),
        profile=profile,
        optimisations=found,
        experiments=measured_contrasts(evidence),
        gpu=gpu_verdict(profile),
        compared=_compared(profile, reference),
        flaws=known_flaws(reference),
        earned=earned,
        bot=bot,
        has_own_days=bool(days),
    )


def _compared(profile: Profile, reference: ReferenceProfile) -> tuple[ComparedSpan, ...]:
    n = profile.summary.cycles
    rows = {row.name: row for row in profile.table.rows}
    found = []
    for name in (*NAMES, "untimed"):
        own = reference.exclusive_ms(name) / reference.wall_ms
        total = reference.total_ms.get(name, reference.exclusive_ms(name))
        ours = rows[name]
        found.append(
            ComparedSpan(
                name=name,
                reference_ms=total / reference.cycles,
                ms=ours.inclusive_ms / n,
                reference_inclusive_share=total / reference.wall_ms,
                inclusive_share=ours.inclusive_ms / profile.table.wall_ms,
                reference_exclusive_share=own,
                exclusive_share=ours.exclusive_share,
                reference_verdict=verdict_of(own),
                verdict=verdict_of(ours.exclusive_share),
            )
        )
    return tuple(each for each in found if each.name != ROOT) + tuple(each for each in found if each.name == ROOT)


def trading_fields(earned: EquityCurve | None, bot: BotResults | None) -> dict[str, Any]:
    """Return the JSON fields on what the session earned, and on what its bot earned in all sessions."""
    return {
        "earned": None if earned is None else _earned_figures(earned),
        "bot": None if bot is None else bot.to_dict(),
    }


def _earned_figures(earned: EquityCurve) -> dict[str, float]:
    """Return an equity curve's key figures: money in the quote currency, ratios as fractions of equity."""
    first, last = earned.starting_equity or float(earned.equity[0]), float(earned.equity[-1])
    exposure = earned.exposure / earned.equity
    return {
        "steps": len(earned.steps),
        "final_equity": last,
        "profit": last - first,
        "return": last / first - 1.0,
        "sharpe_ratio": earned.sharpe_ratio,
        "drawdown_max": float(earned.drawdown.max()),
        "exposure_mean": float(exposure.mean()),
        "exposure_max": float(exposure.max()),
        "time_in_market": earned.time_in_market,
        "turnover": float(earned.turnover[-1]),
        "fees": float(earned.fees[-1]),
    }


def under_what(evidence: Evidence) -> dict[str, str]:
    """Describe the conditions under which a report's figures were measured, as labels and texts."""
    machine = evidence.machine
    defaults = type(evidence.settings).model_fields
    changed = {
        name: value
        for name, value in evidence.settings.model_dump().items()
        if value != defaults[name].default and name != "toggles"
    }
    cut = "" if evidence.cycles_read == evidence.cycles_recorded else f", of {evidence.cycles_recorded:,} recorded"
    damaged = evidence.experiments_damaged
    skipped = {"experiments": f"{damaged} truncated in experiments.jsonl and skipped"} if damaged else {}
    out = "; ".join(f"{each.symbol} is {each.state} ({each.reason})" for each in instruments_out(evidence.end))
    return {
        "session": evidence.session,
        "market": evidence.market,
        **({"not traded at the end": f"{out}; positions in these are valued at stale prices"} if out else {}),
        "toggles": evidence.in_words(evidence.toggles),
        "cycles": f"{len(evidence.cycles):,} under these toggles, of {evidence.cycles_read:,} read{cut};"
        " excludes the first 3 after each switch and any that ran before all kernels were compiled",
        "captions": ", ".join(evidence.caption_history.told(evidence.cycles)) or "none",
        "settings": ", ".join(f"{name} = {value}" for name, value in changed.items()) or "all defaults",
        "machine": (
            f"{machine['processor']}, {machine['cores']} cores, Python {machine['python']}, {machine['system']}"
            if machine
            else "not recorded by this session"
        ),
        "intervals": "95 % for experiments; the scatter of shares and medians comes from resampling these cycles in"
        " blocks, and another run can differ by much more",
        **skipped,
    }


def to_dict(report: Report) -> dict[str, Any]:
    """Convert the report to JSON values. Times are in ms, shares are 0 to 1, and a ratio above 1 means faster."""
    evidence, profile = report.evidence, report.profile
    return {
        "session": evidence.session,
        "made": report.made,
        "machine": evidence.machine,
        "settings": evidence.settings.model_dump(),
        "captions": list(evidence.captions),
        "condition": evidence.condition.value,
        "cycles_under_captions": evidence.caption_history.cycles_under(evidence.cycles),
        "toggles": evidence.toggles.as_dict(),
        "confidence": 0.95,
        "in_short": {"headline": headline(evidence), "experiments": list(experiments(evidence))},
        "summary_of_all_toggles": asdict(summary_of_all(evidence)),  # the totals of `run` and `verify`
        "summary": asdict(profile.summary),  # only the profiled cycles, without warm-up
        **promptness_to_dict(evidence),
        "ranking": [asdict(row) for row in profile.ranking],
        "steps": [asdict(step) for step in profile.steps],
        "quic": asdict(profile.quic),
        "kernels": [asdict(kernel) for kernel in profile.kernels],
        "settings_that_ran": [asdict(setting) for setting in profile.settings],
        "results": results_values(evidence.results, evidence.end.loop),
        "optimisations": [asdict(each) for each in report.optimisations],
        "experiments": [asdict(each) for each in report.experiments],
        "keys_to_try": [asdict(each) for each in keys_to_try(evidence, profile, report.optimisations)],
        "recommendations": [asdict(each) for each in recommendations(evidence.conclusion, evidence.end.loop)],
        "gpu": asdict(report.gpu),
        **trading_fields(report.earned, report.bot),
        "instruments_not_traded": [each.as_dict() for each in instruments_out(evidence.end)],
        "hangs": hangs_json(evidence.end.hangs),
        "changes": {**changes_to_dict(evidence.changes), "complete": evidence.are_changes_complete},
        "reference": {"rows": [asdict(row) for row in report.compared], "known_flaws": list(report.flaws)},
    }
