"""The headline of screen 3 counts only the votes that can be relied on, and says when it cannot know."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.node_status import Accusation, abstaining
from core.model.phase import RunState
from core.model.toggles import parse_toggles
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.panel import row_cells
from tui.widgets.vote.margin import MarginPanel


def snapshot_with(**attributes):
    session = FakeSession(cycles=1)
    vars(session).update(attributes)
    return session.snapshot()


def with_last_node(snapshot, **changes):
    return replace(snapshot, nodes=(*snapshot.nodes[:-1], replace(snapshot.nodes[-1], **changes)))


def headline(snapshot, later_ns=0):
    rows = MarginPanel().rows(ViewBuilder().update(snapshot, snapshot.taken_ns + later_ns), 78, 2)
    assert max(map(row_cells, rows)) <= 78
    return " ".join("".join(part.text for part in row) for row in rows)


@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        ({}, "4 of 4 nodes vote, and 3 are needed: the swarm can lose 1 more."),
        ({"unreachable": {3}}, "3 of 4 nodes vote, and 3 are needed: one more loss stops trading. Node 3: unreachable"),
        ({"unreachable": {0, 3}}, "2 of 4 nodes vote, and 3 are needed: the swarm cannot trade."),
        ({"unreachable": {0, 1, 3}}, "cannot tell how many nodes vote. It reaches 1 of 4"),
        ({"captions": ("fault: node 1 stays silent",)}, "stops trading. Node 1: not heard by the leader"),
        (
            {"accusations": dict.fromkeys((0, 2), (Accusation(1, "two votes", True, 1),))},
            "may stop it. Node 1: caught lying",
        ),
        ({}, "The nodes check only the limits of each order: the built-in agents trade."),
        ({"leader": None}, "No leader is known. The nodes are electing one."),
    ],
)
def test_the_count_follows_the_nodes(attributes, expected):
    assert expected in headline(snapshot_with(**attributes))


def test_a_node_that_only_the_monitor_has_lost_is_not_called_lost():
    snapshot = with_last_node(snapshot_with(unreachable={0}), reachable=False)
    assert "trading is not assured" in headline(snapshot)


@pytest.mark.parametrize(("mode", "expected"), [("bft", "one more loss stops"), ("auto", "not voting on critical")])
def test_an_abstention_counts_by_mode(mode, expected):
    snapshot = snapshot_with(toggles=parse_toggles(f"m={mode}"))
    assert expected in headline(with_last_node(snapshot, activity=abstaining("following")))


def test_a_learner_is_named_but_not_counted():
    snapshot = snapshot_with()
    newest = replace(snapshot.nodes[-1].replica, epoch=2, voters=(0, 1, 2, 3), learners=(4,))
    assert "can lose 1 more. Node 4: learning" in headline(with_last_node(snapshot, replica=newest))


def test_stale_news_gives_no_count():
    assert "cannot tell how many nodes vote. The swarm has sent no update for 9 s" in headline(
        snapshot_with(), 9 * 10**9
    )


def test_the_nodes_of_a_stopping_swarm_are_not_said_to_be_trading():
    snapshot = replace(snapshot_with(unreachable={0, 1, 2, 3}), phase=RunState.STOPPING.value)
    assert headline(snapshot) == "The swarm is being stopped: its nodes shut down."
