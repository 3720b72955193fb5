"""Which stops cannot act, and why."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.node_status import ExitObstacle, InstrumentStatus, MarketStatus, PeerLink, WaitingExit
from core.model.records import ExitCheck, ExitPrices, OrderState, PositionRow, StopState, SwarmSnapshot, VenueState
from core.observe.client.alerts import alerts
from core.observe.client.positions.protection import stops_off
from core.observe.recorder.notify.watch import RULES_LOOKS, STANDS_LOOKS, AlertWatch
from tests.support.sessions.node_reports import SESSION

HELD = PositionRow("AAA", 1, 100, 100, 0, 0, stop=StopState.SET, exits=ExitPrices(95))
POSITIONS = (HELD, replace(HELD, instrument="BBB"), replace(HELD, instrument="CCC", stop=StopState.DUST))
LINKS = tuple(PeerLink(to, True, 1.0, False, 0, "") for to in range(4))
MARKET = MarketStatus(step_ms=1_000, age_ms=0, steps_behind=0, steps_differing=0, steps_missed=0, problem="")


def swarm(**of_nodes: object) -> SwarmSnapshot:
    snapshot = SESSION.snapshot()
    nodes = tuple(replace(node, **{"activity": "leading", "links": LINKS, **of_nodes}) for node in snapshot.nodes)
    return replace(snapshot, nodes=nodes, positions=POSITIONS)


def checked(**checks: ExitCheck) -> SwarmSnapshot:
    return replace(swarm(), exit_checks=checks)


def both(reason: str) -> dict[str, str]:
    return {"AAA": reason, "BBB": reason}


@pytest.mark.parametrize(
    ("snapshot", "expected"),
    [
        (replace(swarm(), trading="reducing"), {}),
        (swarm(denied_cycles="daily loss"), {}),
        (replace(swarm(), trading="halted"), both("trading is halted; `tradetui reduce` lets stops act")),
        (replace(swarm(), venue=VenueState.DOWN), both("the venue is down")),
        (swarm(activity="paused: no gateway"), both("no gateway")),
        (swarm(links=()), both("no quorum")),
        (swarm(market=replace(MARKET, problem="no route")), both("no prices")),
        (
            swarm(market=replace(MARKET, instruments=(InstrumentStatus("BBB", "halted", "", 0),))),
            {"BBB": "the symbol is halted"},
        ),
        (swarm(waiting_exits=(WaitingExit("AAA", ExitObstacle.NO_QUOTE),)), {"AAA": "the venue has no fresh quote"}),
        (
            checked(AAA=ExitCheck(price_min=96), BBB=ExitCheck(price_min=94)),
            {"AAA": "below the venue's minimum value at the stop"},
        ),
    ],
)
def test_reasons(snapshot: SwarmSnapshot, expected: dict[str, str]) -> None:
    assert stops_off(snapshot) == expected


def test_each_further_symbol_notifies_once() -> None:
    doubt = ExitCheck("an order is in doubt")
    watch = AlertWatch()
    sent = []
    for snapshot in (checked(AAA=doubt), checked(AAA=doubt, BBB=doubt)):
        for _ in range(2 * STANDS_LOOKS):
            sent += watch.look(snapshot, [], snapshot.taken_ns)
    assert [each.text for each in sent if each.kind.startswith("stops off")] == [
        "the stop of AAA cannot act: an order is in doubt",
        "the stops of AAA, BBB cannot act: an order is in doubt",
    ]


def test_a_warning_is_followed_by_the_sale_and_not_by_an_outdated_refusal() -> None:
    off = replace(swarm(market=MARKET), exit_checks={"AAA": ExitCheck("no fresh quote")})
    sold = replace(off, positions=tuple(replace(row, stop=StopState.DUST) for row in POSITIONS))
    denied = replace(off.orders[0], instrument="AAA", state=OrderState.DENIED, reason="no fresh quote")
    looks = [(off, [])] * STANDS_LOOKS + [(off, [denied])] + [(sold, [])] * (RULES_LOOKS + 1)
    watch = AlertWatch()
    sent = [each.text for snapshot, orders in looks for each in watch.look(snapshot, orders, snapshot.taken_ns)]
    assert [text for text in sent if "AAA" in text] == [
        "the stop of AAA cannot act: no fresh quote",
        "the position in AAA is now closed",
    ]


@pytest.mark.parametrize("holdings", ["trade", "keep"])
def test_moving_coins_back_is_advised_only_if_that_restores_their_stop(holdings: str) -> None:
    snapshot = replace(
        swarm(drained=(("AAA", 6.0),)), settings={"venue_address": "ws://127.0.0.1:9", "existing_holdings": holdings}
    )
    (text,) = (each.text for each in alerts(snapshot, snapshot.taken_ns) if each.kind == "withdrawal of AAA")
    assert ("move them back" in text) == (holdings == "trade")
    assert ("count as your own and get no stop" in text) == (holdings == "keep")
