"""The typed bodies have the bytes of the dictionaries that earlier releases send and read."""

from __future__ import annotations

from typing import Any

import pytest

from core.model.messages import OrderKind, application, pack
from core.model.state import order_messages as bodies
from core.model.state.order_messages import OrderBody
from net.messages import Channel, Mode

IDS = [f"tt-{number:032}" for number in range(20)]
EXECUTE = {
    "epoch": 1,
    "term": 70_000,
    "in_flight": 200,
    "part": 0,
    "positions": list(range(250, 270)),
    "ids": IDS,
    "proof": bytes(70_000),
}
MEMBERS = {"epoch": 2, "mode": int(Mode.BFT), "membership": b"m", "rules": 1, "last_report": 0}
APPOINTED = {"number": 0, "nonce": b"", "wanted": False}
SENT: list[tuple[type[OrderBody], OrderKind, dict[str, Any]]] = [
    (bodies.Prepare, OrderKind.PREPARE, {"epoch": 1, "index": 2**40, "payload": bytes(300)}),
    (bodies.Execute, OrderKind.EXECUTE, EXECUTE),
    (bodies.Execute, OrderKind.EXECUTE, EXECUTE | {"opinions": b"o", "since": 0}),
    (bodies.ReportsSince, OrderKind.REPORTS_SINCE, {"sequence": 0}),
    (bodies.Members, OrderKind.MEMBERS, MEMBERS),
    (bodies.Members, OrderKind.MEMBERS, MEMBERS | {"warrant": b"w"}),
    (bodies.OperatorChange, OrderKind.TRADING, {"applied": b"a"}),
    (bodies.OperatorChange, OrderKind.TRADING, {"proof": b"p"}),
    (bodies.Appointed, OrderKind.GENERATION, APPOINTED),
    (bodies.Appointed, OrderKind.GENERATION, APPOINTED | {"handover": b"h", "signature": bytes(64)}),
    (bodies.Journaled, OrderKind.JOURNALED, {"ids": []}),
    (bodies.Placed, OrderKind.PLACED, {"ids": IDS}),
    (bodies.Placed, OrderKind.PLACED, {"ids": IDS, "in_doubt": IDS[:1]}),
    (bodies.Closed, OrderKind.CLOSED, {"ids": IDS[:2], "states": ["filled", "vetoed"]}),
    (bodies.Refused, OrderKind.REFUSED, {"ids": IDS, "reason": "déjà vu"}),
    (bodies.Refused, OrderKind.REFUSED, {"ids": [], "reason": "", "trouble": True}),
    (bodies.VenueStatus, OrderKind.VENUE, {"state": "unknown", "generation": 0, "rules": 8}),
    (bodies.UncommittedChange, OrderKind.TRADING, {"change": b"c", "generation": 0}),
]


@pytest.mark.parametrize(("body", "kind", "values"), SENT)
def test_the_bytes_are_those_of_the_dictionary(body: type[OrderBody], kind: OrderKind, values: dict[str, Any]) -> None:
    expected = application(Channel.ORDER, kind, values)
    assert body(**values).message() == expected
    assert body.decode(expected.body).message() == expected


def test_keys_that_earlier_releases_omit_have_defaults() -> None:
    members = bodies.Members.decode(pack({"epoch": 2, "mode": int(Mode.RAFT), "membership": b"m"}))
    assert (members.mode, members.rules, members.last_report) == (Mode.RAFT, 1, 0)
    assert bodies.UncommittedChange.decode(pack({"change": b"c"})).generation == 0


@pytest.mark.parametrize("sequence", [7, 7.0, "7"])
def test_other_number_types_and_unknown_keys_are_accepted(sequence: object) -> None:
    assert bodies.ReportsSince.from_values({"sequence": sequence, "later": 1}) == bodies.ReportsSince(7)


@pytest.mark.parametrize("changes", [{"proof": "YWJj"}, {"proof": None}, {"positions": ["x"]}, {"term": None}])
def test_a_field_of_the_wrong_type_is_refused(changes: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(changes))):
        bodies.Execute.from_values(EXECUTE | changes)
