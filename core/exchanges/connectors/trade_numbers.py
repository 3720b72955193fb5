"""Assigns numbers to trades and orders at venues whose ids are arbitrary text.

Trade deduplication relies on numbers that increase in execution order within an instrument.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from typing import Final

_BY_TIME: Final = 1 << 62
_HASH_BITS: Final = 22
_EPOCH_MS: Final = 1_577_836_800_000
"""2020-01-01. 40 bits of milliseconds from then on last until 2054."""


def is_number(text: object) -> bool:
    """Return whether an id is a decimal number of at most 18 digits."""
    name = str(text)
    return name.isdecimal() and len(name) < 19


def number_of(text: object) -> int:
    """Return a numeric id as an integer, and any other id as 62 bits of its hash."""
    return int(str(text)) if is_number(text) else _hash(text) >> 2


def number_by_time(name: object, unix_ms: int) -> int:
    """Build a trade number from the trade's millisecond and 22 bits of the hash of its id.

    Two trades in the same millisecond collide once in four million. The result is above every `number_of`. Raises
    ValueError for a missing or invalid timestamp.
    """
    ms = unix_ms - _EPOCH_MS
    if not 0 < ms < 1 << 40:
        raise ValueError(
            f"trade {name} has a missing or invalid timestamp ({unix_ms}), so the gateway cannot place it in the "
            "sequence of trades"
        )
    return _BY_TIME | ms << _HASH_BITS | _hash(name) >> (64 - _HASH_BITS)


def is_by_time(trade_id: int) -> bool:
    """Return whether a trade number comes from `number_by_time`, and so is unknown to the venue."""
    return trade_id >= _BY_TIME


def is_among(trade_id: int, booked_ids: Collection[int]) -> bool:
    """Return whether a trade in an exchange's history is one of an instrument's booked trades.

    The history may merge the fills of a stream under another id, and round their time. Numbers from `number_by_time`
    therefore match if they are at most a millisecond apart.
    """
    if not is_by_time(trade_id):
        return trade_id in booked_ids
    return any(abs((trade_id >> _HASH_BITS) - (each >> _HASH_BITS)) <= 1 for each in booked_ids)


def first_number_after(trade_id: int) -> int:
    """Return the lowest trade number that a trade after `trade_id` can have.

    Numbers from `number_by_time` are unordered within a millisecond, so the result for such an id is the lowest number
    of the same millisecond.
    """
    return trade_id >> _HASH_BITS << _HASH_BITS if is_by_time(trade_id) else trade_id + 1


def _hash(text: object) -> int:
    return int.from_bytes(hashlib.sha256(str(text).encode()).digest()[:8], "big")
