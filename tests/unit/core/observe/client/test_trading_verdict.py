"""Whether a swarm is trading, is not, or cannot be judged from what this machine sees."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

import pytest

from core.model.messages import GatewayReport, Telemetry, report_message
from core.model.node_status import Accusation, MarketStatus, PeerLink, StrategyStatus
from core.model.records import OrderRow, OrderState, SwarmSnapshot, VenueState
from core.model.rules import NEWEST_RULES
from core.model.verification import Verification
from core.observe.client.alerts import alerts
from core.observe.client.pushes import SwarmNews
from core.observe.client.trading_verdict import (
    REFUSED_STEPS,
    Activity,
    Observed,
    TradingStatus,
    trading_verdict,
)
from core.observe.recorder.notify.watch import STANDS_LOOKS, AlertWatch
from core.session.store import GATEWAY_ID
from net.messages import Mode
from tests.support.sessions.node_reports import SESSION
from tui.view import ViewBuilder
from tui.widgets.chrome import trading_word
from tui.widgets.vote.margin import MarginPanel

ALL = (0, 1, 2, 3)
FILLED = replace(SESSION.snapshot().orders[0], state=OrderState.FILLED)
PROOF = Accusation(1, "two votes", True, 1)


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
        (swarm(activity="following"), TradingStatus.NOT_TRADING, "the leader is changing"),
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


def refused(steps: Iterable[int], reason: str = "no cash") -> list[OrderRow]:
    return [replace(FILLED, step=step, state=OrderState.REJECTED, reason=reason) for step in steps]


def after_orders(orders: list[OrderRow]) -> SwarmSnapshot:
    """Return a healthy swarm whose gateway has reported `orders`, oldest first."""
    named = tuple(replace(order, client_order_id=str(at)) for at, order in enumerate(orders))
    news = SwarmNews()
    news.hear(GATEWAY_ID, Telemetry.GATEWAY, report_message(GatewayReport(1, "connected", 0, 0, 0, named)).body)
    heard = news.snapshot()
    return swarm(orders=heard.orders, are_orders_refused=heard.are_orders_refused)


def notified(snapshot: SwarmSnapshot) -> list[str]:
    watch = AlertWatch()
    looks = (watch.look(replace(snapshot, cycles_total=5 + at), (), snapshot.taken_ns) for at in range(STANDS_LOOKS))
    return [alert.text for look in looks for alert in look]


@pytest.mark.parametrize(
    ("snapshot", "word", "is_trading"),
    [
        (after_orders([FILLED, *refused(range(REFUSED_STEPS))]), "orders blocked", False),
        (after_orders(refused(at // 30 for at in range(30 * REFUSED_STEPS))), "orders blocked", False),
        (after_orders([*refused(range(REFUSED_STEPS)), FILLED]), "trading", True),
        (after_orders(2 * refused(range(REFUSED_STEPS - 1))), "trading", True),
        (after_orders(refused(range(REFUSED_STEPS), "trading is halted")), "trading", True),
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


@pytest.mark.parametrize(
    ("snapshot", "has_spare"),
    [
        (swarm(), True),
        (swarm(seen=(0, 1, 2), linked=(0, 1, 2)), False),
        (swarm(captions=("fault: node 1 invents a trade when it leads",)), False),
        (with_leader(swarm(), verification=Verification.OUTVOTED), False),
        (replace(swarm(), nodes=tuple(replace(node, accusations=(PROOF,)) for node in swarm().nodes)), False),
        (swarm(seen=(0, 1, 2), linked=(0, 1, 2), captions=("fault: node 1 equivocates",)), False),
    ],
    ids=["healthy", "away", "inventing", "outvoted", "proven liar", "away and lying"],
)
def test_screen_3_and_the_alerts_agree_on_the_spare_voter(snapshot: SwarmSnapshot, has_spare: bool) -> None:
    (answer, *_) = MarginPanel().rows(ViewBuilder().update(snapshot, snapshot.taken_ns), 120, 3)
    assert ("can lose 1 more" in answer[-1].text) == has_spare
    assert any("can lose no further voter" in text for text in notified(snapshot)) != has_spare


def test_the_banner_the_notification_and_status_give_the_latest_reason_for_refusals() -> None:
    snapshot = after_orders(refused(range(REFUSED_STEPS)))
    reason = trading_verdict(snapshot).reason
    assert reason.endswith("the latest reason was: no cash")
    banner = [alert.text for alert in alerts(snapshot, snapshot.taken_ns)]
    assert banner == notified(snapshot) == [f"no order can leave: {reason}"]


def test_a_halt_explains_more_than_the_refusals_before_it() -> None:
    snapshot = replace(after_orders(refused(range(REFUSED_STEPS))), trading="halted")
    assert [alert.kind for alert in alerts(snapshot, snapshot.taken_ns)] == ["halted"]


def mixed(outdated: tuple[int, ...], **changes) -> SwarmSnapshot:
    """Return a swarm whose other nodes report the `outdated` members."""
    snapshot = swarm(hosts={f"node-{node}": f"n{node}:7000" for node in ALL}, **changes)
    nodes = tuple(
        replace(node, rules_known=NEWEST_RULES - 1)
        if node.node in outdated
        else replace(node, rules_known=NEWEST_RULES, outdated_peers=outdated)
        for node in snapshot.nodes
    )
    return replace(snapshot, nodes=nodes)


@pytest.mark.parametrize(
    ("snapshot", "state", "named"),
    [
        (mixed((3,)), TradingStatus.TRADING, "node-3 at n3:7000 runs"),
        (mixed((0, 1, 2)), TradingStatus.TRADING, "node-2 at n2:7000 run"),
        (mixed((0, 1)), TradingStatus.NOT_TRADING, "node-0 at n0:7000, node-1 at n1:7000 run"),
        (mixed((3,), linked=(0, 1, 3)), TradingStatus.NOT_TRADING, "node-3 at n3:7000 runs"),
        (mixed((GATEWAY_ID,), activity="paused: no gateway"), TradingStatus.NOT_TRADING, "gateway runs"),
    ],
)
def test_outdated_members_are_named_and_count_for_no_quorum_of_the_others(
    snapshot: SwarmSnapshot, state: TradingStatus, named: str
) -> None:
    verdict = trading_verdict(snapshot)
    assert verdict.status is state
    assert (named in verdict.reason) == (state is TradingStatus.NOT_TRADING)
    (alert,) = (each for each in alerts(snapshot, snapshot.taken_ns) if each.kind == "earlier release")
    assert named in alert.text
    assert alert.text.startswith("not trading") == (state is TradingStatus.NOT_TRADING)


def test_no_node_can_call_another_outdated_that_reports_this_release() -> None:
    snapshot = mixed(())
    liar = replace(snapshot.nodes[0], outdated_peers=(1, 2))
    snapshot = replace(snapshot, nodes=(liar, *snapshot.nodes[1:]))
    assert trading_verdict(snapshot).status is TradingStatus.TRADING
