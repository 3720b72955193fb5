"""Whether a swarm is trading, is not, or cannot be judged from what this machine sees."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.client.remote.status import TradingStatus, swarm_state
from core.model.node_status import PeerLink, StrategyStatus
from core.model.records import SwarmSnapshot, VenueState
from net.messages import Mode
from tests.support.sessions.node_reports import SESSION

ALL = (0, 1, 2, 3)


def swarm(seen=ALL, linked=ALL, activity="leading", **changes) -> SwarmSnapshot:
    """Node 0 leads. `seen` respond to this machine, and `linked` reach each other."""
    snapshot = SESSION.snapshot()
    nodes = tuple(
        replace(
            node,
            reachable=node.node in seen,
            activity=activity,
            replica=replace(node.replica, leader=0, voters=ALL),
            links=tuple(PeerLink(to, {to, node.node} <= set(linked), 1.0, False, 0, "") for to in ALL),
        )
        for node in snapshot.nodes
    )
    return replace(snapshot, nodes=nodes, leader=0 if 0 in seen else None, **changes)


@pytest.mark.parametrize(
    ("snapshot", "state", "reason"),
    [
        (swarm(), TradingStatus.TRADING, "node 0 leads"),
        (swarm(seen=(0,)), TradingStatus.TRADING, "node 0 leads"),
        (swarm(trading="reducing"), TradingStatus.TRADING, "reduce positions"),
        (swarm(seen=(), trading="halted", trading_reason="by ann"), TradingStatus.NOT_TRADING, "halted: by ann"),
        (swarm(venue=VenueState.DOWN), TradingStatus.NOT_TRADING, "the venue is down"),
        (swarm(activity="paused: the gateway is unreachable"), TradingStatus.NOT_TRADING, "gateway is unreachable"),
        (swarm(seen=(0, 1), linked=(0, 1)), TradingStatus.NOT_TRADING, "no quorum: 3 of 4"),
        (swarm(seen=(1, 2, 3), linked=(1, 2, 3)), TradingStatus.NOT_TRADING, "electing"),
        (swarm(seen=(1, 2, 3)), TradingStatus.UNKNOWN, "node 0, did not respond"),
        (swarm(seen=(0,), linked=(1, 2, 3)), TradingStatus.UNKNOWN, "only 1 of 4"),
        (swarm(seen=()), TradingStatus.UNKNOWN, "no node responded"),
    ],
)
def test_the_state_of_the_swarm(snapshot: SwarmSnapshot, state: TradingStatus, reason: str) -> None:
    found = swarm_state(snapshot)
    assert found[0] is state
    assert reason in found[1]


@pytest.mark.parametrize(("silent", "state"), [(9, TradingStatus.NOT_TRADING), (8, TradingStatus.TRADING)])
def test_a_leader_whose_strategy_never_works_does_not_trade(silent: int, state: TradingStatus) -> None:
    snapshot, strategy = swarm(), StrategyStatus("idea.py", "", 9, silent, "No module named 'model'", 0)
    nodes = (replace(snapshot.nodes[0], strategies=(strategy,)), *snapshot.nodes[1:])
    assert swarm_state(replace(snapshot, nodes=nodes))[0] is state


@pytest.mark.parametrize(("linked", "state"), [(ALL, TradingStatus.TRADING), (ALL[:3], TradingStatus.NOT_TRADING)])
def test_five_raft_nodes_need_four_to_trade(linked: tuple[int, ...], state: TradingStatus) -> None:
    snapshot = swarm(seen=linked, linked=linked)
    nodes = [replace(each, replica=replace(each.replica, mode=Mode.RAFT, voters=(*ALL, 4))) for each in snapshot.nodes]
    assert swarm_state(replace(snapshot, nodes=tuple(nodes)))[0] is state
