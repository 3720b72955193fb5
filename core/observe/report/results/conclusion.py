"""Puts a session's conclusion into words. Screen 2, the report and the terminal all show these sentences."""

from __future__ import annotations

from dataclasses import astuple, dataclass
from math import prod
from typing import Final

from core.model.loop import UNTIMED, Loop, short_names
from core.model.text.plain_text import duration, duration_change, plain
from core.model.toggles import Consensus, changed_keys, listed
from core.observe.analysis.adviser import Goal, Suggestion
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.conclusion import Conclusion, Halving
from core.observe.analysis.experiments.fills import fill_time_text
from core.observe.analysis.ratios import change_text, factor_text
from core.observe.analysis.results.change import UNDISTURBED
from core.observe.analysis.results.measures import Basis, Gain
from core.observe.analysis.results.table import ResultRow
from core.observe.analysis.stages import STAGES, own_time_name
from core.observe.report.results.row_text import OVERLOADED, ResultWords, context_text, speed_text
from core.observe.report.toggle_names import option_name

KEYS_NAMED: Final = 3
ROUGH_FACTOR_MIN: Final = 2.0
_UNTIMED_CODE: Final = "code outside the timed stages"


@dataclass(frozen=True, slots=True, kw_only=True)
class ConclusionText:
    """The parts of a conclusion, the most important first. A part is empty if there is nothing to say."""

    total: str = ""
    warning: str = ""
    overload: str = ""
    keys: str = ""
    bottleneck: str = ""
    next_step: str = ""
    basis: str = ""
    """The settings, and how the total was measured."""
    fills: str = ""

    @property
    def sentences(self) -> tuple[str, ...]:
        return tuple(filter(None, astuple(self)))


def conclusion_text(conclusion: Conclusion, loop: Loop) -> ConclusionText:
    """Return the conclusion in plain text, which is safe to print."""
    if not conclusion.cycles:
        return ConclusionText()
    words = ResultWords(conclusion.table, loop)
    bottleneck = ""
    if conclusion.bottleneck is not None:
        stage = _stage_name(conclusion.bottleneck.span, loop)
        verb = "is" if conclusion.total is None else "is now"
        bottleneck = f"The bottleneck {verb} {stage}: {conclusion.bottleneck.share:.0%} of the cycle."
    fills = _fill_change(conclusion.total)
    return ConclusionText(
        total=_total(conclusion, loop),
        warning=_warning(conclusion),
        overload=OVERLOADED if conclusion.is_overloaded else "",
        keys=_keys(conclusion, words),
        bottleneck=bottleneck,
        next_step=_next_step(conclusion, words),
        basis=_basis(conclusion, words),
        fills=f"Mean time to the fill: {fills}." if fills and _runs_flat_out(conclusion, loop) else "",
    )


def _total(conclusion: Conclusion, loop: Loop) -> str:
    total = conclusion.total
    if total is None or not total.before.cycle_ms or not total.after.cycle_ms:
        return ""
    before_ms = total.before.cycle_ms
    after_ms = total.after.cycle_ms
    figures = f"cycle {duration_change(before_ms, after_ms)}"
    if _runs_flat_out(conclusion, loop):
        figures += f", {_rate(before_ms)} → {_rate(after_ms)} cycles/s"
    elif fills := _fill_change(total):
        figures += f", to the fill {fills}"
    return f"Total: {_verdict(total)}, {figures}."


def _verdict(total: Gain) -> str:
    """State the total with its interval. A large quotient of the two times is stated even if it is not certain."""
    before_ms = total.before.cycle_ms
    after_ms = total.after.cycle_ms
    factor = max(before_ms, after_ms) / min(before_ms, after_ms)
    if total.is_settled or factor < ROUGH_FACTOR_MIN:
        return speed_text(total)
    estimate = f"about {_estimate(factor)} {'faster' if after_ms < before_ms else 'slower'}"
    return estimate if total.interval is None else f"{estimate}, but {speed_text(total)}"


def _runs_flat_out(conclusion: Conclusion, loop: Loop) -> bool:
    """Return whether the cycle time sets the throughput. A pace, a live market or a program has its own rhythm."""
    record = conclusion.cycles[-1]
    return loop.is_swarm and record.bars_ms is None and record.late_ms is None


def _rate(cycle_ms: float) -> str:
    rate = 1e3 / cycle_ms
    return f"{rate:,.0f}" if rate >= 99.95 else f"{rate:#.3g}"


