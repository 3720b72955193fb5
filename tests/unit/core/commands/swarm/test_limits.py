"""Limits changed while trading: signed by an operator, ordered by their time, judged by the limits of that index."""

from __future__ import annotations

import asyncio
from dataclasses import asdict, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from nacl.signing import SigningKey
from rich.console import Console

from core.commands.swarm.limits import changed, known_limits, parse_changes, set_limits
from core.model.proposals import Side, Veto
from core.model.state.entries import decode, encode_limits_change
from core.model.state.limits import NO_LIMIT, Limits, limit_in_money
from core.model.state.signed_changes import LimitsChange, decode_limits, encode_change, sign_limits
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.state.vote_check import ContentVerdict, judge_content, still_matters
from core.orders.gateway.in_force import LimitsGate
from core.session.settings import load_settings
from core.session.store import GATEWAY_ID, OPERATOR_ID, SessionError
from tests.support.state.machine import KEYS, committed, encoded, judged, proposals
from tests.support.state.trading import OPERATOR, TRADING_KEYS, state_with_operator

NARROW = Limits(1_000_000, 2_000_000, 8_000_000, 6_000_000, 500_000, 100)


def signed(
    limits: Limits = NARROW, signed_ns: int = 5, signer: int = OPERATOR_ID, key: SigningKey = OPERATOR
) -> LimitsChange:
    return sign_limits(limits, signed_ns, signer, lambda data: key.sign(data).signature)


def test_a_limit_can_be_lifted_and_stays_lifted_through_later_changes() -> None:
    quantum = 1e-7
    lifted = changed(NARROW, parse_changes(["position_notional_max=none"]), quantum)
    assert lifted == replace(NARROW, position_notional_max=NO_LIMIT)
    reported = {name: limit_in_money(name, getattr(lifted, name), quantum) for name in asdict(NARROW)}
    assert known_limits(reported, quantum) == lifted
    with pytest.raises(SessionError, match="short_max_bps is a part of position_notional_max"):
        changed(lifted, {"short_max_bps": 5_000}, quantum)


def test_a_change_survives_its_encoding_and_a_changed_value_does_not() -> None:
    change = signed()
    assert decode_limits(encode_change(change)) == change
    assert decode(encode_limits_change(change)) == change
    assert change.is_signed(TRADING_KEYS)
    for forged in (
        replace(change, limits=replace(NARROW, critical_notional=1)),
        replace(change, signed_ns=6),
        replace(change, signer=GATEWAY_ID),
    ):
        assert not forged.is_signed(TRADING_KEYS)


@pytest.mark.parametrize(
    "data",
    [b"", b"x" * 64, b"\x93\x90\x01\x02" + b"x" * 64, encode_change(signed())[1:], encode_change(signed()) + b"x"],
)
def test_other_bytes_are_no_change(data: bytes) -> None:
    with pytest.raises(ValueError, match="change of the limits"):
        decode_limits(data)


def test_new_limits_hold_from_their_entry_on_and_older_ones_come_too_late() -> None:
    state = state_with_operator()
    payload = encode_limits_change(signed())
    assert state.payload_is_critical(payload)
    assert judge_content(state, payload, leads=False) is ContentVerdict.ACCEPT
    order = proposals(0, (0, Side.BUY, 150, 10_000))
    before = encoded(judged(state, order))
    assert still_matters(state, payload)
    state.apply(committed(1, payload))
    assert not still_matters(state, payload)
    assert state.limits == NARROW
    assert (
        "superseded by a newer change" in state.apply(committed(2, encode_limits_change(signed(signed_ns=4)))).problem
    )
    # It was judged by the limits of index 0, and is denied by those that hold as it is applied.
    assert judge_content(state, before, leads=False) is ContentVerdict.ACCEPT
    assert state.apply(committed(3, before)).vetoes == (Veto.NOTIONAL_LIMIT,)
    after = judged(state, proposals(1, (0, Side.BUY, 150, 10_000)))
    assert list(after.limit_vetoes) == [Veto.NOTIONAL_LIMIT]
    lie = encoded(replace(after, limit_vetoes=b""))
    assert judge_content(state, lie, leads=False) is ContentVerdict.REFUSE
    other = state_with_operator()
    restore_snapshot(other, take_snapshot(state))
    assert (other.limits, other.limits_signed_ns, other.limits_change) == (NARROW, 5, signed())
    assert judge_content(other, lie, leads=False) is ContentVerdict.REFUSE
    assert take_snapshot(other) == take_snapshot(state)


