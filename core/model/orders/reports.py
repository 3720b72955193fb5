"""The gateway's execution reports: the change of an order, or an event that none of our orders caused.

The journal and the log store both in the columns of an order's report. An event has the name of its kind in place of
the client order id, and its values in the columns for the state, the price and the fee. Only `encode_event` and
`decode_event` know that layout.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from core.model.records import OrderState
from net.frozen import dataclass

TRANSFER: Final = "transfer"
KEPT: Final = "kept"
TOUCH: Final = "touch"
BOOKED_BY_HAND: Final = "booked by hand"
FRACTION: Final = "fraction"
LATE_FILL: Final = "late fill"
EVENT_NAMES: Final = frozenset({TRANSFER, KEPT, TOUCH, BOOKED_BY_HAND, FRACTION, LATE_FILL})
PARTS_PER_LOT: Final = 10**12


@dataclass(frozen=True, slots=True)
class OrderUpdate:
    """One change of one order.

    A report that carries a fill has `trade_id` > 0 (unique within an instrument), `last_quantity`, `last_price_ticks`
    and `fee_quanta`; these are 0 in all others. `state` is the order's state after the report.
    """

    client_order_id: str
    state: OrderState
    trade_id: int
    last_quantity: int
    last_price_ticks: int
    fee_quanta: int
    cumulative_quantity: int
    reason: str
    ts_ns: int
    """Unix time of the change, by the venue's clock."""
    sequence: int
    instrument: int
    side: int
    epoch: int
    index: int
    position: int


class _Event(msgspec.Struct, frozen=True, kw_only=True):
    sequence: int = 0
    """The report's number; 0 until the gateway stages it."""
    ts_ns: int = 0
    """Unix time at which the gateway staged the report; 0 in the log, which stores no times."""


class Transfer(_Event, frozen=True):
    """A change of the account's balances, such as a deposit or a trade by hand."""

    instrument: int
    lots: int
    cash_quanta: int
    is_trade: bool = False
    """Whether the cash is what the lots cost, and the next report transfers the rest as cash. Without lots, the cash
    is the profit of trades by hand. If this is false, the lots count at the last close."""

    @property
    def is_result(self) -> bool:
        """Whether the cash is a profit or loss, and no deposit or withdrawal."""
        return self.is_trade and not self.lots

    @property
    def price_ticks(self) -> int:
        """The price of the lots; 0 if the report states none."""
        return max(0, -self.cash_quanta // self.lots) if self.is_trade and self.lots else 0


class Kept(_Event, frozen=True):
    """The owner now keeps `lots` of an instrument aside."""

    instrument: int
    lots: int


class Touch(_Event, frozen=True):
    """The price has reached a stop or a target that the gateway watches."""

    instrument: int
    level_ticks: int
    is_target: bool = False


class BookedByHand(_Event, frozen=True):
    """The books have the trades by hand up to this id. A gateway with a new journal books only the later ones."""

    instrument: int
    last_trade_id: int


class Fraction(_Event, frozen=True):
    """Fills have brought `parts` of a lot more than they reported, and counted the cost of those parts as a fee."""

    instrument: int
    parts: int
    cost_quanta: int
    is_restated: bool = False
    """Whether the daily loss limit must ignore the change."""


class LateFill(_Event, frozen=True):
    """The preceding fill was booked after the bar in which its order was sent. It happened in the bar of `step`."""

    instrument: int
    step: int


ExternalEvent: TypeAlias = Transfer | Kept | Touch | BookedByHand | Fraction | LateFill
ExecutionReport: TypeAlias = OrderUpdate | ExternalEvent
"""A report's `sequence` counts up from 1 without gaps over the gateway's whole life."""

_FLAG_SET: Final = OrderState.PARTIALLY_FILLED
_FLAG_UNSET: Final = OrderState.INITIALISED


def encode_event(event: ExternalEvent) -> tuple[str, OrderState, int, int]:
    """Return the name, state, price and fee with which an event is stored."""
    match event:
        case Transfer():
            return TRANSFER, _FLAG_SET if event.is_trade else _FLAG_UNSET, event.lots, -event.cash_quanta
        case Touch():
            return TOUCH, _FLAG_SET if event.is_target else _FLAG_UNSET, event.level_ticks, 0
        case Kept():
            return KEPT, _FLAG_UNSET, event.lots, 0
        case BookedByHand():
            return BOOKED_BY_HAND, _FLAG_UNSET, event.last_trade_id, 0
        case Fraction():
            return FRACTION, _FLAG_SET if event.is_restated else _FLAG_UNSET, event.parts, event.cost_quanta
        case LateFill():
            return LATE_FILL, _FLAG_UNSET, event.step, 0


def decode_event(
    name: str, state: str, price: int, fee: int, *, instrument: int, sequence: int, ts_ns: int = 0
) -> ExternalEvent | None:
    """Return the event that a stored report holds; None if `name` is an order's."""
    if name == TRANSFER:
        return Transfer(instrument, price, -fee, is_trade=state == _FLAG_SET, sequence=sequence, ts_ns=ts_ns)
    if name == TOUCH:
        return Touch(instrument, price, is_target=state == _FLAG_SET, sequence=sequence, ts_ns=ts_ns)
    if name == KEPT:
        return Kept(instrument, price, sequence=sequence, ts_ns=ts_ns)
    if name == BOOKED_BY_HAND:
        return BookedByHand(instrument, price, sequence=sequence, ts_ns=ts_ns)
    if name == FRACTION:
        return Fraction(instrument, price, fee, is_restated=state == _FLAG_SET, sequence=sequence, ts_ns=ts_ns)
    if name == LATE_FILL:
        return LateFill(instrument, price, sequence=sequence, ts_ns=ts_ns)
    return None
