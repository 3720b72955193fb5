"""Gateway generations in the replicated state: which gateway process may send orders, and which orders are in doubt.

Every start of a gateway is a generation, appointed by a log entry, much as Kafka raises a producer's epoch. Each
decision names the one generation that may send it. A successor only looks up a predecessor's orders at the venue, so no
order is sent twice, whatever happens to disks and clocks. Generation 0 is the gateway of log versions 1 and 2, which no
entry appoints.

A replaced gateway that has not yet learned of its successor can still send the decisions that name it, once each and
before their deadlines. If a malicious leader passes it a decision that the log has denied, the fill shows only in the
account's balances.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Mapping
from dataclasses import astuple, dataclass, field, replace
from typing import Any, Final

from core.model.members import GATEWAY_ID
from net.identity import SIGNATURE_BYTES, verify_signature

NONCE_BYTES: Final = 16

_CANDIDACY: Final = struct.Struct(f"<H{NONCE_BYTES}sQ")  # gateway, nonce, succeeds

CountedFills = dict[int, tuple[int, int]]
"""An order's booked fills in log order: (lots, price in ticks) by trade id."""


@dataclass(frozen=True, slots=True)
class Generation:
    """One run of a gateway process, appointed by a log entry as the only sender of orders."""

    number: int = 0
    gateway: int = GATEWAY_ID
    """Roster id of the gateway."""
    nonce: bytes = b""
    """Random bytes that distinguish the appointed process from others with the same key. The process never saves
    them."""
    index: int = 0
    """Log index of the appointment."""


@dataclass(frozen=True, slots=True)
class Candidacy:
    """A gateway's signed offer to become the active gateway. Committing the offer to the log appoints the gateway."""

    gateway: int
    nonce: bytes
    succeeds: int
    """Number of the generation to replace. After that generation the offer is void, so it cannot be replayed."""
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Return whether the gateway is in `keys` (roster id to public key) and signed this offer."""
        key = keys.get(self.gateway)
        return key is not None and verify_signature(key, _signed(self), self.signature)


def sign_candidacy(gateway: int, nonce: bytes, succeeds: int, sign: Callable[[bytes], bytes]) -> Candidacy:
    bare = Candidacy(gateway, nonce, succeeds, b"")
    return replace(bare, signature=sign(_signed(bare)))


def encode_candidacy(candidacy: Candidacy) -> bytes:
    return _CANDIDACY.pack(candidacy.gateway, candidacy.nonce, candidacy.succeeds) + candidacy.signature


def decode_candidacy(data: bytes) -> Candidacy:
    """Undo `encode_candidacy` without checking the signature. Raises ValueError for other bytes."""
    if len(data) != _CANDIDACY.size + SIGNATURE_BYTES:
        raise ValueError(
            f"a gateway's request to become active must have {_CANDIDACY.size + SIGNATURE_BYTES} bytes, not {len(data)}"
        )
    gateway, nonce, succeeds = _CANDIDACY.unpack_from(data)
    return Candidacy(gateway, nonce, succeeds, data[_CANDIDACY.size :])


def _signed(candidacy: Candidacy) -> bytes:
    return b"tradetui candidacy" + _CANDIDACY.pack(candidacy.gateway, candidacy.nonce, candidacy.succeeds)


@dataclass(slots=True)
class Generations:
    """The part of `SwarmState` that lets one gateway take over from another."""

    keys: dict[int, bytes]
    """Public key by roster id of every gateway that may be appointed."""
    current: Generation = Generation()
    previous: Generation = Generation()
    in_doubt: dict[str, int] = field(default_factory=dict)
    """Instrument by client order id of the open orders whose fate is unknown. Only exits may pass them."""
    counted: dict[str, CountedFills] = field(default_factory=dict)
    """The fills that the log has booked for each open order, so that the next gateway does not report them again."""
    booked_by_hand: dict[int, int] = field(default_factory=dict)
    """By instrument, the id of the newest trade by hand that the log has booked. Empty before log version 6."""

    def appoint(self, candidacy: Candidacy, index: int, open_orders: Iterable[tuple[str, int]]) -> str:
        """Apply the appointment in entry `index`; return why it changes nothing, or an empty string.

        `open_orders` are pairs of client order id and instrument. The new gateway cannot know whether these orders were
        sent, so they are added to `in_doubt`.
        """
        if not candidacy.is_signed(self.keys):
            return f"the appointment is not signed by gateway {candidacy.gateway}"
        if candidacy.succeeds != self.current.number:
            return f"the appointment replaces generation {candidacy.succeeds}, but {self.current.number} is active"
        self.previous = self.current
        self.current = Generation(self.current.number + 1, candidacy.gateway, candidacy.nonce, index)
        self.in_doubt.update(open_orders)
        return ""

    def count(self, name: str, trade_id: int, lots: int, price_ticks: int) -> None:
        """Record a partial fill of the open order `name`.
        A known `trade_id` is ignored, because a later gateway reports the same fill again with 0 lots."""
        self.counted.setdefault(name, {}).setdefault(trade_id, (lots, price_ticks))

    def close(self, name: str) -> None:
        """Forget an order that has ended."""
        self.in_doubt.pop(name, None)
        self.counted.pop(name, None)

    def to_row(self) -> tuple[Any, ...]:
        """Return plain values for snapshots and the state hash."""
        counted = [(name, list(fills.items())) for name, fills in self.counted.items()]
        generations = astuple(self.current), astuple(self.previous)
        row = sorted(self.keys.items()), *generations, list(self.in_doubt.items()), counted
        return *row, *sorted(self.booked_by_hand.items())

    @classmethod
    def from_row(cls, row: Any) -> Generations:
        """Undo `to_row`. Raises ValueError or TypeError for invalid values."""
        keys, current, previous, in_doubt, counted, *by_hand = row
        fills = {name: {trade_id: (lots, price) for trade_id, (lots, price) in each} for name, each in counted}
        return cls(dict(keys), Generation(*current), Generation(*previous), dict(in_doubt), fills, dict(by_hand))
