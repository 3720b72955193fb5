"""Interprets the reason with which an order ended. No other module reads that text.

The journal keeps only the text of an order's reason, so the constants here are a stored format: do not reword them. The
patterns match the texts of the gateway and of Binance's error messages.
"""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import Final

from core.model.orders import Order
from core.model.proposals import Veto
from core.model.records import OrderRow, OrderState
from core.model.trade_changes import BY_GATEWAY, BY_VENUE, DENIED, EXPIRED, UNFILLED, VETOED

LATE_VETO_REASONS: Final = {
    veto.value: f"vetoed after the commit: {veto.name.lower().replace('_', ' ')}" for veto in Veto if veto
}
"""The journalled reason for each `Veto` that arrives after its decision was committed. The nodes count these orders."""
LATE_VETOES: Final = {reason: code for code, reason in LATE_VETO_REASONS.items()}

NEVER_REACHED: Final = "never reached the venue"
"""Prefix of the reason for an order that expired without arriving at the venue."""
FORGOTTEN: Final = "the venue took it and does not know it any more"
NEVER_COMMITTED: Final = "prepared, and never committed in this place"
AS_ORDERED: Final = ("trading is halted", "trading is reducing")
"""Prefixes of the reasons for orders that the kill switch denied."""
WITHDRAWN_BY_HALT: Final = "kill switch"
WITHDRAWN_BY_REDUCE: Final = "trading is reducing"
"""These follow `NEVER_REACHED` in the reason for an order that the kill switch took out of the queue."""
BREAKS_RULE: Final = "it breaks a rule of the exchange"
"""Prefix of the reason for denying a paper order that the real exchange would have rejected."""
LACKS_CASH: Final = "too little cash"
"""Follows `NEVER_REACHED` in the reason for a purchase that was not sent for lack of cash. See also `sent_in_part`."""
SLICED: Final = "one of several orders within order_notional_max"
"""Describes an order that traded only a slice of its reduction (`core.model.state.slices`). See `sent_in_part`."""
KEPT_COINS: Final = "it would have sold coins that you keep"
"""Follows `NEVER_REACHED` in the reason for a sale that `core.orders.gateway.sending.kept_first` withheld."""
TARGET_MISSED: Final = "the price has fallen back from the take-profit, so the stop order stays"
FAR_STOP: Final = "its limit price is above the bid, and the stop order in its way might not be accepted again"
STOP_NOT_REDUCED: Final = "the stop order in its way was not reduced, and might not be accepted again"
"""These follow `NEVER_REACHED` in the reason for a sale that `core.orders.gateway.sending.cancel_first` withheld."""
STOP_FIRED: Final = "the position's stop fired after this order was decided"
"""The reason for a denial. It follows `NEVER_REACHED` if the order was already in the gateway's queue."""
UNBOOKED_TRADE: Final = "a trade by hand was not booked yet, so the day's loss was unknown"
"""The reason for denying an entry (`core.orders.gateway.sending.entry_pause`)."""
CANCELLED_BY_GATEWAY: Final = "the gateway asked to cancel it"
"""Prefix of a stop order's reason, from the gateway's first request to cancel the order."""
CANCELLED_BY_OWNER: Final = "cancelled at the exchange, not by this swarm"
"""The reason for the end of a resting stop order whose cancellation the gateway had not requested."""
UNBOOKED_LOTS: Final = "of its lots are trades of another order"
"""Follows a number in the reason for the end of an order with fills whose trade ids the venue had used before."""
RESTED_BEFORE: Final = "it rested at the venue under an earlier gateway"
"""The reason for the unknown state of an inherited stop order that the venue had acknowledged."""
NOT_JOURNALLED: Final = "its gateway ended before journalling it"
"""The reason for the unknown state of an inherited stop order that was never sent. It then follows `NEVER_REACHED`."""
EXPIRY_REASONS: Final = {
    "REJECTED": "rejected by the matching engine",
    "EXCHANGE_CANCELED": "cancelled by the exchange",
    "INSUFFICIENT_LIQUIDITY": "the order book had too little liquidity",
    "EXECUTION_RULE_PRICE_RANGE_EXCEEDED": "would have traded outside the exchange's price range",
    "EXPIRED_IN_MATCH": "would have traded with another order of this account",
}
"""By Binance's `expiryReason` or status, why an order expired, if not because of its time in force."""
AWAITS_RATE_LIMIT: Final = "not sent: the venue's rate limit allows no orders"
"""Follows the error code in the reason for an order that a connector refused itself."""
PARTLY_FILLED: Final = "partly filled"
"""The word shown for an order that has ended with a part of its quantity. It is not stored."""

