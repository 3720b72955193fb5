"""The key to try next, and the conditions under which a toggle cannot pay."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.analysis.advice import suggestion, unmet_condition, waiting_share
from core.analysis.stages import CONSENSUS, MATCHING, ORDERS, STRATEGY
from core.model.toggles import BASELINE, OPTIMISED, parse_toggles, pressed
from tests.support.tui.fixtures import FakeSession


def running(toggles, **changes):
    return replace(FakeSession(cycles=5, toggles=toggles).snapshot(), **changes)


def test_no_key_is_suggested_that_could_not_pay():
    single = tuple(replace(each, decisions_committed=1) for each in running(BASELINE).cycles)
    assert suggestion(CONSENSUS, running(BASELINE, cycles=single)).key == "m"
    assert suggestion(MATCHING, running(BASELINE, settings={"pattern_count": 1_000})) is None
    assert suggestion(MATCHING, running(BASELINE, settings={"pattern_count": 40_000})).key == "d"


def test_following_the_suggestions_switches_each_toggle_once_and_ends():
    toggles, keys = BASELINE, []
    while (step := suggestion(CONSENSUS, running(toggles))) is not None:
        keys.append(step.key)
        toggles = pressed(toggles, step.key)
    assert keys == ["b", "m", "o", "s"]
    assert suggestion(ORDERS, running(BASELINE)).key == "c"
    assert suggestion(ORDERS, running(OPTIMISED)) is None
    assert suggestion(STRATEGY, running(BASELINE)) is None


@pytest.mark.parametrize(
    ("key", "toggles", "settings", "condition"),
    [
        ("z", "z", {}, "reconnects"),
        ("x", "x", {"link": "delay=4ms"}, "packets are lost"),
        ("x", "x", {"link": "loss=2%"}, ""),
        ("p", "p,c", {}, "while c is off"),
        ("p", "p", {}, ""),
        ("o", "o", {}, "Raft or auto"),
        ("o", "o,m=raft", {}, ""),
        ("d", "d=topk", {"pattern_count": 1_000}, "many patterns"),
        ("d", "d=topk", {"pattern_count": 40_000}, ""),
        ("b", "b", {}, ""),
    ],
)
def test_a_toggle_that_cannot_pay_names_its_condition(key, toggles, settings, condition):
    snapshot = running(parse_toggles(toggles), settings=settings)
    text = unmet_condition(key, snapshot)
    assert condition in text
    assert bool(text) == bool(condition)


def test_an_unmeasured_wait_is_unknown_and_only_the_latest_cycles_count():
    cycles = list(FakeSession(cycles=90).cycles)
    assert waiting_share(cycles) is None
    waited = [replace(each, run_queue_ms=each.wall_ms * (0.9 if each.cycle <= 60 else 0.2)) for each in cycles]
    assert waiting_share(waited) == pytest.approx(0.2)
