"""The key to try next, judged by what each key gained on a real swarm."""

from __future__ import annotations

from dataclasses import replace
from itertools import groupby

import pytest

from core.model.order_times import OrderTimes
from core.model.toggles import BASELINE, OPTIMISED, pressed
from core.observe.analysis.adviser import AdviceTracker, Goal, advise, estimate_gains
from core.observe.analysis.statistics import span_table
from core.observe.analysis.what_if import what_if
from tests.support.recorded.key_gains import combinations, measured_gain, snapshot_of
from tests.support.tui.fixtures import FakeSession


def advice_for(snapshot):
    return advise(snapshot.cycles, span_table(snapshot.cycles), snapshot)


def keys_for(snapshot, **changes):
    return [each.key for each in advice_for(replace(snapshot, **changes))]


def candidates(name):
    return [key for key in combinations()[name]["cycle_ms"] if key]


@pytest.mark.parametrize("name", combinations())
def test_the_advised_key_gains_nearly_as_much_as_the_best_that_keeps_fills_prompt(name):
    key = keys_for(snapshot_of(name), settings={"pattern_count": 1_000, "rules": 5})[0]
    prompt = [each for each in candidates(name) if measured_gain(name, each, "fill_ms") >= 0.95]
    assert key in prompt
    assert measured_gain(name, key) >= 0.8 * max(measured_gain(name, each) for each in prompt)


@pytest.mark.parametrize("name", combinations())
def test_no_estimate_exceeds_its_upper_limit(name):
    snapshot = snapshot_of(name)
    cycles = snapshot.cycles
    table = span_table(cycles)
    for key, gains in estimate_gains(cycles, table, snapshot).items():
        assert gains[Goal.CYCLE] <= what_if(cycles, snapshot.settings, [key]).ratio


@pytest.mark.parametrize("name", combinations())
def test_under_a_pace_the_time_to_the_fill_decides(name):
    best = advice_for(snapshot_of(name, late_ms=0.0))[0]
    gains = {key: measured_gain(name, key, "fill_ms") for key in candidates(name)}
    assert best.goal is Goal.FILL
    assert gains[best.key] >= 0.8 * max(gains.values())


@pytest.mark.parametrize("name", ["b,p@SLOW_EXCHANGE", "b,s,m=raft,p@NONE", "b,s,p@NONE"])
def test_a_shorter_cycle_is_not_advised_at_the_cost_of_fills(name):
    assert measured_gain(name, "c") > 1.1 > 0.9 > measured_gain(name, "c", "fill_ms")
    assert "c" not in keys_for(snapshot_of(name))


def test_a_strategy_in_lockstep_is_not_told_to_stop_waiting_for_fills():
    assert keys_for(snapshot_of("b,s,m=raft@CONTINENTS"), settings={"strategy": "mine.py"}) == ["p", "o"]


def test_no_key_is_advised_if_live_fills_mostly_wait_for_the_bars():
    assert not keys_for(snapshot_of("b@NONE", bars_ms=2_000.0, order_times=OrderTimes((2_070.0,))))


def test_no_key_is_suggested_that_could_not_pay():
    assert keys_for(snapshot_of("baseline@NONE", decisions_committed=1))[0] == "m"
    snapshot = FakeSession(cycles=20, toggles=OPTIMISED).snapshot()
    assert keys_for(snapshot, settings={"pattern_count": 1_000}) == []
    assert keys_for(snapshot, settings={"pattern_count": 40_000}) == ["d"]


def test_leaving_byzantine_mode_is_not_advised_at_an_outside_venue():
    snapshot = snapshot_of("b,s,p@NONE")
    assert "m" in keys_for(snapshot)
    assert "m" not in keys_for(snapshot, settings={"venue_address": "ws://127.0.0.1:9000"})


def test_following_the_advice_switches_each_toggle_once_and_ends():
    toggles = BASELINE
    followed = []
    while keys := keys_for(FakeSession(cycles=20, toggles=toggles).snapshot()):
        assert keys[0] not in followed
        followed.append(keys[0])
        toggles = pressed(toggles, keys[0])
    assert followed[0] == "b"


def test_the_advice_does_not_flicker_when_a_gain_is_near_the_threshold(monkeypatch):
    monkeypatch.setattr("core.observe.analysis.adviser.REVIEW_NS", 0)
    snapshot = snapshot_of("b,s,m=raft,p@NONE")
    windows = [snapshot.cycles[end - 10 : end] for end in range(10, len(snapshot.cycles))]
    tracker = AdviceTracker()
    shown = [[each.key for each in tracker.update(cycles, span_table(cycles), snapshot)] for cycles in windows]
    unsteady = [keys_for(snapshot, cycles=cycles) for cycles in windows]
    assert 2 * len(list(groupby(shown))) <= len(list(groupby(unsteady)))


def test_a_new_setting_gets_new_advice_once_enough_cycles_have_run():
    tracker = AdviceTracker()
    for name, key in (("b,s,p@NONE", "m"), ("b,s,m=raft,c@SLOW_EXCHANGE", "p")):
        snapshot = snapshot_of(name)
        assert tracker.update(snapshot.cycles[:1], span_table(snapshot.cycles[:1]), snapshot) is None
        assert tracker.update(snapshot.cycles, span_table(snapshot.cycles), snapshot)[0].key == key


def test_o_is_advised_in_byzantine_mode():
    assert "o" in keys_for(snapshot_of("b,s,p,c@CONTINENTS"))