_GATEWAY: Final = {
    BREAKS_RULE: "filter",
    STOP_FIRED: "stop fired",
    UNBOOKED_TRADE: "trade by hand",
    "old prices": "old prices",
    "no fresh quote": "no quote",
    "too far from the venue's quote": "price band",
    **{name: name for name in (veto.name.lower().replace("_", " ") for veto in Veto if veto)},
}
_VENUE: Final = {
    "insufficient": "balance",
    "filter failure": "filter",
    "market is closed": "market closed",
    "reject_rate": "injected",
}
_SENT_IN_PART: Final = re.compile(rf"^cut to \d+ lots: (?={LACKS_CASH}|{SLICED})")
_LOST: Final = ("does not know it", "no longer knows it")
_ABOUT_RULES: Final = re.compile(
    r"filter|lot.?size|notional|precision|decimal|minimum|too small|increment|tick|step|multiple|order value"
    r"|invalid (symbol|quantity|amount|price)|market is closed|not traded now|no fresh quote",
    re.IGNORECASE,
)
_ONLY_OF_TRIALS: Final = re.compile(r"MAX_NUM_|insufficient balance|operation is not supported", re.IGNORECASE)
"""Refusals that the resting stop order itself may cause, or that mean that the venue has no test orders."""


class Cause(Enum):
    """The causes of an order's end that need special handling."""

    LATE_VETO = auto()
    """The nodes vetoed the order after its decision had been committed without waiting for their opinions."""
    KILL_SWITCH = auto()
    NEVER_REACHED = auto()
    FORGOTTEN = auto()
    """The venue acknowledged the order, but a later lookup did not find it."""
    NEVER_COMMITTED = auto()
    """Only in old journals: the decision for which the order was prepared was never committed."""
    CANCELLED_BY_GATEWAY = auto()
    CANCELLED_BY_OWNER = auto()
    """A resting stop order was cancelled, although the gateway had not requested that."""


_EXACT_CAUSES: Final = {
    FORGOTTEN: Cause.FORGOTTEN,
    NEVER_COMMITTED: Cause.NEVER_COMMITTED,
    CANCELLED_BY_OWNER: Cause.CANCELLED_BY_OWNER,
}


def cause_of(reason: str) -> Cause | None:
    """Classify the text that says why an order ended. Return None if that reason needs no special handling."""
    if not reason:
        return None
    if reason in LATE_VETOES:
        return Cause.LATE_VETO
    if reason.startswith(AS_ORDERED):
        return Cause.KILL_SWITCH
    if reason.startswith(NEVER_REACHED):
        return Cause.NEVER_REACHED
    if reason.startswith(CANCELLED_BY_GATEWAY):
        return Cause.CANCELLED_BY_GATEWAY
    return _EXACT_CAUSES.get(reason)


def is_withdrawn(reason: str) -> bool:
    """Return whether the kill switch took the order out of the gateway's queue."""
    return reason.removeprefix(f"{NEVER_REACHED}: ").startswith((WITHDRAWN_BY_HALT, WITHDRAWN_BY_REDUCE))


def was_not_journalled(reason: str) -> bool:
    return reason.endswith(NOT_JOURNALLED)


def sent_in_part(lots: int, cause: str) -> str:
    """Return how the reason begins for an order that was sent with only `lots`. `cause` is LACKS_CASH or SLICED."""
    return f"cut to {lots} lots: {cause}"


def shown_reason(reason: str) -> str:
    """Return a journalled reason without the lots of `sent_in_part`. The user sees the filled quantity instead."""
    return _SENT_IN_PART.sub("", reason)


def partial_fill(order: OrderRow) -> str:
    return f"{PARTLY_FILLED}: {order.filled_quantity:,.10g} of {order.quantity:,.10g} {order.instrument}"


