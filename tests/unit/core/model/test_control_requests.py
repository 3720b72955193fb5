"""The typed requests keep their bytes, so that `stop` and `kill` reach a swarm of the last release."""

from __future__ import annotations

from typing import Any

import pytest

from core.model import control_requests as requests
from core.model.control_requests import ControlRequest, decode_request
from core.model.messages import Claim, Control, application, unpack
from core.model.records import Fault
from net.messages import Channel

CHANGE = bytes(300)
SENT: list[tuple[ControlRequest, Control, dict[str, Any]]] = [
    (requests.ChangeToggles(CHANGE), Control.SET_TOGGLES, {"change": CHANGE}),
    (requests.ChangeCondition(CHANGE), Control.CONDITION, {"change": CHANGE}),
    (requests.ChangeTrading(CHANGE), Control.TRADING, {"change": CHANGE}),
    (requests.ChangeTrading(CHANGE, is_copy=True), Control.TRADING, {"change": CHANGE, "is_copy": True}),
    (requests.ChangeLimits(CHANGE), Control.LIMITS, {"change": CHANGE}),
    (requests.ChangeParameters(CHANGE), Control.PARAMETERS, {"change": CHANGE}),
    (requests.ChangeMembers(b""), Control.CHANGE_MEMBERS, {"change": b""}),
    (requests.SetFault(Fault.LYING), Control.FAULT, {"fault": "lying"}),
    (requests.SetTimers(on=False), Control.TIMERS, {"on": False}),
    (requests.RaiseCycleLimit(70_000), Control.CYCLES, {"cycles": 70_000}),
    (requests.SampleRequest(requests.SampleStep.STOP, 7), Control.SAMPLE, {"step": "stop", "profile": 7}),
    (requests.GetEpoch(), Control.EPOCH, {}),
    (requests.GetSession(), Control.SESSION, {}),
    (requests.GetChart("BTCUSDT", 200), Control.CHART, {"instrument": "BTCUSDT", "steps": 200}),
    (
        requests.GetDecision(order="tt-1", epoch=1, index=2**40, position=0),
        Control.ORDER,
        {"order": "tt-1", "epoch": 1, "index": 2**40, "position": 0},
    ),
    (requests.GetDenied(), Control.DENIED, {}),
    (requests.GetProcessUse(), Control.PROCESS, {}),
]


@pytest.mark.parametrize(("typed", "kind", "values"), SENT)
def test_the_bytes_are_those_of_the_dictionary(typed: ControlRequest, kind: Control, values: dict[str, Any]) -> None:
    expected = application(Channel.CONTROL, kind, values)
    assert typed.message() == expected
    assert decode_request(int(kind), unpack(expected.body)) == typed


def test_every_request_is_compared() -> None:
    assert {type(typed) for typed, _, _ in SENT} == set(ControlRequest.__subclasses__())


def test_a_claim_keeps_its_own_encoding() -> None:
    assert decode_request(Control.CLAIM, {"claimed_ns": 5, "held": True, "label": "a"}) == Claim(5, True, "a")


def test_unknown_keys_and_kinds_are_tolerated() -> None:
    assert decode_request(Control.CYCLES, {"cycles": 7.0, "later": 1}) == requests.RaiseCycleLimit(7)
    assert decode_request(255, {}) is None


@pytest.mark.parametrize("values", [{}, {"change": "YWJj"}, {"change": 5}, {"change": None}])
def test_a_missing_or_mistyped_field_is_named(values: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="change"):
        decode_request(Control.TRADING, values)
