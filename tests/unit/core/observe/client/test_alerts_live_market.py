"""What the monitor says of a live market: how old its prices are, what is wrong with them, and cycles that are late."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.commands.launch.run import summary_line
from core.model.node_status import MarketStatus
from core.model.records import SwarmSnapshot
from core.observe.client.alerts import alerts
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.chrome import CaptionsLine, StatusLine

WELL = MarketStatus(step_ms=1_000, age_ms=3_000.0, steps_behind=0, steps_differing=0, steps_missed=0)
LEADER = 2


def snapshot(cycle_ms: float = 400.0, **by_node: MarketStatus) -> SwarmSnapshot:
    """Four nodes follow a market; `n1=` is what node 1 sees of it."""
    taken = FakeSession(cycles=3).snapshot()
    nodes = tuple(replace(node, market=by_node.get(f"n{node.node}", WELL)) for node in taken.nodes)
    cycles = (*taken.cycles[:-1], replace(taken.cycles[-1], wall_ms=cycle_ms))
    return replace(taken, nodes=nodes, cycles=cycles, market="binance live: 2 instruments, 1 second per step")


def status_line(taken: SwarmSnapshot, width: int = 120) -> dict[str, str]:
    """The text of the status and captions lines, and their parts with their styles."""
    view = ViewBuilder().update(taken, taken.taken_ns)
    row = [part for panel in (StatusLine(), CaptionsLine()) for part in panel.rows(view, width, 1)[0]]
    return {"": "".join(part.text for part in row)} | {part.text: part.style for part in row}


def test_the_status_line_says_how_live_the_market_is() -> None:
    line = status_line(snapshot(n2=replace(WELL, steps_missed=1_234)))
    assert "live 3 s  budget 40%  missed 1,234" in line[""]
    assert "binance live" in line[""]
    assert (line["3 s"], line["40%"], line["1,234"]) == ("plain", "plain", "warning")
    narrow = status_line(snapshot(n2=replace(WELL, steps_missed=1)), 80)
    assert "live 3 s  budget 40%" in narrow[""]
    assert "missed" not in narrow[""]


def test_the_status_line_shows_what_is_wrong_by_its_colours() -> None:
    line = status_line(snapshot(1_500.0, n2=replace(WELL, age_ms=12_000.0, problem="the exchange closed the stream")))
    assert line["150%"] == "error"
    assert line["12 s"] == "warning"


def test_a_wrong_clock_is_shown_and_raises_one_alert_for_all_nodes() -> None:
    slight = snapshot(n2=replace(WELL, clock_skew_ms=-400))
    assert (status_line(slight)["-0.4 s"], alerts(slight, slight.taken_ns)) == ("plain", ())
    skewed = replace(WELL, clock_skew_ms=1_500, is_clock_skewed=True)
    for nodes, whose in (("0123", "the swarm's clock"), ("2", "the clock of node 2")):
        taken = snapshot(**{f"n{node}": skewed for node in nodes})
        (alert,) = alerts(taken, taken.taken_ns)
        assert (alert.kind, status_line(taken)["+1.5 s"]) == ("clock skew", "warning")
        assert alert.text.startswith(f"{whose} is 1.5 s ahead of the exchange's; trading follows")


def test_without_a_leader_the_line_tells_what_another_node_sees() -> None:
    taken = snapshot(n0=replace(WELL, age_ms=5_000.0))
    assert "live 5 s" in status_line(replace(taken, leader=None))[""]


@pytest.mark.parametrize(
    ("node", "said"),
    [
        (WELL, None),
        (replace(WELL, steps_behind=1), None),
        (replace(WELL, steps_behind=7), "node 1: its prices are 7 steps late"),
        (replace(WELL, problem="other prices than the other nodes"), "node 1: other prices than the other nodes"),
        (replace(WELL, steps_behind=7, problem="no answer in time"), "node 1: no answer in time"),
    ],
)
def test_an_alert_names_the_node_whose_prices_are_wrong(node: MarketStatus, said: str | None) -> None:
    taken = snapshot(n1=node)
    assert [alert.text for alert in alerts(taken, taken.taken_ns)] == ([said] if said else [])
    away = replace(taken, nodes=tuple(replace(each, reachable=each.node != 1) for each in taken.nodes))
    assert "prices" not in " ".join(alert.text for alert in alerts(away, away.taken_ns)), "its last word is old"


def test_a_cycle_that_outlasts_its_step_is_an_alert() -> None:
    taken = snapshot(1_500.0)
    text = "the last cycle took 1.5 s, longer than a step of 1 s: its orders are late"
    assert [alert.text for alert in alerts(taken, taken.taken_ns)] == [text]
    taken = snapshot(1_000.0)
    assert alerts(taken, taken.taken_ns) == ()


def test_a_run_on_a_live_market_tells_the_time_of_a_cycle_not_a_pace() -> None:
    """The exchange's steps set the pace."""
    result = {
        "cycles": 600,
        "wall_s": 106.2,
        "cycles_per_s": 5.6,
        "decisions": {"committed": 6000},
        "orders": {"sent": 7, "filled": 7, "rejected": 0},
        "settings": {"market": "binance:AAPL"},
    }
    assert summary_line(result) == "600 cycles of 177 ms each, 6000 decisions, 7 of 7 orders filled"
    result["settings"] = {"market": ""}
    assert summary_line(result).startswith("600 cycles in 106.20 s: 5.6 cycles/s, ")