def was_unaffordable(reason: str) -> bool:
    """Return whether the gateway sent no part of a purchase, for lack of cash."""
    return reason == f"{NEVER_REACHED}: {LACKS_CASH}"


def has_unbooked_fill(reason: str) -> bool:
    """Return whether an order ended with a fill that the gateway could not book."""
    return UNBOOKED_LOTS in reason


def was_overtaken_by_stop(reason: str) -> bool:
    """Return whether the gateway did not send an order because its instrument's stop had fired."""
    return reason.endswith(STOP_FIRED)


def was_too_late(reason: str) -> bool:
    """Return whether the gateway denied a live order because the prices of its decision had grown old."""
    return _matching(_GATEWAY, reason) == "old prices"


def state_word(state: OrderState, reason: str) -> str:
    """Name an order's state for the user. The journal stores late vetoes and late decisions as denied orders."""
    if state is OrderState.DENIED and reason in LATE_VETOES:
        return VETOED
    if state is OrderState.DENIED and was_too_late(reason):
        return EXPIRED
    return str(state)


def may_follow_rule_change(reason: str) -> bool:
    """Return whether a change of the venue's status, tick size, lot size or minimums could explain this refusal."""
    return _ABOUT_RULES.search(reason) is not None


def is_outside_band(reason: str) -> bool:
    """Return whether the venue refused an order because its price or trigger is too far from the market."""
    return "PERCENT_PRICE" in reason


def expired_outside_range(reason: str) -> bool:
    """Return whether the venue accepted an order, but would not let it trade so far from its reference price."""
    return EXPIRY_REASONS["EXECUTION_RULE_PRICE_RANGE_EXCEEDED"] in reason


def exceeds_count(reason: str) -> bool:
    """Return whether the venue refused a request because of a limit on open orders or on an order's amendments."""
    return "MAX_NUM_" in reason


def refuses_every_reduction(reason: str) -> bool:
    """Return whether the refusal of a far stop order's reduction would also meet the next one."""
    return exceeds_count(reason) or is_outside_band(reason) or "amend is not supported" in reason


def awaited_rate_limit(reason: str) -> bool:
    return AWAITS_RATE_LIMIT in reason


def may_refuse_successor(reason: str) -> bool:
    """Return whether the refusal of a test order would also meet the real one, once the resting stop is cancelled."""
    return _ONLY_OF_TRIALS.search(reason) is None


def expired_after_trigger(reason: str) -> bool:
    """Return whether a stop order that has rested expired because it was triggered, and then could not trade."""
    return reason in EXPIRY_REASONS.values() and reason != EXPIRY_REASONS["EXCHANGE_CANCELED"]


def why_not_filled(order: Order) -> tuple[str, str]:
    """Classify an order that ended unfilled as (kind, reason), in the terms of `core.model.trade_changes`."""
    return classify_end(order.state, order.reason, has_fills=order.cumulative_quantity > 0)


def classify_end(state: OrderState, reason: str, *, has_fills: bool) -> tuple[str, str]:
    """Classify an order's final state and the text of its reason, like `why_not_filled`."""
    text = reason.lower()
    if state is OrderState.DENIED:
        return DENIED, BY_GATEWAY + _matching(_GATEWAY, text)
    if state is OrderState.REJECTED:
        return DENIED, BY_VENUE + _matching(_VENUE, text)
    if reason.endswith(LACKS_CASH):
        return UNFILLED, "cash"
    if reason.endswith(KEPT_COINS):
        return UNFILLED, "kept coins"
    if reason.endswith((FAR_STOP, STOP_NOT_REDUCED)):
        return UNFILLED, "far stop"
    if was_overtaken_by_stop(reason):
        return UNFILLED, "stop fired"
    if NEVER_REACHED in text:
        return UNFILLED, "not delivered"
    if any(words in text for words in _LOST):
        return UNFILLED, "lost"
    if state is OrderState.CANCELLED:
        return UNFILLED, "cancelled"
    return UNFILLED, "partial fill" if has_fills else "no fill"


def _matching(reasons: dict[str, str], text: str) -> str:
    return next((reason for words, reason in reasons.items() if words in text), "other")
