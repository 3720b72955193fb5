"""A gateway acts only on what f + 1 voters say."""

from __future__ import annotations

import os

from core.model.state.entries import encode_appointment
from core.model.state.handover import Handover, encode_handover, handover_bytes
from core.orders.gateway.generations.candidate import CONFIRMATION_S, Candidate
from tests.support.state.generations import STANDBY_ID, Log, signer
from tests.support.state.machine import make_state

MEMBERS = make_state().membership


def appointed() -> tuple[Candidate, Log, bytes]:
    """Return a candidate, a log that has just appointed it, and the handover."""
    candidate, log = Candidate(STANDBY_ID, signer(STANDBY_ID), os.urandom), Log()
    for node in (0, 1):
        assert candidate.offer(MEMBERS) is None
        candidate.hear(node, 0, b"", wanted=True)
    offer = candidate.offer(MEMBERS)
    assert offer is not None
    log.apply(encode_appointment(offer))
    return candidate, log, encode_handover(log.state, 1)


def confirm(candidate: Candidate, node: int, data: bytes, key: int | None = None) -> Handover | None:
    return candidate.confirm(node, data, signer(node if key is None else key)(handover_bytes(data)), MEMBERS)


def test_it_starts_only_when_two_voters_have_signed_the_same_handover() -> None:
    candidate, log, data = appointed()
    log.state.last_report += 1
    assert confirm(candidate, 0, data) is None
    assert confirm(candidate, 0, data) is None
    assert confirm(candidate, 1, encode_handover(log.state, 1)) is None
    assert confirm(candidate, 2, data, key=0) is None
    assert candidate.generation == 0
    assert confirm(candidate, 2, data) is not None
    assert candidate.generation == 1


def test_an_appointment_holds_for_one_process_and_once() -> None:
    candidate, _, data = appointed()
    twin = Candidate(STANDBY_ID, signer(STANDBY_ID), os.urandom)
    assert [confirm(twin, node, data) for node in range(4)] == [None] * 4
    assert sum(confirm(candidate, node, data) is not None for node in range(4)) == 1
    candidate.resign()
    assert [confirm(candidate, node, data) for node in range(4)] == [None] * 4


def test_one_node_cannot_depose_it() -> None:
    candidate, _, data = appointed()
    for node in (0, 1):
        confirm(candidate, node, data)
    candidate.hear(3, 2, b"other", wanted=False)
    assert not candidate.is_replaced(MEMBERS)
    candidate.hear(2, 2, b"other", wanted=False)
    assert candidate.is_replaced(MEMBERS)


def test_it_gives_up_an_appointment_that_nobody_confirms() -> None:
    candidate, log, _ = appointed()
    for node in (0, 1):
        candidate.hear(node, 1, log.state.generations.current.nonce, wanted=True)
    assert candidate.offer(MEMBERS) is None
    assert [candidate.is_overdue(MEMBERS, now_s) for now_s in (0, CONFIRMATION_S)] == [False, True]
    candidate.resign()
    offer = candidate.offer(MEMBERS)
    assert offer is not None
    assert offer.succeeds == 1
