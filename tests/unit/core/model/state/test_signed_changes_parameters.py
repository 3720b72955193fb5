"""Parameters of a strategy, changed while trading: signed by an operator, ordered by their time, in every snapshot."""

from __future__ import annotations

import asyncio
from dataclasses import fields, replace
from types import SimpleNamespace
from typing import Any

import pytest
from nacl.signing import SigningKey

from core.commands.swarm.parameters import checked
from core.model.node_status import OwnParameter, StrategyStatus
from core.model.state.entries import decode, encode_parameters_change
from core.model.state.signed_changes import ParametersChange, decode_parameters, encode_change, sign_parameters
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.state.vote_check import ContentVerdict, judge_content, still_matters
from core.node.operators import OperatorCommands
from core.session.settings import Settings
from core.session.store import GATEWAY_ID, OPERATOR_ID, SessionError
from tests.support.state.machine import KEYS, committed, make_state
from tests.support.state.trading import OPERATOR, TRADING_KEYS, state_with_operator

VALUES = {"steps": 30.0, "edge": 0.5}


def signed(
    values: dict[str, float] = VALUES, signed_ns: int = 5, signer: int = OPERATOR_ID, key: SigningKey = OPERATOR
) -> ParametersChange:
    return sign_parameters(values, signed_ns, signer, lambda data: key.sign(data).signature)


def test_a_change_survives_its_encoding_and_a_changed_value_does_not() -> None:
    change = signed()
    assert decode_parameters(encode_change(change)) == change
    assert decode(encode_parameters_change(change)) == change
    assert change.is_signed(TRADING_KEYS)
    for forged in (replace(change, values=(("edge", 0.6),)), replace(change, signed_ns=6)):
        assert not forged.is_signed(TRADING_KEYS)


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"x" * 64,
        encode_change(signed()) + b"x",
        encode_change(signed({})),
        encode_change(signed({"steps": float("nan")})),
        encode_change(signed({"[bold]": 1.0})),
        encode_change(replace(signed(), values=(("steps", 30.0), ("edge", 0.5)))),
    ],
)
def test_other_bytes_are_no_change(data: bytes) -> None:
    with pytest.raises(ValueError, match="change of parameters"):
        decode_parameters(data)


def test_they_hold_from_their_entry_on_and_those_not_named_stay() -> None:
    state = state_with_operator()
    payload, before = encode_parameters_change(signed()), state.state_hash()
    assert state.payload_is_critical(payload)
    assert judge_content(state, payload, leads=False) is ContentVerdict.ACCEPT
    assert still_matters(state, payload)
    state.apply(committed(1, payload))
    assert not still_matters(state, payload)
    state.apply(committed(2, encode_parameters_change(signed({"steps": 40.0}, signed_ns=6))))
    assert "superseded by a newer change" in state.apply(committed(3, payload)).problem
    assert state.parameters == {"steps": 40.0, "edge": 0.5}
    assert state.signed_ns == 6
    other = state_with_operator()
    restore_snapshot(other, take_snapshot(state))
    assert other.parameters == state.parameters
    assert before != other.state_hash() == state.state_hash()


@pytest.mark.parametrize(("signer", "key"), [(GATEWAY_ID, KEYS[GATEWAY_ID]), (OPERATOR_ID, KEYS[0])])
def test_only_an_operator_changes_them(signer: int, key: SigningKey) -> None:
    state = state_with_operator()
    payload = encode_parameters_change(signed(signer=signer, key=key))
    assert judge_content(state, payload, leads=False) is ContentVerdict.REFUSE
    assert "unauthorised" in state.apply(committed(1, payload)).problem
    assert not state.parameters


def test_under_the_first_rules_they_change_nothing() -> None:
    old = make_state(rules=1)
    old.trading_keys = TRADING_KEYS
    assert "rules 1" in old.apply(committed(1, encode_parameters_change(signed()))).problem
    assert not old.parameters


KNOWN = (OwnParameter("steps", 20, 2, 200), OwnParameter("edge", 0.1, 0.0, 1.0))


def test_a_leader_refuses_what_its_strategy_cannot_have_whoever_signed_it() -> None:
    """A program that changes parameters need not have looked at their ranges."""
    state, index = state_with_operator(), iter(range(1, 9))

    async def commit(payload: bytes) -> None:
        state.apply(committed(next(index), payload))

    parts: dict[str, Any] = dict.fromkeys(field.name for field in fields(OperatorCommands))
    parts |= {"state": state, "leader": SimpleNamespace(leads=True), "agreement": SimpleNamespace(commit=commit)}
    parts["trader"] = SimpleNamespace(strategies=[StrategyStatus("mine.py", "", 0, 0, "", 0, parameters=KNOWN)])
    commands = OperatorCommands(**parts)
    for values, told in (({"steps": 201.0}, "from 2 to 200"), ({"step": 3.0}, "no parameter 'step'")):
        with pytest.raises(ValueError, match=told):
            asyncio.run(commands._commit_parameters(encode_change(signed(values))))
    assert not state.parameters
    asyncio.run(commands._commit_parameters(encode_change(signed())))
    assert state.parameters == VALUES


def test_what_is_typed_is_checked_against_the_strategy() -> None:
    assert checked(["steps=30", "edge=0.5"], KNOWN) == VALUES
    for words, told in (
        (["step=3"], "no parameter 'step'; it has steps, edge"),
        (["steps=2.5"], "must be a whole number from 2 to 200"),
        (["steps=201"], "must be a whole number from 2 to 200"),
        (["edge"], "expected NAME=NUMBER"),
        (["edge=much"], "expected NAME=NUMBER"),
    ):
        with pytest.raises(SessionError, match=told):
            checked(words, KNOWN)
    with pytest.raises(ValueError, match="'a=b' sets no parameter"):
        Settings(strategy_parameters="a=b")
