"""What a node reports about positions."""

from dataclasses import fields
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

from core.model.fit_events import Waiting
from core.node.reporting.positions import PositionRows
from core.node.telemetry import NodeReporter
from net.messages import Mode
from tests.support.state.machine import make_state
from tests.support.state.venue_rules import READ_MS, publish, rules


def test_before_its_first_step_a_restarted_node_values_positions_at_the_prices_in_the_log():
    state = make_state()
    state.marks[:] = 5_000
    positions = PositionRows(Mock(), state, closes=lambda: None)
    assert positions.valuation().rows[0].mark_price == 5_000 * state.spec.tick_sizes[0]


def test_a_change_of_the_venues_rules_is_recent_by_the_exchanges_clock():
    state = make_state()
    publish(state, rules(), rules())
    publish(state, rules(lot="10"), rules())
    parts = {field.name: MagicMock() for field in fields(NodeReporter)}
    parts["trader"].refused_exits.alert = parts["resignation"].denied_cycles = ""
    reporter = NodeReporter(**parts | {"state": state})
    for age_ms, count in ((1_000, 1), (61_000, 0)):
        parts["trader"].clock_ns.return_value = (READ_MS + age_ms) * 1_000_000
        assert len(reporter._status().rule_notices) == count


def test_a_refused_exit_is_reported_beside_denied_cycles():
    parts = {field.name: MagicMock() for field in fields(NodeReporter)}
    parts["trader"].refused_exits.alert, parts["resignation"].denied_cycles = "exits", "cycles"
    assert NodeReporter(**parts | {"state": make_state()})._status().denied_cycles == "exits; cycles"


def test_a_node_reports_that_it_does_not_vote_for_as_long_as_it_abstains():
    parts = {field.name: MagicMock() for field in fields(NodeReporter)}
    parts["trader"].refused_exits.alert = parts["resignation"].denied_cycles = ""
    parts["leader"].activity = "following"
    reporter = NodeReporter(**parts | {"state": make_state()})
    for abstains, activity in ((True, "following, not voting"), (False, "following")):
        parts["replica"].abstains = abstains
        assert reporter._status().activity == activity
        assert reporter._status().abstains is abstains


def test_a_node_is_not_ready_while_it_abstains():
    parts = {field.name: MagicMock() for field in fields(NodeReporter)}
    parts["replica"].status.return_value.voters = (0, 1, 2, 3)
    parts["endpoint"].connected.return_value = True
    reporter = NodeReporter(**parts | {"node": 3})
    for abstains, reason in ((True, "not voting"), (False, "")):
        parts["replica"].abstains = abstains
        assert reporter.why_not_ready() == reason


def test_three_of_five_raft_nodes_are_not_ready():
    parts = {field.name: MagicMock() for field in fields(NodeReporter)}
    parts["replica"].status.return_value = SimpleNamespace(voters=(0, 1, 2, 3, 4), mode=Mode.RAFT)
    parts["endpoint"].connected = lambda node: node < 3
    assert "3 of 5 voters are reachable, and 4 are needed" in NodeReporter(**parts | {"node": 0}).why_not_ready()


def test_a_leader_reports_what_it_waits_for():
    parts = {field.name: MagicMock() for field in fields(NodeReporter)}
    parts["trader"].refused_exits.alert = parts["resignation"].denied_cycles = ""
    reporter = NodeReporter(**parts | {"state": make_state()})
    cases = {Waiting.FOR_FIT: (True, False), Waiting.FOR_START: (False, True), "leading": (False, False)}
    for activity, expected in cases.items():
        parts["leader"].activity = activity
        status = reporter._status()
        assert (status.awaits_fit, status.awaits_start) == expected
