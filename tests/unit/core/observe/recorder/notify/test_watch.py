"""Conditions that only show over time: no spare voter, no progress, missed steps and changes of members."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.node_status import LogEnd, MarketStatus, RuleNotice, StrategyStatus, abstaining
from core.model.records import GatewayRow, OrderState, VenueState
from core.model.toggles import Consensus
from core.observe.recorder.notify.watch import (
    IDLE_LOOKS,
    REPEAT_LOOKS,
    RULES_LOOKS,
    AlertWatch,
    MemberWatch,
)
from net.identity import RosterEntry
from tests.support.tui.fixtures import FakeSession, empty_snapshot

HEALTHY = FakeSession(seed=3, cycles=5).snapshot()
RESUMED = "trading has resumed: entries and stops are on again"


def watched(snapshot, looks, watch=None, *, advances=True):
    watch, texts = watch or AlertWatch(), []
    for look in range(looks):
        now = replace(snapshot, cycles_total=snapshot.cycles_total + look * advances)
        texts += [alert.text for alert in watch.look(now, (), snapshot.taken_ns)]
    return texts


def with_nodes(only=None, **changes):
    nodes = (replace(node, **changes) if only in (None, node.node) else node for node in HEALTHY.nodes)
    return replace(HEALTHY, nodes=tuple(nodes))


def test_the_loss_of_the_last_spare_voter_is_said():
    (text,) = watched(with_nodes(1, reachable=False), 9)
    assert text.startswith("node 1 is unreachable")
    assert text.endswith("the swarm can lose no further voter")


@pytest.mark.parametrize(("voters", "has_spare"), [(6, True), (5, False)])
def test_a_raft_swarm_has_a_spare_voter_only_beyond_the_quorum_of_opinions(voters, has_spare):
    away = with_nodes(1, reachable=False)
    nodes = [replace(node, replica=replace(node.replica, voters=tuple(range(voters)))) for node in away.nodes]
    nodes += [replace(nodes[0], node=node) for node in range(4, voters)]
    (text,) = watched(replace(away, nodes=tuple(nodes), toggles=replace(away.toggles, consensus=Consensus.RAFT)), 9)
    assert ("no further voter" not in text) == has_spare


def test_a_voter_that_stays_behind_is_no_spare():
    replica = HEALTHY.nodes[1].replica
    behind = with_nodes(1, leader_log=LogEnd(replica.commit_index + 5_000, 0))
    (text,) = watched(behind, 9)
    assert text == "the swarm can lose no further voter; 3 of 4 are needed; node 1: catching up"


def test_a_node_that_does_not_vote_is_an_alert_and_no_spare():
    snapshot = with_nodes(1, activity=abstaining("following"))
    assert watched(snapshot, 2) == []
    abstains, no_spare = watched(snapshot, 9)
    assert abstains.startswith("not voting: node 1 gave up the Byzantine view")
    assert no_spare.endswith("node 1: not voting in this view")


def test_a_lost_standby_gateway_is_an_alert():
    rows = (GatewayRow(100, "gateway", "active", 1), GatewayRow(101, "gateway-1", "away", 0))
    (text,) = watched(replace(HEALTHY, gateways=rows), 9)
    assert text.startswith("gateway-1 is unreachable")


def test_a_node_that_was_given_up_hides_no_other_alert():
    watch, failed = AlertWatch(), replace(HEALTHY, phase="failed: node-1 cannot run")
    assert watched(failed, 5, watch) == ["failed: node-1 cannot run"]
    texts = watched(replace(failed, trading="halted", venue=VenueState.DOWN), 5, watch)
    assert [text.split()[0] for text in texts] == ["HALTED,", "venue"]


def test_a_swarm_that_runs_without_cycles_is_an_alert():
    stuck = with_nodes(2, activity="paused: the gateway is not accepting orders: disk I/O error")
    assert watched(stuck, IDLE_LOOKS, advances=False) == []
    (text,) = watched(stuck, IDLE_LOOKS + 9, advances=False)
    assert text.startswith("no order can leave")
    assert text.endswith("disk I/O error")


def test_a_swarm_that_never_responds_is_an_alert():
    assert watched(empty_snapshot(), IDLE_LOOKS + 9, advances=False) == [
        "no order can leave: no node has responded since this recorder started"
    ]


@pytest.mark.parametrize(
    "resting",
    [
        replace(HEALTHY, settings={"pace": "0.01/s"}),
        with_nodes(market=MarketStatus(3_600_000, 5.0, 0, 0, 0)),
        with_nodes(2, activity="done: 5 cycles"),
    ],
)
def test_long_steps_and_a_finished_run_are_no_alert(resting):
    assert watched(resting, 2 * IDLE_LOOKS, advances=False) == []


def test_an_order_that_the_nodes_vetoed_is_no_alert():
    watch = AlertWatch()
    vetoed = replace(HEALTHY.orders[0], state=OrderState.DENIED, reason="vetoed after the commit: memory")
    assert [watch.look(HEALTHY, changed, HEALTHY.taken_ns) for changed in ([], [vetoed])] == [[], []]


def test_refusals_for_one_cause_are_one_alert_until_they_have_stopped_for_a_while():
    watch, numbers = AlertWatch(), iter(range(1_000))

    def alerts_of(looks, instrument="", reason=""):
        kinds = []
        for _ in range(looks):
            number = next(numbers)
            filled = replace(HEALTHY.orders[0], state=OrderState.FILLED)
            terms = {"client_order_id": str(number), "instrument": instrument, "reason": f"{reason}: {number * 9.5:,}"}
            changed = [filled, replace(filled, state=OrderState.DENIED, **terms)] if reason else [filled]
            kinds += [
                each.kind for each in watch.look(replace(HEALTHY, cycles_total=number), changed, HEALTHY.taken_ns)
            ]
        return kinds

    assert alerts_of(1) == []
    assert alerts_of(2 * REPEAT_LOOKS, "KO", "no cash") == ["refused orders"]
    assert alerts_of(3, "PG", "no cash") == ["refused orders"]
    assert alerts_of(3, "KO", "old prices") == ["refused orders"]
    assert alerts_of(2 * REPEAT_LOOKS) == []
    assert alerts_of(3, "KO", "no cash") == ["refused orders"]


@pytest.mark.parametrize(
    ("snapshot", "advances", "is_trading"),
    [
        (HEALTHY, True, True),
        (HEALTHY, False, False),
        (replace(HEALTHY, trading="halted"), True, False),
        (replace(HEALTHY, gateway_connected=False), True, False),
        (replace(HEALTHY, venue=VenueState.DOWN), True, False),
        (with_nodes(2, denied_cycles="every order was denied"), True, False),
        (with_nodes(1, reachable=False), True, True),
    ],
)
def test_only_a_swarm_whose_orders_can_leave_is_trading(snapshot, advances, is_trading):
    watch = AlertWatch()
    watched(snapshot, 2, watch, advances=advances)
    assert watch.is_trading == is_trading


@pytest.mark.parametrize("restriction", ["halted", "reducing"])
def test_the_end_of_a_reported_restriction_is_reported_once_it_is_certain(restriction):
    watch = AlertWatch()
    assert len(watched(replace(HEALTHY, trading=restriction), 5, watch)) == 1
    assert watched(replace(HEALTHY, leader=None), 1, watch) == []
    assert watched(HEALTHY, 5, watch) == [RESUMED]


def test_missed_steps_are_one_alert_and_those_of_a_halt_are_none():
    watch = AlertWatch()

    def missed(count, looks=5, **changes):
        return watched(replace(with_nodes(market=MarketStatus(1_000, 5.0, 0, 0, count)), **changes), looks, watch)

    assert missed(4) == []
    assert len(missed(4, trading="halted")) == 1
    assert missed(40) == [RESUMED]
    (text,) = missed(41) + missed(42)
    assert "41 were missed" in text


def test_changes_of_members_are_alerts():
    operator, node = RosterEntry(200, "operator-0", "operator", b"a"), RosterEntry(0, "node-0", "node", b"b", ("h", 1))
    watch = MemberWatch()
    assert watch.look([operator, node], HEALTHY) == []
    after = [replace(node, address=("i", 2)), RosterEntry(201, "operator-1", "operator", b"c")]
    assert [each.text for each in watch.look(after, HEALTHY)] == [
        "operator-0 was revoked",
        "node-0 was moved, and is now at i:2",
        "operator-1 was admitted",
    ]
    assert watch.look(after, HEALTHY) == []


def test_a_leader_whose_strategy_never_works_stops_the_heartbeat():
    watch, strategy = AlertWatch(), StrategyStatus("idea.py", "", 9, 9, "No module named 'model'", 0)
    watched(with_nodes(HEALTHY.leader, strategies=(strategy,)), 5, watch)
    assert not watch.is_trading


def alerts_of_a_refusal(notices):
    """Return the kinds of alert when a filter rejects an order, and `notices` appear two looks later."""
    order = replace(HEALTHY.orders[0], instrument="KO", state=OrderState.REJECTED, reason="Filter failure: LOT_SIZE")
    watch, kinds = AlertWatch(), []
    for look in range(RULES_LOOKS + 5):
        now = replace(with_nodes(rule_notices=notices if look > 2 else ()), cycles_total=HEALTHY.cycles_total + look)
        kinds += [alert.kind for alert in watch.look(now, [order] * (look == 1), now.taken_ns)]
    return kinds


def test_a_change_of_the_rules_is_one_alert_with_the_rejections_that_it_caused():
    change = RuleNotice("KO", "order rules of KO, change 1", "KO: the lot size changed from 1 to 10", True)
    assert alerts_of_a_refusal((change,)) == [change.kind]
    assert alerts_of_a_refusal((replace(change, instrument="PG"),)) == [change.kind, "refused orders"]
    assert alerts_of_a_refusal(()) == ["refused orders"]


@pytest.mark.parametrize(
    ("side", "quantity", "state", "is_alerted"),
    [
        ("sell", 49, OrderState.DENIED, False),
        ("sell", 49, OrderState.REJECTED, True),
        ("sell", 98, OrderState.DENIED, True),
        ("buy", 49, OrderState.DENIED, True),
    ],
)
def test_a_denied_exit_that_its_repetition_has_filled_is_no_alert(side, quantity, state, is_alerted):
    live = with_nodes(market=MarketStatus(1_000, 5.0, 0, 0, 0))
    position = replace(HEALTHY.positions[0], instrument="KO", quantity=49)
    order = replace(HEALTHY.orders[0], instrument="KO", side=side, quantity=quantity, state=state, reason="too far")
    watch = AlertWatch()
    watch.look(replace(live, positions=(position,)), (), live.taken_ns)
    found = watch.look(replace(live, positions=(replace(position, quantity=0),)), [order], live.taken_ns)
    assert ("refused orders" in [each.kind for each in found]) == is_alerted
