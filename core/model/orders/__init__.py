"""Immutable types for orders (request and current state), their life cycle and their ids."""

from __future__ import annotations

import binascii
import hashlib
import re
import struct
from dataclasses import field, replace
from enum import StrEnum
from operator import attrgetter
from typing import Final

from msgspec import UNSET, UnsetType

from core.model.records import OrderState
from core.model.records import OrderState as S
from net.frozen import dataclass


class TimeInForce(StrEnum):
    GTC = "GTC"
    """Rests in the book until it is filled or cancelled."""
    IOC = "IOC"
    """Immediate or cancel: fills what it can at once; the rest expires."""
    FOK = "FOK"
    """Fill or kill: fills completely at once, or not at all."""
    POST_ONLY = "POST_ONLY"
    """Rests in the book; rejected if it would take liquidity."""


@dataclass(frozen=True, slots=True)
class OrderRequest:
    """The terms of one order, and the committed decision it comes from."""

    client_order_id: str
    instrument: int
    """Index into `MarketSpec.instruments`."""
    side: int
    """+1 for a buy, -1 for a sell."""
    quantity_lots: int
    limit_ticks: int
    """Limit price; 0 for a market order, which must be IOC or FOK."""
    time_in_force: TimeInForce
    step: int
    """Market step of the decision."""
    epoch: int
    index: int
    """Log index of the decision's entry."""
    position: int
    """Row of the decision within its entry."""
    deadline_ms: int = field(default=0, compare=False)
    """Unix time after which the order must not reach the venue; 0 for none. Not stored in the gateway's journal."""
    trigger_ticks: int = field(default=0, kw_only=True)
    """The price at which a stop order, which rests until then, becomes a market order; 0 for any other order."""
    is_target: bool | UnsetType = field(default=UNSET, compare=False, kw_only=True)
    """True if a gain reaches the trigger, instead of a loss. Only a recording has such orders. Otherwise it is unset,
    which keeps it out of the state hash. Not stored in the gateway's journal."""


@dataclass(frozen=True, slots=True)
class Order:
    """The current state of one order. `move` and `fill` return its next state."""

    request: OrderRequest
    state: OrderState
    cumulative_quantity: int = 0
    value_quanta: int = 0
    """Exact value of the fills: the sum of lots times price in ticks."""
    fee_quanta: int = 0
    trade_ids: frozenset[int] = frozenset()
    venue_order_id: int = 0
    """The venue's id for the order; 0 until the venue has assigned one."""
    reason: str = ""
    """Why the order was refused, has expired or is in an unknown state; otherwise empty."""

    @property
    def leaves_quantity(self) -> int:
        return self.request.quantity_lots - self.cumulative_quantity


# The life cycle of an order. A fill is accepted in every state in which the order may have been at the venue, even
# after a cancel or an expiry, whose reports can overtake it. Any transition that is not in the table is refused.

_AT_VENUE: Final = frozenset({S.ACCEPTED, S.PARTIALLY_FILLED, S.FILLED, S.CANCELLED, S.EXPIRED})

TRANSITIONS: Final[dict[S, frozenset[S]]] = {
    S.INITIALISED: frozenset({S.SUBMITTED, S.DENIED}),
    # A response may be lost, so the first report can show any later state.
    S.SUBMITTED: _AT_VENUE | {S.REJECTED, S.UNKNOWN, S.PENDING_CANCEL},
    S.ACCEPTED: frozenset({S.PARTIALLY_FILLED, S.FILLED, S.PENDING_CANCEL, S.CANCELLED, S.EXPIRED, S.UNKNOWN}),
    S.PARTIALLY_FILLED: frozenset({S.PARTIALLY_FILLED, S.FILLED, S.PENDING_CANCEL, S.CANCELLED, S.EXPIRED, S.UNKNOWN}),
    # Back to ACCEPTED or PARTIALLY_FILLED if the venue refused the cancel, or a fill came first.
    S.PENDING_CANCEL: _AT_VENUE | {S.PENDING_CANCEL, S.REJECTED, S.UNKNOWN},
    S.UNKNOWN: _AT_VENUE | {S.REJECTED, S.PENDING_CANCEL},
    # After a late fill the order stays cancelled or expired, unless the fill completes it.
    S.CANCELLED: frozenset({S.CANCELLED, S.FILLED}),
    S.EXPIRED: frozenset({S.EXPIRED, S.FILLED}),
    S.FILLED: frozenset(),
    S.REJECTED: frozenset(),
    S.DENIED: frozenset(),
}

FINAL: Final = frozenset({S.FILLED, S.CANCELLED, S.REJECTED, S.EXPIRED, S.DENIED})
"""States in which an order has ended. A late fill may still follow CANCELLED or EXPIRED."""

OPEN: Final = frozenset({S.SUBMITTED, S.ACCEPTED, S.PARTIALLY_FILLED, S.PENDING_CANCEL, S.UNKNOWN})
"""States in which the venue may hold the order."""

NUMBER_MAX: Final = 2**63 - 1
"""The largest integer that the journal can store."""


class RefusedTransition(ValueError):
    """The life cycle does not allow this change of state; the order is unchanged."""

    def __init__(self, client_order_id: str, old: S, new: S, detail: str = "") -> None:
        super().__init__(f"order {client_order_id}: {old} -> {new} is refused{': ' if detail else ''}{detail}")
        self.old = old


class InvalidOrder(ValueError):
    """An order has an invalid field, which the message names."""


_COUNTS: Final = ("quantity_lots", "limit_ticks", "trigger_ticks", "step", "epoch", "index", "position")
_counts_of: Final = attrgetter(*_COUNTS)


