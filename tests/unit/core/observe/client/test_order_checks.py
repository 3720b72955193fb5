"""What the user is told about verified orders and overdue bars, whatever a single node reports."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.commands.launch.run import CheckNotices
from core.model.findings import Dependence, Finding
from core.model.node_status import MarketStatus, StrategyStatus
from core.model.records import EventRow, Severity
from core.model.verification import Verification, refusal_prefix
from core.observe.client.alerts import alerts
from core.observe.client.order_checks import Checked, order_checks
from core.observe.client.swarm_facts import market_of
from core.observe.client.trading_verdict import Activity, trading_verdict
from net.messages import Mode
from tests.support.sessions.node_reports import SESSION

PLANS = Verification.PLANS
DIVERGENT = Verification.DIVERGENT
LEADER = 2


def swarm(verification, mode=Mode.BFT):
    snapshot = SESSION.snapshot()
    nodes = (
        replace(each, verification=verification, replica=replace(each.replica, mode=mode, voters=(0, 1, 2, 3)))
        for each in snapshot.nodes
    )
    return replace(snapshot, nodes=tuple(nodes), leader=LEADER)


def changed(snapshot, *nodes, **changes):
    statuses = (replace(each, **changes) if each.node in nodes else each for each in snapshot.nodes)
    return replace(snapshot, nodes=tuple(statuses))


def kinds(snapshot):
    return [each.kind for each in alerts(snapshot, snapshot.taken_ns)]


@pytest.mark.parametrize(
    ("truth", "mode", "checked", "ending"),
    [
        (PLANS, Mode.BFT, Checked.ORDERS, "their own run of the strategy"),
        (PLANS, Mode.AUTO, Checked.ORDERS, "trust the leader not to lie"),
        (Verification.NEWS, Mode.BFT, Checked.LIMITS, "the strategy reads news"),
        (DIVERGENT, Mode.BFT, Checked.LIMITS, "differ between the nodes"),
        (None, Mode.BFT, Checked.UNKNOWN, "too few nodes report it"),
    ],
)
def test_no_report_of_the_leader_changes_the_answer(truth, mode, checked, ending):
    snapshot = swarm(truth, mode)
    other_mode = Mode.RAFT if mode is Mode.BFT else Mode.BFT
    sole_voter = replace(snapshot.nodes[LEADER].replica, epoch=99, voters=(LEADER,), mode=other_mode)
    for lie in (None, *Verification):
        found = order_checks(changed(snapshot, LEADER, verification=lie, replica=sole_voter))
        assert found.checked is checked
        assert found.text.endswith(ending)


def test_unreachable_nodes_vouch_for_nothing():
    assert order_checks(changed(swarm(PLANS), 0, reachable=False)).checked is Checked.ORDERS
    assert order_checks(changed(swarm(PLANS), 0, 1, reachable=False)).checked is Checked.UNKNOWN


def test_two_divergent_nodes_raise_one_alert_with_a_remedy():
    snapshot = changed(swarm(PLANS), 0, 1, verification=DIVERGENT)
    (alert,) = alerts(snapshot, snapshot.taken_ns)
    assert alert.kind == "plans differ"
    assert "unseeded randomness" in alert.remedy


@pytest.mark.parametrize("state", [DIVERGENT, Verification.OUTVOTED])
def test_a_node_that_differs_alone_is_named_once(state):
    strategy = StrategyStatus("idea.py", "aa", 9, 0, "", 0)
    snapshot = changed(changed(swarm(PLANS), 0, 1, 2, 3, strategies=(strategy,)), 1, verification=state)
    assert kinds(snapshot) == ["plan of node 1"]
    assert kinds(changed(snapshot, 1, strategies=(replace(strategy, digest="bb"),))) == ["strategy 0"]


@pytest.mark.parametrize(
    ("refusers", "age_s", "expected"), [((0, 1), 1, ["plan of node 2"]), ((0, 0), 1, []), ((0, 1), 31, [])]
)
def test_a_refused_leader_is_named_although_it_admits_nothing(refusers, age_s, expected):
    snapshot = swarm(PLANS)
    at_ns = snapshot.taken_ns - age_s * 10**9
    events = tuple(EventRow(at_ns, Severity.WARNING, f"node {node}", refusal_prefix(7, LEADER)) for node in refusers)
    assert kinds(replace(snapshot, events=events)) == expected


def test_a_run_reports_each_change_once():
    notices = CheckNotices()
    counts = [len(notices.lines(swarm(each))) for each in (None, PLANS, None, PLANS, DIVERGENT)]
    assert counts == [0, 1, 0, 0, 1]


@pytest.mark.parametrize(("reporters", "is_overdue"), [((0, 1), True), ((0,), False), ((LEADER,), False)])
def test_a_bar_is_overdue_if_two_of_four_nodes_say_so(reporters, is_overdue):
    market = MarketStatus(3_600_000, 5.0, 0, 0, 0)
    snapshot = changed(swarm(PLANS), 0, 1, 2, 3, market=market)
    snapshot = changed(snapshot, *reporters, market=replace(market, is_overdue=True))
    assert market_of(snapshot).is_overdue == is_overdue
    assert trading_verdict(snapshot).activity is (Activity.NO_CYCLES if is_overdue else Activity.TRADING)


def test_a_finding_qualifies_every_wording_and_explains_a_differing_plan():
    state = Finding(Dependence.STATE, "mine.py depends on self.count", "the whole warning")
    step = Finding(Dependence.STEP, "mine.py depends on market.step", "another warning")
    snapshot = changed(swarm(PLANS), 0, 1, findings=(state, step))  # The other nodes report none.
    assert all(", but " in text for text in order_checks(snapshot).wordings)
    assert "self.count" in order_checks(snapshot).text
    texts = [each.text for each in alerts(changed(snapshot, 3, verification=Verification.OUTVOTED), snapshot.taken_ns)]
    assert "node 3's plan differed from the other nodes': mine.py depends on self.count" in texts
    assert "the whole warning" in texts
