"""The exchange's numbered events. Applying them in order gives its state, both live and after a restart."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import StrEnum
from operator import attrgetter
from typing import Any, Final

import msgpack
import msgspec

from net.frozen import dataclass


class OrderStatus(StrEnum):
    """Binance Spot's order statuses."""

    NEW = "NEW"
    PARTIALLY_FILLED = "PARTIALLY_FILLED"
    FILLED = "FILLED"
    CANCELED = "CANCELED"
    EXPIRED = "EXPIRED"
    EXPIRED_IN_MATCH = "EXPIRED_IN_MATCH"
    """Ended by self-trade prevention."""


@dataclass(frozen=True, slots=True)
class AccountOpened:
    number: int
    time_ms: int
    owner: int
    cash_quanta: int
    base_lots: tuple[int, ...] = ()
    """Initial holdings by instrument; empty if the account holds only cash."""


@dataclass(frozen=True, slots=True)
class StepAdvanced:
    """The market advanced to this step. `closes` holds each instrument's close in ticks."""

    number: int
    time_ms: int
    step: int
    closes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class OrderAccepted:
    number: int
    time_ms: int
    order_id: int
    client_order_id: str
    owner: int
    instrument: int
    side: int
    price_ticks: int
    """0 for a market order."""
    quantity_lots: int
    time_in_force: str
    step: int
    trigger_ticks: int = 0
    """The trigger of a stop order; 0 for any other order."""
    is_target: bool = False
    """Whether a gain reaches the trigger, instead of a loss."""


@dataclass(frozen=True, slots=True)
class Traded:
    """One account's side of a trade. The side of the venue's own liquidity is not recorded."""

    number: int
    time_ms: int
    order_id: int
    trade_id: int
    price_ticks: int
    quantity_lots: int
    fee_quanta: int
    is_maker: bool
    commission_e8: int = 0
    """Commission paid in an asset other than the quote currency, in units of 1e-8."""
    commission_asset: int = -1
    """The commission's asset: an instrument's index for its base asset, or the instrument count for untraded BNB."""


@dataclass(frozen=True, slots=True)
class OrderEnded:
    """An order was cancelled or expired with quantity left. A filled order needs no such event."""

    number: int
    time_ms: int
    order_id: int
    status: str
    cancel_client_order_id: str
    has_left_range: bool = False
    """Whether the order expired because its next trade would have been outside the price range."""


@dataclass(frozen=True, slots=True)
class OrderReplaced:
    """An open order's price or quantity was amended. It gets a new client order id, but keeps its order id."""

    number: int
    time_ms: int
    order_id: int
    client_order_id: str
    price_ticks: int
    quantity_lots: int
    """The new total quantity, including what is already executed."""
    keeps_place: bool
    """Whether the order keeps its queue priority. False only in stored journals, after any change but a reduction."""


@dataclass(frozen=True, slots=True)
class Credited:
    """An account received an asset other than by trading."""

    number: int
    time_ms: int
    owner: int
    asset: int
    """The asset, encoded like `Traded.commission_asset`."""
    amount_e8: int


@dataclass(frozen=True, slots=True)
class CashMoved:
    """Cash was deposited into an account, or withdrawn if `cash_quanta` is negative."""

    number: int
    time_ms: int
    owner: int
    cash_quanta: int


VenueEvent = AccountOpened | StepAdvanced | OrderAccepted | Traded | OrderEnded | OrderReplaced | Credited | CashMoved

_KINDS: Final[tuple[type[Any], ...]] = (
    *(AccountOpened, StepAdvanced, OrderAccepted, Traded, OrderEnded, OrderReplaced),
    *(Credited, CashMoved),
)
_CODE: Final = {kind: code for code, kind in enumerate(_KINDS)}
_FIELDS: Final[dict[type[Any], Callable[[Any], tuple[Any, ...]]]] = {
    kind: attrgetter(*kind.__slots__) for kind in _KINDS
}


def pack_events(events: Sequence[VenueEvent]) -> bytes:
    """Encode events as MessagePack rows, each holding the event's type code and then its fields."""
    return msgspec.msgpack.encode([(_CODE[type(event)], *_FIELDS[type(event)](event)) for event in events])


def unpack_events(data: bytes) -> list[VenueEvent]:
    """Decode the output of `pack_events`. Raises ValueError for invalid data."""
    try:
        rows = msgpack.unpackb(data, use_list=False)
        return [_KINDS[row[0]](*row[1:]) for row in rows]
    except (ValueError, TypeError, IndexError, msgpack.UnpackException) as error:
        raise ValueError(f"invalid venue events: {data[:40]!r} ({error})") from error
