"""The tuner on an invented swarm with planted gains, about which the adviser is wrong."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.conditions import Condition
from core.model.order_times import OrderTimes
from core.model.toggles import BASELINE, OPTIMISED, Consensus, Toggles, parse_toggles, toggles_text
from core.observe.analysis.adviser import Goal
from core.observe.analysis.experiment_log import from_dict, to_dict
from core.observe.analysis.tuning.search import Purpose
from core.observe.analysis.tuning.tuner import Phase, Tuner
from core.observe.client.tuning import refusal
from core.observe.report.tuning_words import answer_sentences, answers_json
from tests.support.sessions.interleaved import record
from tests.support.sessions.tuning import planted, snapshot_with, tune

pytestmark = pytest.mark.slow
STARTING_AND_STOPPING_S = 15.0


def answers(tuner: Tuner) -> tuple[str, str]:
    return toggles_text(tuner.best.toggles), toggles_text(tuner.best_byzantine.toggles)


def duration_s(tuner: Tuner) -> float:
    return tuner.schedule.since_s(tuner.schedule.started_ns)


def test_both_answers_are_measured_against_the_first_setting_and_the_swarm_stays_byzantine():
    tuner = tune(planted(1_000.0, b=6.0, s=1.5, m=2.0), spread=0.05)
    assert answers(tuner) == ("b,s,m=raft", "b,s")
    assert tuner.toggles_after == tuner.wanted == parse_toggles("b,s")
    assert tuner.experiments[0].keys == ("b",), "the best prediction comes first"
    values = answers_json(tuner)
    for name, gain in (("best", 18.0), ("best_byzantine", 9.0)):
        assert values[name]["gain_low"] < values[name]["gain"] < values[name]["gain_high"]
        assert values[name]["gain"] == pytest.approx(gain, rel=0.1)
    fastest, byzantine = answer_sentences(tuner)
    assert "trusts every node" in fastest
    assert byzantine.endswith("\n  --toggles b,s")
    stored = [from_dict(to_dict(state)) for state in tuner.experiments]
    assert {each.cells for each in stored[-2:]} == {(BASELINE, parse_toggles(text)) for text in answers(tuner)}


def test_a_switch_that_helps_is_taken_and_one_that_harms_is_not():
    tuner = tune(planted(100.0, t=1.5, u=0.7), switches="tu", spread=0.05)
    assert answers(tuner) == ("t", "t")
    assert answer_sentences(tuner)[-1].startswith("Only the speed of t (switch t) was measured.")


def test_the_switches_of_a_bot_are_left_alone():
    tuner = tune(planted(100.0, t=1.5), switches="t", tries_switches=False)
    assert not any("t" in state.keys for state in tuner.experiments)
    assert "left alone" in answer_sentences(tuner)[-1]


def test_a_large_predicted_gain_is_tried_although_new_load_has_used_up_the_time(monkeypatch):
    monkeypatch.setattr(Tuner, "predicted_gains", lambda *_: {"t": 9.0, "b": 5.0})
    cost = planted(2_000.0, t=1.4, b=6.0)
    tuner = tune(cost, switches="t", spread=0.03, load=lambda now_s: 1.0 if now_s < 30.0 else 4.0)
    assert tuner.best_byzantine.toggles.batching


def test_steps_of_ten_seconds_are_refused():
    assert "an hour or more" in refusal(replace(snapshot_with(BASELINE), settings={"pace": "0.1/s"}))


def test_with_nothing_to_gain_it_says_so():
    tuner = tune(planted(100.0))
    assert answer_sentences(tuner)[0].startswith("Nothing to gain")
    assert answers_json(tuner)["best"] | {"gain_of": ""} == {
        "toggles": "baseline", "gain": 1.0, "gain_low": 1.0, "gain_high": 1.0, "gain_of": "",
    }  # fmt: skip


@pytest.mark.full
def test_19_of_20_runs_take_only_the_planted_switch_or_find_nothing():
    nothing = [answer_sentences(tune(planted(40.0), switches="tu", seed=seed))[0] for seed in range(20)]
    assert sum(each.startswith("Nothing to gain") for each in nothing) >= 19
    found = [tune(planted(40.0, t=1.5, u=0.7), switches="tu", seed=seed).best.toggles for seed in range(20)]
    assert all(each.switch_t and not each.switch_u for each in found)


@pytest.mark.parametrize(
    ("gains", "switches", "expected"),
    [({"pc": 2.0}, "", "p,c"), ({"t": 0.8, "u": 0.8, "tu": 3.0}, "tu", "t,u")],
)
def test_keys_that_pay_only_together_are_found_without_the_others(gains, switches, expected):
    assert answers(tune(planted(100.0, **gains), switches=switches, spread=0.03)) == (expected, expected)


def test_optimistic_execution_is_judged_in_each_mode():
    assert answers(tune(planted(400.0, b=4.0, o=1.3, m=2.0, om=0.65), spread=0.03)) == ("b,m=raft", "b,o")


def test_from_auto_mode_a_harmful_key_is_switched_off_and_the_price_of_safety_is_stated():
    first = parse_toggles("b,c,m=auto")
    cost = planted(400.0, b=4.0, c=0.7)
    factors = {Consensus.BFT: 2.0, Consensus.AUTO: 1.0, Consensus.RAFT: 0.7}
    tuner = tune(lambda toggles: cost(toggles) * factors[toggles.consensus], first=first, spread=0.03)
    assert answers(tuner) == ("b,m=raft", "b")
    assert tuner.best_byzantine.gain.high < 1.0
    assert tuner.toggles_after == parse_toggles("b,m=auto")


@pytest.mark.parametrize("first_s", [2.0, 5.0])
def test_slow_first_cycles_leave_time_for_both_answers(first_s):
    tuner = tune(planted(1e3 * first_s, b=7.0, p=1.5, c=1.5, o=1.4, m=2.0), spread=0.05)
    assert duration_s(tuner) + STARTING_AND_STOPPING_S < 180.0
    assert tuner.best.gain.ratio == pytest.approx(44.1, rel=0.2)
    assert tuner.best_byzantine.gain.ratio == pytest.approx(22.05, rel=0.2)


@pytest.mark.parametrize("slow_from_s", [0.0, 60.0])
def test_three_minutes_hold_if_cycles_take_many_seconds(slow_from_s):
    tuner = tune(planted(1_000.0, b=2.0), spread=0.03, load=lambda now_s: 1.0 if now_s < slow_from_s else 12.0)
    assert duration_s(tuner) + STARTING_AND_STOPPING_S < 180.0
    assert "its time was up" in " ".join(answer_sentences(tuner))
    assert tuner.toggles_after.batching == (slow_from_s > 0.0)


def test_no_setting_is_called_the_fastest_before_the_first_result():
    tuner = tune(planted(100.0), until=lambda tuner: tuner.phase is Phase.SEARCHING)
    tuner.give_up("stopped by hand")
    assert answer_sentences(tuner) == ["The tuning ended before its first result (stopped by hand)."]


def test_a_tenfold_gain_is_found_under_load_that_comes_and_goes():
    tuner = tune(planted(500.0, b=5.0, c=2.0), spread=0.3, load=lambda now_s: 3.0 if now_s % 14.0 < 7.0 else 1.0)
    assert duration_s(tuner) + STARTING_AND_STOPPING_S < 180.0
    assert 3.0 < tuner.best_byzantine.gain.low < 10.0 < tuner.best_byzantine.gain.high


def test_on_a_paced_market_the_time_to_the_fill_decides():
    fill_ms = planted(80.0, p=2.0, c=0.8)
    tuner = tune(planted(50.0, c=2.0), step_s=0.25, orders=lambda toggles: OrderTimes((fill_ms(toggles),)))
    assert answers(tuner) == ("p", "p")
    assert (tuner.best.goal, tuner.best.gain.ratio) == (Goal.FILL, pytest.approx(2.0))


def test_a_key_that_loses_orders_is_not_taken():
    def orders(toggles: Toggles) -> OrderTimes:
        return OrderTimes(expired_ms=(8_000.0,)) if toggles.async_confirmation else OrderTimes((50.0,))

    assert answers(tune(planted(300.0, b=2.0, c=2.0), orders=orders, spread=0.03)) == ("b", "b")


def test_an_interruption_during_the_trial_of_raft_keeps_the_confirmed_keys_and_byzantine_mode():
    def runs_raft(tuner: Tuner) -> bool:
        return tuner.wanted.consensus is Consensus.RAFT and tuner.trial.purpose is Purpose.CONSENSUS

    tuner = tune(planted(600.0, b=4.0, m=2.0), spread=0.03, until=runs_raft)
    tuner.give_up("stopped by hand")
    assert tuner.toggles_after == tuner.best.toggles == parse_toggles("b")
    assert answers_json(tuner)["best"]["gain"] is None
    assert "ended early (stopped by hand)" in answer_sentences(tuner)[-1]


def test_cycles_with_uncompiled_kernels_take_none_of_the_time_and_a_new_condition_ends_the_tuning():
    tuner = Tuner(snapshot_with(OPTIMISED))
    for cycle in range(1, 100):
        tuner.observe(replace(record(cycle, 1e3, OPTIMISED), started_ns=cycle * 10**9, numpy_kernels=2))
    assert (tuner.phase, duration_s(tuner)) == (Phase.WATCHING, 0.0)
    tuner.observe(replace(record(100, 1e3, OPTIMISED), condition=Condition.REGION))
    assert (tuner.finished, tuner.toggles_after) == (True, OPTIMISED)
    assert "condition changed" in tuner.failure
