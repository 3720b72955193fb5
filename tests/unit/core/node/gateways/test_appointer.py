"""When a node wants a failover, and which gateway a leader appoints."""

from __future__ import annotations

import pytest

from core.model.records import VenueState
from core.model.state.generations import Candidacy, Generation
from core.node.gateways.appointer import ABSENT_S, CUT_OFF_S, TURN_S, TURNS_MAX, Appointer
from core.session.store import GATEWAY_ID
from tests.support.state.generations import STANDBY_ID

FIRST = Generation(1, GATEWAY_ID, b"1")
OFFER = Candidacy(STANDBY_ID, b"2", 1, b"")


@pytest.fixture
def appointer() -> Appointer:
    appointer = Appointer()
    for gateway in (GATEWAY_ID, STANDBY_ID):
        appointer.connected(gateway)
    appointer.serves(GATEWAY_ID, 1, VenueState.CONNECTED)
    appointer.offered(OFFER)
    return appointer


def test_a_working_gateway_is_not_replaced(appointer: Appointer) -> None:
    assert [appointer.choose(FIRST, now_s) for now_s in (0, 100)] == [None, None]


def test_a_standby_replaces_a_gateway_that_stays_away(appointer: Appointer) -> None:
    appointer.lost(GATEWAY_ID)
    assert [appointer.choose(FIRST, now_s) for now_s in (0, ABSENT_S / 2, ABSENT_S)] == [None, None, OFFER]


def test_a_restarted_gateway_is_appointed_at_once(appointer: Appointer) -> None:
    again = Candidacy(GATEWAY_ID, b"3", 1, b"")
    appointer.offered(again)
    assert appointer.venue(FIRST) is VenueState.UNKNOWN
    assert appointer.choose(FIRST, 0) == again


def test_a_gateway_that_waits_for_its_appointment_counts_as_reached() -> None:
    """Otherwise a leader that is cut from a restarted gateway neither appoints it nor resigns."""
    leader, follower = Appointer(), Appointer()
    follower.connected(GATEWAY_ID)
    follower.offered(Candidacy(GATEWAY_ID, b"3", 1, b""))
    assert (leader.reaches_gateway(FIRST, 0), follower.reaches_gateway(FIRST, 0)) == (False, True)


def test_a_gateway_that_is_slow_to_connect_is_replaced_only_if_the_attempt_fails(appointer: Appointer) -> None:
    appointer.serves(GATEWAY_ID, 1, VenueState.UNKNOWN)
    assert [appointer.wants_standby(FIRST, now_s) for now_s in (0, 10 * CUT_OFF_S)] == [False, False]
    appointer.serves(GATEWAY_ID, 1, VenueState.DOWN)
    assert appointer.wants_standby(FIRST, 10 * CUT_OFF_S)


def test_the_gateways_take_a_few_turns_at_a_venue_that_is_down(appointer: Appointer) -> None:
    appointer.serves(GATEWAY_ID, 1, VenueState.DOWN)
    assert [appointer.wants_standby(FIRST, now_s) for now_s in (0, ABSENT_S, CUT_OFF_S)] == [False, False, True]
    for turn in range(1, TURNS_MAX + 1):
        current = Generation(1 + turn, (GATEWAY_ID, STANDBY_ID)[turn % 2], b"2")
        appointer.serves(current.gateway, current.number, VenueState.DOWN)
        wanted = [appointer.wants_standby(current, 100 * turn + waited_s) for waited_s in (0, CUT_OFF_S, TURN_S)]
        assert wanted == [False, False, turn < TURNS_MAX]


def test_the_venue_state_of_a_replaced_generation_does_not_count(appointer: Appointer) -> None:
    assert appointer.venue(Generation(2, GATEWAY_ID, b"2")) is VenueState.UNKNOWN
