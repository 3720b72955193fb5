"""`tradetui run` prints the monitor's alerts once, and says when each has ended."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.commands.launch.alert_lines import AlertLines
from core.model.records import SwarmSnapshot
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder

HEALTHY = FakeSession(seed=3, cycles=1).snapshot()


def with_nodes(**changes: object) -> SwarmSnapshot:
    return replace(HEALTHY, nodes=tuple(replace(node, **changes) for node in HEALTHY.nodes))


def without(count: int) -> SwarmSnapshot:
    away = [node.node for node in HEALTHY.nodes if node.node != HEALTHY.leader][:count]
    return replace(HEALTHY, nodes=tuple(replace(node, reachable=node.node not in away) for node in HEALTHY.nodes))


def printed(*snapshots: SwarmSnapshot, seconds: int = 5) -> list[str]:
    """Poll each snapshot ten times per second."""
    alerts = AlertLines()
    polls = enumerate(snapshot for snapshot in snapshots for _ in range(10 * seconds))
    return [line for at, each in polls for line in alerts.lines(each, now_s=at / 10, now_ns=each.taken_ns)]


@pytest.mark.parametrize(
    ("trouble", "words"),
    [
        (without(2), "too few to agree"),
        (with_nodes(drained=(("AAA", 90.0),)), "90 AAA left the account"),
        (replace(HEALTHY, trading="halted", trading_reason="by hand"), "HALTED, by hand"),
    ],
    ids=["quorum", "withdrawal", "halt"],
)
def test_a_run_prints_what_the_monitor_shows(trouble: SwarmSnapshot, words: str) -> None:
    shown = [alert.text for alert in ViewBuilder().update(trouble, trouble.taken_ns).alerts]
    assert words in shown[0]
    assert printed(HEALTHY, trouble) == shown
    ends = printed(HEALTHY, trouble, HEALTHY)[len(shown) :]
    assert len(ends) == len(shown)
    assert ends[0].startswith("no longer true: ")
    assert words in ends[0]


def test_a_node_that_is_back_at_once_is_not_reported() -> None:
    assert printed(HEALTHY, without(1), HEALTHY, seconds=2) == []


def test_an_alert_that_gets_worse_has_not_ended() -> None:
    assert not any(line.startswith("no longer") for line in printed(without(1), without(2)))


def test_losing_a_halted_gateway_does_not_end_its_halt() -> None:
    lines = printed(replace(HEALTHY, trading="halted"), replace(HEALTHY, gateway_connected=False))
    assert not any(line.startswith("no longer") for line in lines)
