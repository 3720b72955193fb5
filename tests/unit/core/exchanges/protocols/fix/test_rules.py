"""What the side that takes orders rejects, whatever the message is for."""

from __future__ import annotations

import pytest

from core.exchanges.protocols.fix.message import Fields, FixMessage, FixParser, TagError, encode, timestamp
from core.exchanges.protocols.fix.rules import check

ORDER: Fields = [(11, "a"), (55, "S0"), (54, "1"), (38, "5"), (40, "2"), (44, "90.00")]


def message(kind: str, *fields: tuple[int, str | int]) -> FixMessage:
    (found,) = FixParser().feed(encode(kind, 2, "C", "V", fields, timestamp(1_700_000_000)))
    return found


@pytest.mark.parametrize(
    ("kind", "fields", "tag", "reason"),
    [
        ("0", [(999, "x")], 999, 0),
        ("0", [(0, "x")], 0, 0),
        ("0", [(-1, "x")], -1, 0),
        ("0", [(5_000, "x")], 5_000, 0),
        ("0", [(55, "S0")], 55, 2),
        ("D", [(58, ""), *ORDER], 58, 4),
        ("D", [*ORDER, (59, "9")], 59, 5),
        ("D", [*ORDER, (21, "4")], 21, 5),
        ("D", [*ORDER, (167, "BOO")], 167, 5),
        ("D", [*ORDER, (99, "+5")], 99, 6),
        ("D", [*ORDER, (126, "20240415")], 126, 6),
        ("*", [], None, 11),
        ("D", [*ORDER, (54, "2")], 54, 13),
        ("D", [*ORDER, (115, "BROKER")], 115, 14),
        ("D", [*ORDER, (386, "3"), (336, "1"), (336, "2")], 386, 16),
    ],
)
def test_what_breaks_a_rule_is_named_with_its_reason(kind: str, fields: Fields, tag: int | None, reason: int) -> None:
    with pytest.raises(TagError) as refused:
        check(message(kind, *fields))
    assert (refused.value.tag, refused.value.reason) == (tag, reason)


@pytest.mark.parametrize(
    "found",
    [
        message("D", *ORDER),
        message("D", (115, "BROKER"), *ORDER, (60, timestamp(5)), (167, "CS"), (386, "2"), (336, "1"), (336, "2")),
        message("D", *ORDER, (454, "0")),
        message("A", (98, 0), (108, 30), (553, "key"), (95, 3), (96, "a=b")),
        message("UAD", (568, "1"), (5_001, "7")),
    ],
)
def test_what_keeps_to_the_rules_passes(found: FixMessage) -> None:
    check(found, agreed={5_001})


def test_a_number_of_a_million_digits_is_rejected() -> None:
    """A pattern that backtracks would run into the suite's timeout."""
    with pytest.raises(TagError, match="badly formed"):
        check(message("D", *ORDER, (99, "9" * 1_000_000 + "x")))
