"""When a leader resigns, and that the lead does not rotate for ever."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any, cast
from unittest.mock import Mock, call

import pytest

from core.model.node_status import StrategyStatus
from core.model.proposals import Side, Veto
from core.model.state.entries import Applied, DecisionBatch, sum_of
from core.model.state.signed_changes import TradingState
from core.node.leader.resignation_policy import (
    FIRST_ROUND_S,
    ResignationChecks,
    ResignationPolicy,
    StrategyFailures,
)
from core.node.resignation import Resigner
from net.messages import Mode
from net.simulation.cluster import Cluster
from tests.support.state.machine import make_state, proposals
from tests.support.state.trading import press

VOTERS = (0, 1, 2, 3)


def cycle(step: int, leader: int, veto: Veto, own: bytes = b"") -> Applied:
    batch = DecisionBatch(step, leader, proposals(step, (0, Side.BUY, 1, 100)), ())
    accepted = () if veto else (cast(Any, "an order"),)
    return sum_of([(b"", Applied(replace(batch, limit_vetoes=own), accepted, int(veto != 0), (veto,)))])


def leaders(seconds: int, vetoes: dict[int, Veto], connected: set[int], own: bytes = b"") -> list[int]:
    """Return who led, in order, with one cycle per second. `vetoes` is what each leader's orders get."""
    policies, led = [ResignationPolicy(node, make_state()) for node in VOTERS], [0]
    for now in range(seconds):
        leader = led[-1]
        entry = cycle(now, leader, vetoes.get(leader, Veto.NONE), own)
        for node, policy in enumerate(policies):
            if leader in connected:
                policy.applied(entry, now)
            reaches = node in connected
            due = policy.check(now, leads=node == leader, reaches_gateway=reaches, voters=VOTERS, connected=connected)
            if due is not None:
                led.append(due.successors[0])
    return led


@pytest.mark.parametrize(
    ("connected", "led"), [({1, 2, 3}, [0, 1]), ({2, 3}, [0, 2]), ({3}, [0]), (set(), [0]), ({0}, [0])]
)
def test_a_leader_cut_from_the_gateway_resigns_if_f_plus_one_voters_reach_it(
    connected: set[int], led: list[int]
) -> None:
    assert leaders(60, {}, connected) == led


def test_a_gateway_that_restarts_costs_no_leader() -> None:
    policy = ResignationPolicy(0, make_state())
    for now in range(60):
        assert policy.check(now, leads=True, reaches_gateway=now % 3 == 0, voters=VOTERS, connected={1, 2, 3}) is None


def test_leaders_with_wrong_clocks_resign_until_one_is_right() -> None:
    assert leaders(60, dict.fromkeys((0, 1), Veto.CLOCK_SKEW), set(VOTERS)) == [0, 1, 2]


def test_when_everybody_is_vetoed_each_gets_one_turn_per_round() -> None:
    vetoes = dict.fromkeys(VOTERS, Veto.CLOCK_SKEW)
    assert leaders(int(FIRST_ROUND_S), vetoes, set(VOTERS)) == [0, 1, 2, 3]
    assert len(leaders(int(3 * FIRST_ROUND_S), vetoes, set(VOTERS))) == 7


@pytest.mark.parametrize(("veto", "own"), [(Veto.DAILY_LOSS, b""), (Veto.POSITION_LIMIT, bytes([Veto.POSITION_LIMIT]))])
def test_a_veto_that_any_leader_would_get_costs_no_leader(veto: Veto, own: bytes) -> None:
    assert leaders(60, dict.fromkeys(VOTERS, veto), set(VOTERS), own) == [0]


@pytest.mark.parametrize(
    ("failed", "led"),
    [
        ((1, 0, 0, 0), [0, 1]),
        ((1, 1, 0, 0), [0, 2]),
        ((2, 2, 1, 1), [0, 2]),
        ((1, 1, 1, 0), [0]),
        ((1, 1, 1, 1), [0]),
        ((0, 1, 1, 1), [0]),
    ],
)
def test_a_leader_resigns_if_f_plus_one_voters_run_more_strategies(failed: tuple[int, ...], led: list[int]) -> None:
    policies, seen = [ResignationPolicy(node, make_state()) for node in VOTERS], [0]
    for now in range(60):
        leader = seen[-1]
        peers = {node: count for node, count in enumerate(failed) if node != leader}
        if due := policies[leader].check_strategies(now, ["no module"] * failed[leader], VOTERS, peers):
            assert due.reason.endswith("no module")
            seen.append(due.successors[0])
    assert seen == led