def initialise(request: OrderRequest) -> Order:
    """Return a new order. Raises InvalidOrder that names the bad field."""
    if request.side not in (-1, 1):
        raise InvalidOrder(f"order {request.client_order_id}: side {request.side}; must be 1 (buy) or -1 (sell)")
    if request.quantity_lots < 1:
        raise InvalidOrder(f"order {request.client_order_id}: quantity {request.quantity_lots} lots; must be >= 1")
    if request.limit_ticks < 0:
        raise InvalidOrder(f"order {request.client_order_id}: limit {request.limit_ticks} ticks; must be >= 0")
    for name, count in zip(_COUNTS, _counts_of(request), strict=False):
        if not 0 <= count <= NUMBER_MAX:
            raise InvalidOrder(f"order {request.client_order_id}: {name} {count} is out of the journal's range")
    if request.limit_ticks == 0 and request.time_in_force not in (TimeInForce.IOC, TimeInForce.FOK):
        raise InvalidOrder(
            f"order {request.client_order_id}: a market order must be IOC or FOK, not {request.time_in_force}"
        )
    # A stop order that has lost its trigger would sell at once.
    if request.client_order_id.startswith(STOP_PREFIX) != (request.trigger_ticks > 0):
        raise InvalidOrder(f"order {request.client_order_id}: a stop order needs a trigger, and no other may have one")
    return Order(request, S.INITIALISED)


def move(order: Order, new: S, reason: str = "", venue_order_id: int = 0) -> Order:
    """Return the order in state `new`, for a change without a fill. Raises RefusedTransition.

    Only fills lead to FILLED. `move` leads to PARTIALLY_FILLED only if the order already has fills, as on a return
    from UNKNOWN or PENDING_CANCEL.
    """
    old = order.state
    if new not in TRANSITIONS[old]:
        raise RefusedTransition(order.request.client_order_id, old, new)
    problem = ""
    if new is S.FILLED:
        problem = "only a fill report can fill an order"
    elif new is S.PARTIALLY_FILLED and not order.cumulative_quantity:
        problem = "the order has no fills, so it cannot be partially filled"
    elif new is S.ACCEPTED and order.cumulative_quantity:
        problem = "the order is already partially filled"
    if problem:
        raise RefusedTransition(order.request.client_order_id, old, new, f"invalid change of order state: {problem}")
    filled = (order.cumulative_quantity, order.value_quanta, order.fee_quanta, order.trade_ids)
    return Order(order.request, new, *filled, venue_order_id or order.venue_order_id, reason)


def fill(
    order: Order, trade_id: int, quantity: int, price_ticks: int, fee_quanta: int, venue_order_id: int = 0
) -> Order | None:
    """Return the order after one fill, or None if this trade id was already counted.

    Raises RefusedTransition if the order cannot have traded, or the fill exceeds the unfilled quantity.
    """
    if trade_id in order.trade_ids:
        return None
    cumulative = order.cumulative_quantity + quantity
    state = S.FILLED if cumulative == order.request.quantity_lots else _state_after_part(order.state)
    name = order.request.client_order_id
    if state not in TRANSITIONS[order.state]:
        raise RefusedTransition(name, order.state, state, f"trade {trade_id}")
    if trade_id < 1 or quantity < 1 or price_ticks < 1 or cumulative > order.request.quantity_lots:
        detail = f"trade {trade_id} of {quantity} lots at {price_ticks} ticks, {order.leaves_quantity} lots are left"
        raise RefusedTransition(name, order.state, state, detail)
    return Order(
        order.request,
        state,
        cumulative,
        order.value_quanta + quantity * price_ticks,
        order.fee_quanta + fee_quanta,
        order.trade_ids | {trade_id},
        venue_order_id or order.venue_order_id,
        order.reason,
    )


def complete(order: Order, reason: str) -> Order:
    """Return the order as FILLED, because the part of it that was sent has filled. Raises RefusedTransition."""
    if S.FILLED not in TRANSITIONS[order.state]:
        raise RefusedTransition(order.request.client_order_id, order.state, S.FILLED)
    return replace(order, state=S.FILLED, reason=reason)


def _state_after_part(old: S) -> S:
    # A partial fill does not undo a pending cancel, or an end that was already reported.
    return old if old in (S.PENDING_CANCEL, S.CANCELLED, S.EXPIRED) else S.PARTIALLY_FILLED


# The client order id is a hash of the committed decision, so every sender uses the same one.

CLIENT_ORDER_ID: Final = re.compile(r"[.A-Z:/a-z0-9_-]{1,36}")
"""The ids that Binance Spot accepts as newClientOrderId."""

_PLACE = struct.Struct("<QQI")
_URL_SAFE: Final = bytes.maketrans(b"+/", b"-_")

PREFIX: Final = "tt-"
"""Prefix of a client order id that distinguishes our orders from the account's others."""

STOP_PREFIX: Final = "ts-"
"""Replaces `PREFIX` in the id of a stop order, so that no release cancels it as the leftover of an earlier gateway."""


def client_order_id(epoch: int, index: int, position: int, digest: bytes) -> str:
    """Return a decision's client order id: `PREFIX` and 192 bits of SHA-256, 35 characters that Binance accepts.

    `epoch` and `index` identify the log entry, `position` the row within it, and `digest` the decision's content.
    Raises ValueError for a negative or oversized number.
    """
    try:
        place = _PLACE.pack(epoch, index, position)
    except struct.error as error:
        raise ValueError(
            f"cannot build a client order id from epoch {epoch}, index {index}, position {position}: {error}"
        ) from None
    hashed = hashlib.sha256(b"tradetui order" + place + digest).digest()[:24]
    return PREFIX + binascii.b2a_base64(hashed, newline=False).translate(_URL_SAFE).decode()


def is_client_order_id(text: object) -> bool:
    return isinstance(text, str) and CLIENT_ORDER_ID.fullmatch(text) is not None
