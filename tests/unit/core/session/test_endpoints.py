"""The timers of links, and what is said of a link that was refused: a node of our own is no stranger."""

from __future__ import annotations

import pytest

from core.session.endpoints import refusal, transport_settings
from core.session.settings import load_settings
from core.session.store import GATEWAY_ID
from net.identity import Roster
from net.transport.link import HandshakeRefusal
from net.transport.settings import PeerEvent, PeerEventKind
from tests.support.net.roster import entry

ROSTER = Roster(
    [entry(2, address=("127.0.0.1", 5002)), entry(GATEWAY_ID, "gateway", address=("127.0.0.1", 5003)), entry(99)]
)


@pytest.mark.parametrize(
    ("peer", "reason", "port", "said"),
    [
        (2, HandshakeRefusal.EXPIRED, 5002, "link to node 2 refused: expired roster entry"),
        (
            None,
            HandshakeRefusal.NO_PROOF,
            5002,
            "link from the address of node 2 refused: no proof in time; perhaps it was killed or paused",
        ),
        (
            None,
            HandshakeRefusal.WRONG_SIGNATURE,
            5003,
            "link from the address of the gateway refused: wrong signature",
        ),
        (
            None,
            HandshakeRefusal.NO_PROOF,
            40_000,
            "link from 127.0.0.1:40000 refused: no proof in time; perhaps a monitor that was killed or paused",
        ),
    ],
)
def test_a_refused_link_is_told_with_whose_it_is(peer: int | None, reason: str, port: int, said: str) -> None:
    event = PeerEvent(PeerEventKind.REFUSED, peer, reason, False, ("127.0.0.1", port))
    assert refusal(event, ROSTER) == said


@pytest.mark.parametrize(("timeout_ms", "timers_s"), [(100, (0.1, 0.5)), (600, (0.1, 0.5)), (1_200, (0.2, 1.0))])
def test_link_timers_grow_with_the_election_timeout(timeout_ms: int, timers_s: tuple[float, float]) -> None:
    chosen = transport_settings(load_settings(election_timeout_ms=timeout_ms))
    assert (chosen.heartbeat_s, chosen.dead_after_s) == timers_s
