"""What is said of a link that was refused: a node of our own is no stranger."""

from __future__ import annotations

import pytest

from core.runtime.endpoints import refusal
from core.runtime.session import GATEWAY_ID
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
