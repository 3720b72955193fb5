"""Orders that the venue may or may not have received, and an operator's signed instruction to end one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

import msgpack

from net.identity import verify_signature


@dataclass(frozen=True, slots=True)
class OrderInDoubt:
    """An order that the venue may or may not have received. Amounts are decimal text, in the instrument's units."""

    order: str
    instrument: str
    side: str
    quantity: str
    limit_price: str
    reason: str
    expires_ms: int | None
    """The venue's Unix time after which the order can no longer arrive; None if an operator must resolve it."""


@dataclass(frozen=True, slots=True)
class Resolution:
    """The operator's confirmation that an order can no longer reach the venue.

    It needs no timestamp: an order's id is unique and an order ends only once, so a replay changes nothing.
    """

    order: str
    signer: int
    filled: str = ""
    """The filled quantity that the operator found; empty to rely on the venue. The venue's report takes precedence."""
    price: str = ""
    """The average price of `filled`."""
    fee: str = ""
    """The fee for `filled`, in the quote currency."""
    signature: bytes = b""

    def signed(self, sign: Callable[[bytes], bytes]) -> Resolution:
        return replace(self, signature=sign(self._signed_bytes()))

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, self._signed_bytes(), self.signature)

    def _signed_bytes(self) -> bytes:
        fields = (self.order, self.signer, self.filled, self.price, self.fee)
        return b"tradetui order resolution" + bytes(msgpack.packb(fields))
