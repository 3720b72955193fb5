"""Who is in control: the latest claim, however claims arrive; observers never."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import fields
from itertools import permutations
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from core.model.control_requests import SampleRequest, SampleStep
from core.model.messages import Claim, Control
from core.model.toggles import BASELINE
from core.node.operators import FREE_TO_READ, ControlClaims, OperatorCommands
from core.node.profiling import LoopProfiler
from net.identity import Identity, Roster, RosterEntry
from tests.support.node_context import node_context

OBSERVER = 300
NOW_NS = 1_000_000_000_000


@pytest.fixture(autouse=True)
def stopped_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.node.operators.time", Mock(time_ns=lambda: NOW_NS))


def claims() -> ControlClaims:
    members = [(0, "node"), (200, "operator"), (201, "operator"), (OBSERVER, "observer")]
    roster = Roster(RosterEntry(i, f"{role}-{i}", role, Identity.generate(i).public_key) for i, role in members)
    return ControlClaims(roster)


def test_an_observer_may_read_and_nothing_else_whoever_is_in_control() -> None:
    heard = claims()
    for kind in Control:
        if kind not in FREE_TO_READ:
            assert "an observer" in (heard.refusal(OBSERVER, kind) or "")
    assert all(heard.refusal(OBSERVER, kind) is None for kind in FREE_TO_READ)
    with pytest.raises(ValueError, match="an observer"):
        heard.claim(OBSERVER, Claim(NOW_NS, True, ""))
    assert heard.holder is None


def test_a_node_and_a_stranger_are_no_operators() -> None:
    assert claims().refusal(0, Control.SET_TOGGLES) is not None
    assert claims().refusal(999, Control.FAULT) is not None


def test_while_nobody_is_in_control_every_operator_acts() -> None:
    assert claims().refusal(200, Control.SET_TOGGLES) is None


def test_one_in_control_shuts_the_other_out_but_for_what_is_signed() -> None:
    heard = claims()
    heard.claim(200, Claim(NOW_NS, True, "ann@desk"))
    assert heard.refusal(200, Control.SET_TOGGLES) is None
    for kind in (Control.SET_TOGGLES, Control.TIMERS, Control.FAULT, Control.SAMPLE):
        assert heard.refusal(201, kind) == "operator-200 is in control; press C to take control"
    for kind in (Control.TRADING, Control.CHANGE_MEMBERS, Control.CLAIM, Control.EPOCH):
        assert heard.refusal(201, kind) is None


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_the_latest_claim_wins_in_any_order(order: tuple[int, ...]) -> None:
    sent = [(200, Claim(10, True, "")), (201, Claim(20, True, "")), (200, Claim(30, True, ""))]
    heard = claims()
    for position in order:
        with contextlib.suppress(ValueError):
            heard.claim(*sent[position])
    assert heard.holder is not None
    assert (heard.holder.operator, heard.holder.claimed_ns) == (200, 30)


def test_control_ends_with_the_link_and_comes_back_with_it_unless_another_came_later() -> None:
    heard = claims()
    mine = Claim(10, True, "")
    heard.claim(200, mine)
    heard.gone(201)
    assert heard.holder is not None
    heard.gone(200)
    assert heard.holder is None
    heard.claim(200, mine)
    assert heard.holder is not None
    heard.gone(200)
    heard.claim(201, Claim(20, True, ""))
    with pytest.raises(ValueError, match="newer request for control"):
        heard.claim(200, mine)
    assert heard.holder.operator == 201


def test_control_is_given_up_by_the_one_who_has_it() -> None:
    heard = claims()
    heard.claim(200, Claim(10, True, ""))
    heard.claim(201, Claim(20, False, ""))
    assert heard.holder is not None
    heard.claim(200, Claim(30, False, ""))
    assert heard.holder is None


def test_a_claim_from_the_far_future_is_refused() -> None:
    with pytest.raises(ValueError, match="ahead"):
        claims().claim(200, Claim(NOW_NS + 61_000_000_000, True, ""))


@pytest.mark.parametrize(
    "values",
    [
        {},
        {"claimed_ns": "1", "held": True, "label": ""},
        {"claimed_ns": 1, "held": 1, "label": ""},
        {"claimed_ns": 1, "held": True, "label": "x" * 65},
        {"claimed_ns": 1, "held": True, "label": "\x1b[2J"},
    ],
)
def test_what_is_no_claim_is_refused(values: dict[str, object]) -> None:
    with pytest.raises((ValueError, KeyError, TypeError)):
        Claim.from_dict(values)


def profiled_cycles(during: list[int], after: list[int]) -> tuple[list[int], list[str]]:
    """Return the excluded cycles and the events of a node that leads these cycles during and after a profile."""
    state, events = SimpleNamespace(cycles_done=9, decisions_committed=0, toggles=BASELINE), []
    profiler = LoopProfiler(node_context(state=state, event=lambda _, text: events.append(text.partition(" ran")[0])))

    def lead(cycles: list[int]) -> list[int]:
        state.cycles_done = max(cycles, default=state.cycles_done)
        return [cycle for cycle in cycles if profiler.slowed(SimpleNamespace(cycle=cycle))]

    async def profile() -> list[int]:
        profiler.respond(200, SampleRequest(SampleStep.SAMPLE, 1))
        excluded = lead(during)
        profiler.respond(200, SampleRequest(SampleStep.COLLECT, 1))
        return excluded + lead(after)

    return asyncio.run(profile()), events


def test_the_cycle_that_runs_when_a_profile_ends_is_the_last_one_excluded() -> None:
    assert profiled_cycles([10, 11], [12, 13]) == ([10, 11, 12], ["cycles 10 to 12"])


def test_cycles_of_another_leader_are_not_reported_as_profiled() -> None:
    assert profiled_cycles([10, 11], [3497, 3498]) == ([10, 11], ["cycles 10 to 11"])
    assert profiled_cycles([], [3497]) == ([], [])


def execute(kind: Control, values: dict[str, Any], **parts: Any) -> object:
    """Return the text with which node 0, built from `parts`, responds to an operator's request."""
    absent: dict[str, Any] = dict.fromkeys(field.name for field in fields(OperatorCommands))
    commands = OperatorCommands(**absent | {"node": 0, "claims": claims()} | parts)
    return asyncio.run(commands._execute(200, kind, values))["text"]


@pytest.mark.parametrize(("requested", "limit"), [(20, 20), (5, 10)])
def test_the_cycle_limit_can_only_be_raised(requested: int, limit: int) -> None:
    leader = Mock(cycles_max=10)
    assert execute(Control.CYCLES, {"cycles": requested}, leader=leader) == f"node 0 stops trading after {limit} cycles"
    assert leader.cycles_max == limit
    leader.wake.assert_called_once()


def test_a_run_without_a_cycle_limit_gets_none() -> None:
    leader = Mock(cycles_max=0)
    assert execute(Control.CYCLES, {"cycles": 5}, leader=leader) == "node 0 keeps trading: this run has no cycle limit"
    assert leader.cycles_max == 0


def test_an_unlimited_run_gets_no_cycle_limit() -> None:
    leader = Mock(cycles_max=0)
    execute(Control.CYCLES, {"cycles": 20}, leader=leader)
    assert leader.cycles_max == 0


@pytest.mark.parametrize(("is_on", "verb"), [(True, "times"), (False, "no longer times")])
def test_an_operator_switches_the_span_timers(is_on: bool, verb: str) -> None:
    tracer = SimpleNamespace(timing=not is_on)
    assert execute(Control.TIMERS, {"on": is_on}, tracer=tracer) == f"node 0 {verb} its spans"
    assert tracer.timing is is_on
