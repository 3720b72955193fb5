"""Screen 3 warns only of present trouble, in plain words."""

from __future__ import annotations

from dataclasses import replace

from core.model.node_status import LogEnd
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.consensus import ConsensusPanel
from tui.widgets.swarm import DROPPING_NS, LinksPanel, NodesPanel

SNAPSHOT = FakeSession(seed=5, cycles=30).snapshot()


def view(dropped: int = 0, later_ns: int = 0):
    first, *others = SNAPSHOT.nodes
    links = (replace(first.links[0], shed=dropped), *first.links[1:])
    first = replace(first, links=links, turned_away=(("answered with Retry", 11),))
    return ViewBuilder().update(replace(SNAPSHOT, nodes=(first, *others)), SNAPSHOT.taken_ns + later_ns)


def text(rows, style: str = "") -> str:
    return "".join(part.text for row in rows for part in row if style in ("", part.style))


def test_dropped_messages_are_a_warning_only_while_their_count_rises():
    panel = LinksPanel()
    healthy = panel.rows(view(53), 44, 10)
    assert text(healthy, "warning") == ""
    assert all(words in text(healthy) for words in ("53 messages dropped earlier", "11 routine address checks"))
    assert "60 messages dropped" in text(panel.rows(view(60), 44, 10), "warning")
    assert text(panel.rows(view(60, DROPPING_NS), 44, 10), "warning") == ""


def test_the_mode_is_called_byzantine_and_log_bars_leave_a_gap_between_rows():
    shown = text(NodesPanel().rows(view(), 76, 5))
    assert (shown.count("Byzantine"), "bft" in shown, "■" in shown, "█" in shown) == (4, False, True, False)


def test_an_older_report_of_a_follower_does_not_look_like_a_lag():
    first, *others = SNAPSHOT.nodes
    replica = replace(first.replica, commit_index=585, role="pre-candidate")
    first = replace(first, replica=replica, leader_log=LogEnd(585, 585))
    shown = ViewBuilder().update(replace(SNAPSHOT, nodes=(first, *others)), SNAPSHOT.taken_ns)
    for panel in (NodesPanel(), ConsensusPanel()):
        lines = [text([row]) for row in panel.rows(shown, 76, 8)]
        (line,) = (line for line in lines if line.startswith("○ 0 candidate"))
        assert ("up to date" in line, "585" in line) == (True, False)
        assert all(words in "".join(lines) for words in ("entry 600", "1 behind"))


def test_message_rates_of_a_replay_follow_the_recorded_states():
    builder, rates = ViewBuilder(), set()
    for tick in range(200):
        state = int(tick / 10.7)  # a state every 1.07 s, a tick every 0.1 s
        node = SNAPSHOT.nodes[0]
        node = replace(node, replica=replace(node.replica, messages_sent=107 * state, messages_received=0))
        taken_ns, recorded_ns = SNAPSHOT.taken_ns + tick * 10**8, SNAPSHOT.taken_ns + state * 107 * 10**7
        snapshot = replace(SNAPSHOT, nodes=(node,), taken_ns=taken_ns, recorded_ns=recorded_ns)
        rates |= {round(rate) for rate in builder.update(snapshot, taken_ns).message_rates.values()}
    assert rates == {100}


def test_each_gateway_has_its_own_column_of_links():
    first, *others = SNAPSHOT.nodes
    links = tuple(replace(first.links[0], peer=peer) for peer in (100, 101))
    shown = ViewBuilder().update(replace(SNAPSHOT, nodes=(replace(first, links=links), *others)), SNAPSHOT.taken_ns)
    panel = LinksPanel()
    assert text(panel.rows(shown, 53, 10)[:1]).endswith("node 3 gateway gateway-1")
    assert text(panel.rows(shown, 52, 10)[:1]).endswith("node 3 gateway")
    assert [column.name for column in panel.table.columns][-2:] == ["gateway", "gateway-1"]
