"""The injected condition in the log: signed by an operator, ordered by its timestamp, and part of every snapshot."""

from __future__ import annotations

import pytest
from nacl.signing import SigningKey

from core.model.conditions import OUTSIDE_VENUE, Condition
from core.model.state.condition import InjectedCondition
from core.model.state.entries import PayloadError, decode, encode_condition_change
from core.model.state.signed_changes import sign_condition
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.session.store import OPERATOR_ID
from tests.support.state.machine import KEYS, committed
from tests.support.state.trading import OPERATOR, state_with_operator
from tests.support.state.validity import content_is_valid


def payload(condition: Condition = Condition.REGION, signed_ns: int = 5, key: SigningKey = OPERATOR) -> bytes:
    change = sign_condition(condition, signed_ns, OPERATOR_ID, lambda data: key.sign(data).signature)
    return encode_condition_change(change)


def test_the_newest_change_wins_also_after_a_snapshot() -> None:
    state = state_with_operator()
    assert not state.apply(committed(1, payload())).problem
    restored = state_with_operator()
    restore_snapshot(restored, take_snapshot(state))
    assert restored.state_hash() == state.state_hash()
    assert "superseded" in restored.apply(committed(2, payload(Condition.NONE, signed_ns=4))).problem
    assert restored.injected.condition is Condition.REGION
    assert restored.signed_ns == 5


def test_a_node_cannot_sign_a_condition() -> None:
    state = state_with_operator()
    assert not content_is_valid(state, payload(key=KEYS[0]), signatures=True)
    assert "unauthorised" in state.apply(committed(1, payload(key=KEYS[0]))).problem
    assert state.injected.condition is Condition.NONE


def test_with_an_outside_venue_even_a_committed_change_has_no_effect() -> None:
    state = state_with_operator()
    state.injected = InjectedCondition(is_allowed=False)
    restore_snapshot(state, take_snapshot(state))
    assert state.apply(committed(1, payload())).problem == OUTSIDE_VENUE
    assert state.injected.condition is Condition.NONE


def test_under_older_rules_a_change_has_no_effect() -> None:
    state = state_with_operator()
    state.rules = 4
    assert state.apply(committed(1, payload())).problem
    assert state.injected.condition is Condition.NONE


def test_an_unknown_condition_is_malformed() -> None:
    with pytest.raises(PayloadError, match="change of the condition"):
        decode(payload().replace(b"one region", b"one planet"))
