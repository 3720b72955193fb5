"""Assigns numbers to trades and orders at venues whose ids are arbitrary text.

Trade deduplication relies on numbers that increase in execution order within an instrument.
"""

from __future__ import annotations

import hashlib
from typing import Final

_BY_TIME: Final = 1 << 62
_HASH_BITS: Final = 22
_EPOCH_MS: Final = 1_577_836_800_000
"""2020-01-01. 40 bits of milliseconds from then on last until 2054."""


def is_number(text: object) -> bool:
    """Whether an id is a number that fits."""
    name = str(text)
    return name.isdecimal() and len(name) < 19


def number_of(text: object) -> int:
    """An id as a number: itself where it is one, else 62 bits of its hash."""
    return int(str(text)) if is_number(text) else _hash(text) >> 2


def number_by_time(name: object, unix_ms: int) -> int:
    """The millisecond of a trade and, within it, bits of its id's hash: two trades of an instrument within one
    millisecond get the same number once in four million. Above every number and hash of 62 bits.

    Raises ValueError for a trade without a time.
    """
    ms = unix_ms - _EPOCH_MS
    if not 0 < ms < 1 << 40:
        raise ValueError(
            f"trade {name} has a missing or invalid timestamp ({unix_ms}), so the gateway cannot place it in the "
            "sequence of trades"
        )
    return _BY_TIME | ms << _HASH_BITS | _hash(name) >> (64 - _HASH_BITS)


def is_by_time(trade_id: int) -> bool:
    """Whether a trade's number is one of ours, of which its venue knows nothing."""
    return trade_id >= _BY_TIME


def first_number_after(trade_id: int) -> int:
    """The lowest number of a trade that may have come after this one: in the same millisecond any may."""
    return trade_id >> _HASH_BITS << _HASH_BITS if is_by_time(trade_id) else trade_id + 1


def _hash(text: object) -> int:
    return int.from_bytes(hashlib.sha256(str(text).encode()).digest()[:8], "big")