@pytest.mark.parametrize(
    ("steps", "silent", "fault", "failed"),
    [(0, 0, "no module", 1), (9, 9, "no file", 1), (9, 8, "slow", 0), (0, 0, "", 0)],
)
def test_a_node_gossips_and_resigns_for_a_strategy_that_has_not_worked(
    monkeypatch: pytest.MonkeyPatch, steps: int, silent: int, fault: str, failed: int
) -> None:
    monkeypatch.setattr("core.node.leader.resignation_policy.PATIENCE_S", 0.0)
    state, agreement, gossip = Mock(), Mock(), Mock()
    state.membership.voters = VOTERS
    gossip.peers_with_gateway_link.return_value, gossip.failed_strategies.return_value = {2, 3}, 0
    status = StrategyStatus("Own", "", steps, silent, fault, 0)

    async def check_once() -> None:
        checks = ResignationChecks(
            policy=ResignationPolicy(0, make_state()),
            state=state,
            agreement=agreement,
            gossip=gossip,
            resigner=Resigner(agreement, Mock()),
        )
        task = asyncio.create_task(checks.watch_strategies(Mock(strategies=[status])))
        await asyncio.sleep(0)
        task.cancel()

    asyncio.run(check_once())
    gossip.publish_failed_strategies.assert_called_once_with(failed)
    assert agreement.shell.resign.call_args_list == [call(2)] * failed


def test_a_strategy_is_failing_from_a_failed_call_until_a_successful_one() -> None:
    failures = StrategyFailures()
    counters = [(5, 0), (6, 1), (6, 1), (7, 1), (7, 1)]
    found = [failures.update([StrategyStatus("Own", "", steps, silent, "no file", 0)]) for steps, silent in counters]
    assert found == [[], ["no file"], ["no file"], [], []]


def test_an_overdue_leader_prefers_the_following_nodes() -> None:
    policy = ResignationPolicy(1, make_state())
    assert policy.overdue(0.0, VOTERS, connected=()) is None
    assert policy.overdue(0.0, VOTERS, connected={0, 3}).successors == [3, 0]


def test_the_daily_loss_limit_is_no_fault() -> None:
    policy = ResignationPolicy(1, make_state())
    for step in range(4):
        policy.applied(cycle(step, 0, Veto.DAILY_LOSS), step)
    assert not policy.denied_cycles


def test_denied_cycles_are_reported_until_an_order_is_accepted() -> None:
    policy = ResignationPolicy(1, make_state())
    for step in range(4):
        assert not policy.denied_cycles
        policy.applied(cycle(step, 0, Veto.VAR_BUDGET), step)
    assert policy.denied_cycles == "every order of the last 4 cycles was vetoed or denied: var budget"
    policy.applied(cycle(4, 0, Veto.NONE), 4)
    assert not policy.denied_cycles


@pytest.mark.parametrize("mode", list(Mode))
def test_after_a_resignation_another_node_leads_and_decides(mode: Mode) -> None:
    cluster = Cluster(4, seed=1, mode=mode)
    cluster.run(2.0)
    assert cluster.leader is not None
    old = cluster.nodes[cluster.leader]
    assert old.replica is not None
    cluster.apply(old, old.replica.resign((old.id + 1) % 4, cluster.clock(old)))
    cluster.run(cluster.now + cluster.settings.election_timeout_min_s / 2)
    assert cluster.leader == (old.id + 1) % 4, "without waiting for a timeout"
    cluster.propose(old.id, [b"next"])
    assert cluster.run(cluster.now + 5.0, lambda: cluster.all_decided([b"next"]))


@pytest.mark.parametrize(("held", "is_alert"), [(0, False), (-1, True)])
def test_only_denied_exits_raise_an_alert_while_reducing(held: int, is_alert: bool) -> None:
    state = make_state()
    state.trading = TradingState.REDUCING
    state.portfolio.transfer(0, held, 0, 100)
    policy = ResignationPolicy(0, state)
    for now in range(10):
        policy.applied(cycle(now, 0, Veto.MEMORY), now)
    assert bool(policy.denied_cycles) == is_alert


@pytest.mark.parametrize("problem", ["", "superseded"])
def test_a_trading_change_resets_the_denied_cycles_unless_it_is_refused(problem: str) -> None:
    policy = ResignationPolicy(1, make_state())
    for step in range(4):
        policy.applied(cycle(step, 0, Veto.VAR_BUDGET), step)
    policy.applied(sum_of([(b"", Applied(press(TradingState.ACTIVE, 1), problem=problem))]), 4)
    assert bool(policy.denied_cycles) == bool(problem)