def _estimate(factor: float) -> str:
    decimals = 0 if factor >= 10.0 else 1 if factor >= 1.5 else 2
    return f"{factor:.{decimals}f}×"


def _warning(conclusion: Conclusion) -> str:
    total = conclusion.total
    if total is None:
        return ""
    clauses = [total.harm] if total.harm else []
    if total.interval is None:
        clauses.append("kernels were still compiling" if total.is_compiling else "too few cycles for an interval")
    if conclusion.has_load_changed:
        clauses.append("the machine's load changed, so the total is rough")
    if conclusion.has_drifted:
        clauses.append(f"the latest cycles took {duration(conclusion.cycle_ms)}")
    return f"Note: {'; '.join(clauses)}." if clauses else ""


def _keys(conclusion: Conclusion, words: ResultWords) -> str:
    """Name the keys that gave the total, and count or name the other keys that changed."""
    total = conclusion.total
    if total is None:
        return ""
    changed = changed_keys(conclusion.first, conclusion.last)
    named = conclusion.keys[:KEYS_NAMED]
    others = [key for key in changed if not any(key in row.keys for row in named)]
    is_one_step = len(changed) == 1 or any(row.keys == changed for row in named)
    explained_ms = total.before.cycle_ms / prod(row.clear_ratio for row in conclusion.keys)
    others_gain_more = bool(others and named) and explained_ms > named[0].clear_ratio * total.after.cycle_ms
    if is_one_step or not named or others_gain_more or total.after.cycle_ms >= total.before.cycle_ms:
        return f"Changed: {words.change_name(conclusion.first, conclusion.last)}."
    gains = [_key_gain(row, words) for row in named]
    rest = f" Also changed: {', '.join(others)}." if others else ""
    return f"Largest {'gains' if len(gains) > 1 else 'gain'}: {listed(gains)}.{rest}"


def _key_gain(row: ResultRow, words: ResultWords) -> str:
    assert row.interval is not None
    if len(row.keys) > 1:
        return f"{words.label(row)} ({factor_text(row.interval)})"
    (key,) = row.keys
    return f"{option_name(row.toggles, key, words.loop.switches)} (key {key}, {factor_text(row.interval)})"


def _stage_name(span: str, loop: Loop) -> str:
    if span == UNTIMED:
        return _UNTIMED_CODE
    return STAGES[span].name if loop.is_swarm else plain(short_names(loop.spans).get(span, span))


def _next_step(conclusion: Conclusion, words: ResultWords) -> str:
    match step := conclusion.next_step:
        case Suggestion():
            effect = "faster" if step.goal is Goal.CYCLE else "sooner fills"
            return f"Next: press {step.key} to {step.purpose} (predicted: {_estimate(step.gain)} {effect})."
        case ResultRow(interval=PairedRatio() as interval):
            gives_up_safety = "m" in step.keys and step.toggles.consensus is not Consensus.BFT
            caveat = " Raft trusts every node." if gives_up_safety else ""
            return f"Next: switch to {words.label(step)} (measured: {change_text(interval)}).{caveat}"
        case Halving():
            part = _UNTIMED_CODE if step.span == UNTIMED else plain(own_time_name(step.span))
            return f"Next: optimise {part} (predicted: {step.gain.in_words()} faster if it is halved)."
    return ""


def _basis(conclusion: Conclusion, words: ResultWords) -> str:
    context = conclusion.table.context
    under = "" if context == UNDISTURBED else f", {context_text(context)}"
    last = words.name(conclusion.last)
    total = conclusion.total
    if total is None:
        cycle_ms = conclusion.cycle_ms
        rate = f" ({_rate(cycle_ms)} cycles/s)" if cycle_ms and _runs_flat_out(conclusion, words.loop) else ""
        return f"A cycle takes {duration(cycle_ms)}{rate} with {last}{under}."
    method = "by experiment" if total.basis is Basis.EXPERIMENT else "by their cycles"
    return f"The total compares {words.name(conclusion.first)} with {last}, {method}{under}."


def _fill_change(total: Gain | None) -> str:
    sides = () if total is None else (total.before.orders, total.after.orders)
    if not sides or any(orders is None or orders.mean_ms is None for orders in sides):
        return ""
    return " → ".join(fill_time_text(orders, duration) for orders in sides)
