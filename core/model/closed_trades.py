"""The latest closed trades of a session. They are packed, because every status report and recorded state has them."""

from __future__ import annotations

import struct
import zlib
from typing import Final, NamedTuple

from core.model.proposals import Reason

EXITS_KEPT: Final = 30
EXIT_LAYOUT: Final = struct.Struct("<IHBqddddII")
"""The fields of an `ExitRow`, in order."""
TRANSFER_REASON: Final = "transfer"
UNKNOWN_REASON: Final = "unknown"
_REASON_WORDS: Final[dict[int | None, str]] = {
    **{reason: reason.name.lower().replace("_", " ") for reason in Reason},
    **dict.fromkeys((Reason.NONE, Reason.OWN), "signal"),
    **dict.fromkeys((Reason.LONG_WEIGHT, Reason.SHORT_WEIGHT, Reason.KEPT_WEIGHT), "rebalance"),
    Reason.END_OF_LAP: "final close",
}


class ExitRow(NamedTuple):
    """The trades that one order closed. Prices are averages, in the quote currency."""

    key: int
    """The `order_key` of the order, which identifies the row on every node."""
    instrument: int
    reason: int
    """The `Reason` of the order."""
    market_ns: int
    """Unix time of the last close before the order."""
    quantity: float
    """Negative if the position was short."""
    entry_price: float
    exit_price: float
    profit: float
    """Profit after entry and exit fees."""
    trades: int
    """Number of pairs of an entry order and a closing fill. Like `won`, it is stored in recordings, but not shown."""
    won: int


def order_key(client_order_id: str) -> int:
    return zlib.crc32(client_order_id.encode())


def reason_word(reason: int | None) -> str:
    """Return the user's word for the `Reason` of an order, which is None if it is not on record."""
    return _REASON_WORDS.get(reason, UNKNOWN_REASON)


def unpack_exits(packed: bytes | None) -> list[ExitRow] | None:
    """Decode consecutive rows of `EXIT_LAYOUT`. Return None if the bytes are missing or malformed."""
    if packed is None or len(packed) % EXIT_LAYOUT.size:
        return None
    return list(map(ExitRow._make, EXIT_LAYOUT.iter_unpack(packed)))
