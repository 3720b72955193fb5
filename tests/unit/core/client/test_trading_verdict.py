"""Whether a swarm is trading, is not, or cannot be judged from what this machine sees."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.client.alerts import alerts
from core.client.trading_verdict import (
    REFUSED_STEPS,
    Activity,
    Observed,
    TradingStatus,
    are_all_refused,
    trading_verdict,
)
from core.model.node_status import MarketStatus, PeerLink, StrategyStatus
from core.model.records import OrderState, SwarmSnapshot, VenueState
from core.recorder.notify.watch import AlertWatch
from net.messages import Mode
from tests.support.sessions.node_reports import SESSION
from tui.view import ViewBuilder
from tui.widgets.chrome import trading_word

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
    found = trading_verdict(snapshot)
    assert found.status is state
    assert reason in found.reason


@pytest.mark.parametrize(("silent", "state"), [(9, TradingStatus.NOT_TRADING), (8, TradingStatus.TRADING)])
def test_a_leader_whose_strategy_never_works_does_not_trade(silent: int, state: TradingStatus) -> None:
    snapshot, strategy = swarm(), StrategyStatus("idea.py", "", 9, silent, "No module named 'model'", 0)
    nodes = (replace(snapshot.nodes[0], strategies=(strategy,)), *snapshot.nodes[1:])
    assert trading_verdict(replace(snapshot, nodes=nodes)).status is state


@pytest.mark.parametrize(("linked", "state"), [(ALL, TradingStatus.TRADING), (ALL[:3], TradingStatus.NOT_TRADING)])
def test_five_raft_nodes_need_four_to_trade(linked: tuple[int, ...], state: TradingStatus) -> None:
    snapshot = swarm(seen=linked, linked=linked)
    nodes = [replace(each, replica=replace(each.replica, mode=Mode.RAFT, voters=(*ALL, 4))) for each in snapshot.nodes]
    assert trading_verdict(replace(snapshot, nodes=tuple(nodes))).status is state


def with_leader(snapshot: SwarmSnapshot, **changes) -> SwarmSnapshot:
    return replace(snapshot, nodes=(replace(snapshot.nodes[0], **changes), *snapshot.nodes[1:]))


def with_feeds(*problems: str) -> SwarmSnapshot:
    snapshot = swarm()
    markets = (MarketStatus(1_000, 5.0, 0, 0, 0, problem=problem) for problem in problems)
    nodes = (replace(node, market=market) for node, market in zip(snapshot.nodes, markets, strict=True))
    return replace(snapshot, nodes=tuple(nodes))


@pytest.mark.parametrize(
    ("snapshot", "word", "is_trading"),
    [
        (swarm(), "trading", True),
        (swarm(trading="reducing"), "reducing", True),
        (swarm(trading="reducing", venue=VenueState.DOWN), "paused", False),
        (with_leader(swarm(), denied_cycles="every order was denied"), "orders blocked", False),
        (swarm(linked=(0, 1)), "no quorum", False),
        (swarm(activity="done: 5 cycles"), "done", False),
        (swarm(phase="failed: the supervisor is gone"), "trading", True),
        (swarm(phase="failed: node-0 keeps dying", seen=()), "failed", False),
        (with_feeds("lost", "", "", ""), "trading", True),
        (with_feeds("lost", "lost", "lost", "lost"), "no prices", False),
    ],
)
def test_the_monitor_status_and_the_heartbeat_agree(snapshot: SwarmSnapshot, word: str, is_trading: bool) -> None:
    watch = AlertWatch()
    for cycles in (5, 6):
        watch.look(replace(snapshot, cycles_total=cycles), (), snapshot.taken_ns)
    assert watch.is_trading == is_trading
    assert (trading_verdict(snapshot).status is TradingStatus.TRADING) == is_trading
    assert trading_word(ViewBuilder().update(snapshot, snapshot.taken_ns)) == word


def test_a_swarm_that_starts_halted_is_shown_as_halted():
    snapshot = swarm(trading="halted", trading_reason="from the monitor", cycles=(), cycles_total=0)
    assert trading_verdict(snapshot, Observed(is_stalled=True)).activity is Activity.HALTED
    assert any("HALTED" in alert.text for alert in alerts(snapshot, snapshot.taken_ns))


def test_one_snapshot_shows_that_the_gateway_keeps_denying_orders() -> None:
    filled = replace(swarm().orders[0], state=OrderState.FILLED)
    denied = [replace(filled, step=step, state=OrderState.DENIED, reason="old prices") for step in range(REFUSED_STEPS)]
    assert are_all_refused([*denied, filled])
    assert not are_all_refused([filled, *denied])
    assert not are_all_refused(2 * denied[1:])
    assert not are_all_refused([replace(order, reason="trading is halted") for order in denied])
