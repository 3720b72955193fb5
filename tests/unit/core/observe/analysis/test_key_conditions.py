"""The conditions under which a toggle cannot pay."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.conditions import Condition
from core.model.spans import INDEX
from core.model.toggles import OPTIMISED, parse_toggles
from core.observe.analysis.key_conditions import condition_to_try, crowding, overload_share, unmet_condition
from tests.support.tui.fixtures import FakeSession


def running(toggles, **changes):
    return replace(FakeSession(cycles=5, toggles=toggles).snapshot(), **changes)


@pytest.mark.parametrize(
    ("key", "toggles", "settings", "condition"),
    [
        ("z", "z", {}, "reconnects"),
        ("x", "x", {"link": "delay=4ms"}, "packets are lost"),
        ("x", "x", {"link": "loss=2%"}, ""),
        ("p", "p,c", {}, ""),
        ("p", "p", {}, ""),
        ("o", "o", {}, ""),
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


@pytest.mark.parametrize(
    ("waited", "computed", "is_overloaded"),
    [(None, None, False), (0.36, 0.35, False), (0.1, 0.02, False), (0.3, 0.2, True), (0.52, 0.48, True)],
)
def test_overload_is_judged_by_the_latest_cycles_wait_for_a_cpu(waited, computed, is_overloaded):
    cycles = [replace(each, run_queue_ms=0.9 * each.wall_ms) for each in FakeSession(cycles=90).cycles]
    for at, each in enumerate(cycles[60:], 60):
        cycles[at] = replace(
            each, run_queue_ms=waited and waited * each.wall_ms, cpu_ms=computed and computed * each.wall_ms
        )
    assert overload_share(cycles) == (pytest.approx(waited) if is_overloaded else None)


@pytest.mark.parametrize(
    ("nodes", "cores", "waited", "ratio", "is_overloaded"),
    [(4, 2, 0.47, 0.9, False), (4, 2, 0.35, 1.8, True), (7, 2, 0.54, 1.68, False), (7, 2, 0.69, 3.6, True),
     (7, 8, 0.54, 1.68, True)],
)  # fmt: skip
def test_the_wait_behind_a_swarms_own_processes_is_no_overload(monkeypatch, nodes, cores, waited, ratio, is_overloaded):
    monkeypatch.setattr("core.observe.analysis.key_conditions.usable_cores", lambda: cores)
    snapshot = FakeSession(cycles=30).snapshot()
    cycles = [replace(r, run_queue_ms=waited * r.wall_ms, cpu_ms=waited / ratio * r.wall_ms) for r in snapshot.cycles]
    crowded = crowding(replace(snapshot, nodes=snapshot.nodes[:1] * nodes))
    assert (overload_share(cycles, crowded) is not None) == is_overloaded


@pytest.mark.parametrize(
    ("key", "toggles", "changes", "sentence"),
    [
        ("p", "p", {}, "Try it with a slow exchange: press i."),
        ("x", "x", {}, "Try it with a lossy link: press i."),
        ("o", "o,m=raft", {"condition": Condition.SLOW_EXCHANGE}, "Try it with two continents: press i."),
        ("o", "o", {}, "Try it with two continents: press i."),
        ("z", "z", {}, ""),
        ("t", "t=on", {}, ""),
        ("x", "x", {"settings": {"link": "loss=2%"}}, ""),
        ("p", "p", {"condition": Condition.SLOW_EXCHANGE}, ""),
        ("p", "p", {"settings": {"venue_address": "ws://127.0.0.1:1"}}, ""),
    ],
)
def test_a_condition_is_named_only_if_it_can_be_injected_and_would_help(key, toggles, changes, sentence):
    assert condition_to_try(key, running(parse_toggles(toggles), **changes)) == sentence


def test_an_injected_lossy_link_meets_the_condition_of_multiplexing():
    assert not unmet_condition("x", running(OPTIMISED, condition=Condition.LOSSY_LINK))


def with_encoding_share(snapshot, share):
    span = INDEX["quic_message_serialization"]
    cycles = []
    for record in snapshot.cycles:
        exclusive_ms = record.exclusive_ms.copy()
        exclusive_ms[span] = share * record.wall_ms
        exclusive_ms[INDEX["quic_consensus"]] -= exclusive_ms.sum() - record.exclusive_ms.sum()
        cycles.append(replace(record, exclusive_ms=exclusive_ms, condition=snapshot.condition))
    return replace(snapshot, cycles=tuple(cycles))


def test_s_names_its_limit_and_the_narrow_link_where_encoding_hardly_matters():
    batched = running(parse_toggles("b"))
    pressed = replace(with_encoding_share(batched, 0.003), toggles=parse_toggles("b,s"))
    assert "at most 1 %" in unmet_condition("s", pressed)
    assert condition_to_try("s", pressed) == "Try it with a narrow link: press i."
    assert "press b and i" in condition_to_try("s", running(parse_toggles("s")))
    assert not unmet_condition("s", with_encoding_share(batched, 0.1))
    assert not unmet_condition("s", with_encoding_share(replace(batched, condition=Condition.NARROW_LINK), 0.003))
    assert not unmet_condition("s", with_encoding_share(replace(batched, settings={"link": "rate=1Mbit"}), 0.003))
    assert not unmet_condition("s", running(parse_toggles("b,s"))), "no cycle without s has been measured"