def test_of_two_changes_with_one_timestamp_the_first_holds_as_at_the_gateway() -> None:
    state = state_with_operator()
    for index, limits in enumerate((NARROW, replace(NARROW, critical_notional=1)), start=1):
        state.apply(committed(index, encode_limits_change(signed(limits))))
    assert state.limits == NARROW


@pytest.mark.parametrize(("signer", "key"), [(GATEWAY_ID, KEYS[GATEWAY_ID]), (0, KEYS[0]), (OPERATOR_ID, KEYS[0])])
def test_only_an_operator_changes_limits(signer: int, key: SigningKey, tmp_path: Path) -> None:
    state = state_with_operator()
    change = signed(signer=signer, key=key)
    assert judge_content(state, encode_limits_change(change), leads=False) is ContentVerdict.REFUSE
    assert "unauthorised" in state.apply(committed(1, encode_limits_change(change))).problem
    assert state.limits != NARROW
    gate = LimitsGate({OPERATOR_ID: TRADING_KEYS[OPERATOR_ID]}, state.limits, tmp_path / "limits")
    with pytest.raises(ValueError, match="may not"):
        gate.committed(change)


def test_the_gateway_keeps_them_over_a_restart_and_does_not_guess_at_a_damaged_file(tmp_path: Path) -> None:
    operators, file = {OPERATOR_ID: TRADING_KEYS[OPERATOR_ID]}, tmp_path / "limits"
    first = state_with_operator().limits
    gate = LimitsGate(operators, first, file)
    assert gate.limits == first
    assert gate.committed(signed())
    assert not gate.committed(signed(first, signed_ns=4)), "an older word"
    again = LimitsGate(operators, first, file)
    assert again.limits == NARROW
    assert not again.committed(signed(first, signed_ns=5))
    file.write_bytes(file.read_bytes()[:-1])
    with pytest.raises(ValueError, match="damaged"):
        LimitsGate(operators, first, file)


def test_changes_are_read_in_money_and_refused_whole() -> None:
    changes = parse_changes(["order_notional_max=150,000", "price_band_bps=50"])
    assert changed(state_with_operator().limits, changes, 0.01).order_notional_max == 15_000_000
    assert changed(NARROW, changes, 0.01).price_band_bps == 50
    for bad in (
        "order=1",
        "order_notional_max",
        "order_notional_max=much",
        "order_notional_max=inf",
        "price_band_bps=nan",
    ):
        with pytest.raises(SessionError, match=bad.split("=")[0]):
            parse_changes(["price_band_bps=50", bad])
    told = {name: getattr(NARROW, name) * (1.0 if name.endswith("_bps") else 0.01) for name in asdict(NARROW)}
    assert known_limits(told, 0.01) == NARROW
    with pytest.raises(SessionError, match="orders_a_day_max: use a later release"):
        known_limits(told | {"orders_a_day_max": 9.0}, 0.01)
    with pytest.raises(SessionError, match="gross_exposure_soft"):
        changed(NARROW, {"gross_exposure_max": 1.0}, 0.01)


def test_a_negative_limit_is_refused_in_the_words_that_were_typed() -> None:
    with pytest.raises(SessionError, match="'order_notional_max=-1': must not be below 0"):
        parse_changes(["order_notional_max=-1"])


@pytest.mark.parametrize("aside", [{}, {"existing_holdings": "trade", "capital": 5}])
def test_a_session_that_keeps_something_aside_cannot_be_allowed_to_sell_short(aside: dict[str, Any]) -> None:
    session: Any = SimpleNamespace(settings=lambda: load_settings(venue_address="ws://127.0.0.1:9000", **aside))
    with pytest.raises(SessionError, match="short_max_bps must stay 0"):
        asyncio.run(set_limits(session, {"short_max_bps": 1}, Console()))
