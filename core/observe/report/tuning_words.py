"""A tuning's progress and its two answers as text and JSON, shared by the monitor and the command line."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from core.model.text.plain_text import duration_change, plain
from core.model.toggles import BASELINE, Consensus, OwnSwitch, Toggles, changed_keys, differences, listed, toggles_text
from core.observe.analysis.adviser import Goal
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.ratios import FILL_WORDS, SPEED_WORDS, ratio_text
from core.observe.analysis.tuning.search import Purpose
from core.observe.analysis.tuning.tuner import Answer, Phase, Tuner

_WORDS_OF_GOAL: Final = {Goal.CYCLE: SPEED_WORDS, Goal.FILL: FILL_WORDS}
_EXPLANATIONS: Final = {
    "b": "all decisions of a cycle share one round of votes",
    "s": "smaller messages matter on a narrow link",
    "o": "the nodes judge during the vote, not before it",
    "x": "a lost packet holds up only its own stream",
    "p": "orders no longer wait for each other",
    "c": "the next cycle does not wait for the fills",
}


def activity(tuner: Tuner) -> tuple[str, ...]:
    """Say what `tuner` is doing, in several lengths, the longest first."""
    trial = tuner.trial
    if tuner.finished or tuner.phase is Phase.SETTLING:
        return ("Switching to the best setting.",)
    if trial is None:
        return ("Timing the first setting.",)
    if trial.purpose is Purpose.TOTAL:
        return ("Measuring the first setting against the best.",)
    keys = changed_keys(trial.before, trial.after)
    change = _change(trial.before, trial.after, tuner.switches)
    if trial.purpose is Purpose.NECESSITY:
        return f"Checking whether the gain needs {change}.", f"Checking whether {keys[0]} is needed."
    if trial.after.consensus is Consensus.RAFT and keys == ("m",):
        return "Trying Raft, which trusts every node. It will not stay on.", "Trying Raft, which trusts every node."
    if len(keys) > 1:
        return f"Trying keys that may pay only together: {change}.", f"Trying {listed(keys)} together."
    explanation = _EXPLANATIONS.get(keys[0])
    if explanation is None or keys[0] in changed_keys(BASELINE, trial.before):
        return f"Trying {keys[0]}, {change}.", f"Trying {keys[0]}."
    return f"Trying {keys[0]}, {change}: {explanation}.", f"Trying {keys[0]}, {change}.", f"Trying {keys[0]}."


def experiment_line(tuner: Tuner, state: ExperimentState) -> str:
    """Describe one of a tuning's experiments, such as `batching on: 3.2× faster (2.6–4.3)`."""
    change = _change(state.cells[0], state.cells[1], tuner.switches)
    if len(state.keys) > 2:
        change = " ".join(state.keys)
    if state.result is None:
        return f"{change}: {state.failure}"
    outcome = tuner.outcome_of(state.result)
    loss = ", but orders are lost" if outcome.loses_orders else ""
    return f"{change}: {_gain_text(tuner.goal_of(state.result), outcome.gain)}{loss}"


def answer_sentences(tuner: Tuner) -> list[str]:
    """Return the two answers, each with a line to copy, followed by whatever limits them."""
    best = tuner.best
    byzantine = tuner.best_byzantine
    if tuner.failure and not tuner.has_result:
        return [f"The tuning ended before its first result ({tuner.failure})."]
    if best.toggles == byzantine.toggles:
        lines = [_answer_text("Fastest, and with Byzantine safety", best, tuner)]
    else:
        trust = "trusts every node" if best.toggles.consensus is Consensus.RAFT else "trusts the nodes for most orders"
        lines = [
            _answer_text(f"Fastest, but it {trust}", best, tuner),
            _answer_text("Fastest with Byzantine safety", byzantine, tuner),
        ]
    if tuner.failure:
        lines.append(f"The tuning ended early ({tuner.failure}), so a faster setting may exist.")
    elif best.toggles == tuner.first and not _skipped_keys(tuner):
        lines.insert(0, "Nothing to gain: no key made a clear difference.")
    if keys := _skipped_keys(tuner):
        lines.append(f"There was no time for every trial of {listed(keys)}.")
    if note := _switches_note(tuner):
        lines.append(note)
    if warning := _overload_warning(tuner):
        lines.append(f"Warning: {warning}.")
    return lines


def answers_json(tuner: Tuner) -> dict[str, Any]:
    return {
        "first": {"toggles": toggles_text(tuner.first)},
        "best": _answer_json(tuner.best),
        "best_byzantine": _answer_json(tuner.best_byzantine),
        "failure": tuner.failure,
        "skipped_keys": _skipped_keys(tuner),
        "warning": _overload_warning(tuner),
        "switches_note": _switches_note(tuner),
    }


def _change(before: Toggles, after: Toggles, switches: Sequence[OwnSwitch]) -> str:
    return listed(differences(after, before, switches))


def _gain_text(goal: Goal, gain: PairedRatio) -> str:
    text = ratio_text(gain, _WORDS_OF_GOAL[goal])
    return f"fills {text}" if goal is Goal.FILL else text


def _answer_text(title: str, answer: Answer, tuner: Tuner) -> str:
    if answer.toggles == tuner.first:
        verdict = "the first setting"
    elif answer.gain is None or answer.experiment is None or (result := answer.experiment.result) is None:
        verdict = "not measured against the first setting"
    else:
        verdict = _gain_text(answer.goal, answer.gain)
        fills = result.main.fills
        if answer.goal is Goal.CYCLE:
            verdict += f", {duration_change(*result.cell_ms)}"
            if fills is not None and fills.harm and answer.gain.ratio > 1.0:
                verdict += f", but {fills.harm}"
        elif fills is not None and fills.first.mean_ms and fills.second.mean_ms:
            verdict += f", {duration_change(fills.first.mean_ms, fills.second.mean_ms)}"
    return f"{title}: {verdict}.\n  --toggles {toggles_text(answer.toggles)}"


def _answer_json(answer: Answer) -> dict[str, Any]:
    gain = answer.gain
    return {
        "toggles": toggles_text(answer.toggles),
        "gain": gain and gain.ratio,
        "gain_low": gain and gain.low,
        "gain_high": gain and gain.high,
        "gain_of": answer.goal.name.lower(),
    }


def _switches_note(tuner: Tuner) -> str:
    if tuner.switches and not tuner.tries_switches:
        return "The strategy's switches were left alone, because they might trade this bot; `tradetui tune` tries them."
    changed = {key for each in (tuner.best, tuner.best_byzantine) for key in changed_keys(tuner.first, each.toggles)}
    names = [f"{switch.key} ({plain(switch.name)})" for switch in tuner.switches if switch.key in changed]
    if not names:
        return ""
    return f"Only the speed of {listed(names)} was measured. Before you trade, check that the signals stay the same."


def _skipped_keys(tuner: Tuner) -> list[str]:
    """Return the keys of the trials that lacked time, unless another trial has measured the same keys."""
    measured = {state.keys for state in tuner.experiments if state.result is not None}
    skipped = (changed_keys(trial.before, trial.after) for trial in tuner.skipped)
    return list(dict.fromkeys(key for keys in skipped if keys not in measured for key in keys))


def _overload_warning(tuner: Tuner) -> str:
    return next((each.overload_warning for each in reversed(tuner.experiments) if each.overload_warning), "")
