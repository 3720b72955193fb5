"""Field validation that applies to every FIX 4.4 message type.

Only the side that accepts orders validates. The side that sends them is lenient, so that an odd field never loses a
fill. Tags of application messages are not checked against their message type, which would need the whole data
dictionary.

Source: FIX 4.4 specification, volume 2 ("Reject") and volume 6.
"""

from __future__ import annotations

import re
from collections.abc import Set
from typing import Final

from core.exchanges.protocols.fix.message import BAD_FORMAT, BAD_VALUE, NO_VALUE, FixMessage, TagError

NO_SUCH_TAG, NOT_OF_THIS_KIND, NO_SUCH_KIND, REPEATED, OUT_OF_ORDER, WRONG_COUNT = 0, 2, 11, 13, 14, 16
"""Values of SessionRejectReason (373)."""

LAST_TAG: Final = 956
"""Highest tag in the FIX 4.4 standard; higher tags are agreed between the two parties."""

_KINDS: Final = re.compile(r"[0-9A-HJ-NP-TV-Za-z]|A[A-Z]|B[A-H]|U.+")

_HEADER: Final = frozenset(
    {8, 9, 35, 34, 43, 49, 50, 52, 56, 57, 90, 91, 97, 115, 116, 122, 128, 129, 142, 143, 144, 145, 212, 213, 347, 369}
) | {627, 628, 629, 630}

_TRAILER: Final = frozenset({93, 89, 10})

_ADMINISTRATIVE: Final[dict[str, frozenset[int]]] = {
    "0": frozenset({112}),
    "1": frozenset({112}),
    "2": frozenset({7, 16}),
    "3": frozenset({45, 58, 354, 355, 371, 372, 373}),
    "4": frozenset({36, 123}),
    "5": frozenset({58, 354, 355}),
    "A": frozenset({95, 96, 98, 108, 141, 372, 383, 384, 385, 464, 553, 554, 789}),
}
"""The body tags allowed in each administrative message, by MsgType."""

_GROUPS: Final = {78: 79, 232: 233, 384: 372, 386: 336, 453: 448, 454: 455, 711: 311, 864: 865}
"""Maps the count tag of each repeating group to the tag that starts each of its entries."""

_NUMBER: Final = re.compile(r"-?(\d+(\.\d*)?|\.\d+)")
_TIME: Final = re.compile(r"\d{8}-\d\d:\d\d:\d\d(\.\d+)?")
_FORMATS: Final = dict.fromkeys((38, 44, 99, 110, 111, 152, 210), _NUMBER)
_FORMATS.update(dict.fromkeys((52, 60, 122, 126, 168), _TIME))

_YES_OR_NO: Final = re.compile("[YN]")
_VALUES: Final = dict.fromkeys((43, 97, 123, 141), _YES_OR_NO) | {
    21: re.compile("[123]"),
    40: re.compile("[1-46-9DEGI-MP]"),
    54: re.compile("[1-9A-G]"),
    59: re.compile("[0-7]"),
    167: re.compile("CS|PS|FUT|OPT|FOR|MF|NONE"),  # the security types that our venue supports
}


def check(message: FixMessage, agreed: Set[int] = frozenset()) -> None:
    """Raise TagError for the first field that breaks a rule. `agreed` holds the accepted non-standard tags."""
    kind, seen, is_body, has_groups = message.kind, set[int](), False, False
    if not _KINDS.fullmatch(kind):
        raise TagError(None, NO_SUCH_KIND, f"unknown MsgType {kind}")
    for tag, raw in message.pairs:
        value = raw.decode("latin-1")
        if not 0 < tag <= LAST_TAG and tag not in agreed:
            raise TagError(tag, NO_SUCH_TAG, f"unknown tag {tag}")
        _check_value(tag, value)
        if tag in seen and not has_groups:
            raise TagError(tag, REPEATED, f"tag {tag} appears twice")
        seen.add(tag)
        if tag in _HEADER:
            if is_body:
                raise TagError(tag, OUT_OF_ORDER, f"FIX tag {tag} belongs in the header, but appears in the body")
            continue
        is_body = True
        has_groups = has_groups or (tag in _GROUPS and value != "0")
        if tag not in _ADMINISTRATIVE.get(kind, seen) and tag not in _TRAILER:
            raise TagError(tag, NOT_OF_THIS_KIND, f"FIX tag {tag} is not defined for MsgType {kind}")
    for count in _GROUPS.keys() & seen:
        if message.integer(count) != sum(tag == _GROUPS[count] for tag, _ in message.pairs):
            raise TagError(
                count, WRONG_COUNT, f"FIX tag {count} does not match the number of entries in its repeating group"
            )


def _check_value(tag: int, value: str) -> None:
    if not value:
        raise TagError(tag, NO_VALUE, f"FIX tag {tag} has no value")
    if tag in _FORMATS and not _FORMATS[tag].fullmatch(value):
        raise TagError(tag, BAD_FORMAT, f"FIX tag {tag} = {value:.40} is badly formed")
    if tag in _VALUES and not _VALUES[tag].fullmatch(value):
        raise TagError(tag, BAD_VALUE, f"FIX tag {tag} = {value:.40} is not an allowed value for this tag")
