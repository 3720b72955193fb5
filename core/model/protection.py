"""What protects a position, and the sentences in which screens, commands and a stopping gateway say so."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Final

from net.frozen import dataclass


class Cover(StrEnum):
    """What enforces a stop. Recordings store the values, and `status --json` prints them."""

    RESTING = "resting"
    """An acknowledged order for the whole position rests at the venue."""
    WATCHED = "watched"
    """The gateway compares the level with its quotes, which needs a running swarm."""
    AT_CLOSE = "at_close"
    OFF = "off"
    UNCONFIRMED = "unconfirmed"
    """An order may rest at the venue, but no gateway can confirm that now."""


class StopCause(StrEnum):
    """Why no order rests at a stop's level for the whole position. Recordings store the values."""

    NONE = "none"
    UNSUPPORTED = "unsupported"
    """The venue takes no stop order for this instrument or side."""
    PLACING = "placing"
    TIGHTENED = "tightened"
    """The order rests at an earlier level, and will be moved."""
    ORDER_UNDER_WAY = "order_under_way"
    IN_DOUBT = "in_doubt"
    ORDER_LIMIT = "order_limit"
    """Stops have used their share of the account's order limit."""
    REFUSED = "refused"
    OWNER_CANCELLED = "owner_cancelled"
    BELOW_MINIMUM = "below_minimum"
    """At its level, the position is below the venue's minimum order, so the venue may refuse the sale too."""
    ABOVE_MAXIMUM = "above_maximum"
    LOCKED = "locked"
    """The account has fewer free coins than the position."""
    NOT_TRADED = "not_traded"
    HALTED = "halted"
    NO_VENUE = "no_venue"
    NO_QUOTE = "no_quote"
    PRICE_BAND = "price_band"
    """The level is too far below the price for the venue to accept an order. An earlier order may still rest."""


class Weakening(StrEnum):
    """How an open position has lost a stop that it had. Recordings store the values."""

    WITHDRAWN = "withdrawn"
    ONLY_AT_CLOSE = "only_at_close"
    NOT_TAKEN_OVER = "not_taken_over"


WEAKENINGS: Final = {
    Weakening.WITHDRAWN: "the strategy has removed the stop by returning math.inf for it",
    Weakening.ONLY_AT_CLOSE: "the strategy now returns within_bar=False, so the stop acts only at a close",
    Weakening.NOT_TAKEN_OVER: "this session cannot keep the stop of the earlier one",
}


@dataclass(frozen=True, slots=True)
class StopCheck:
    """The gateway's report on the stop of one position that has `within_bar`."""

    cover: Cover
    """RESTING, WATCHED or OFF. Only a client can determine the other values."""
    cause: StopCause = StopCause.NONE
    trigger_price: float = 0.0
    """The trigger of the order that rests at the venue; 0 without one."""
    quantity: float = 0.0
    """The quantity of that order. Unless `cover` is RESTING, it is less than the position."""
    is_due: bool = False
    """Whether an order is about to be placed, or awaits the venue's response."""
    is_overdue: bool = False
    """Whether an order should rest, and has not for 10 s."""
    refusal: str = ""
    """The text of the latest refusal, if `cause` is REFUSED."""


NAMED_MAX: Final = 10
ROUTINE_CAUSES: Final = (StopCause.PLACING, StopCause.ORDER_UNDER_WAY)
_BLOCKING_CAUSES: Final = (StopCause.HALTED, StopCause.NO_VENUE, StopCause.NO_QUOTE, StopCause.NOT_TRADED)
CAUSES: Final = {
    StopCause.NONE: "",
    StopCause.UNSUPPORTED: "the venue does not support stop-market orders",
    StopCause.PLACING: "a new stop order is being placed",
    StopCause.TIGHTENED: "the order will be moved",
    StopCause.ORDER_UNDER_WAY: "another order is under way",
    StopCause.IN_DOUBT: "an order is in doubt",
    StopCause.ORDER_LIMIT: "stops have used their share of the venue's order limit",
    StopCause.REFUSED: "the stop order failed",
    StopCause.OWNER_CANCELLED: "the stop order was cancelled outside the swarm",
    StopCause.BELOW_MINIMUM: "below the venue's minimum value at the stop",
    StopCause.ABOVE_MAXIMUM: "the position exceeds the venue's largest market order",
    StopCause.LOCKED: "the free balance is smaller than the position",
    StopCause.NOT_TRADED: "the venue does not trade the symbol",
    StopCause.HALTED: "trading is halted",
    StopCause.NO_VENUE: "the venue is unreachable",
    StopCause.NO_QUOTE: "the venue has no fresh quote",
    StopCause.PRICE_BAND: "the level is outside the venue's price band",
}


@dataclass(frozen=True, slots=True)
class Protection:
    cover: Cover
    reason: str = ""
    """Why no order is known to rest at the stop's level for the whole position."""
    resting_price: float = 0.0
    resting_quantity: float = 0.0
    """The last known order at the venue, which may lag the level or the position; 0 without one."""
    is_watched: bool = False
    """Whether the swarm would sell at the stop's level, even if the order lags it."""

    @property
    def may_rest(self) -> bool:
        return self.cover is Cover.UNCONFIRMED or self.resting_quantity > 0.0

    @property
    def order_text(self) -> str:
        return f"{self.resting_quantity:,.10g} at {self.resting_price:,.10g}"


def cause_text(check: StopCheck) -> str:
    return f"{CAUSES[check.cause]} ({check.refusal})" if check.refusal else CAUSES[check.cause]


def checked_protection(check: StopCheck, *, doubt: str = "", obstacle: str = "") -> Protection:
    """Interpret a gateway's report on a stop.

    `doubt` says why the report may be out of date, and `obstacle` why the swarm itself could not sell now.
    """
    cover = check.cover
    reason = cause_text(check)
    if doubt and (check.quantity or check.is_due or check.cause is StopCause.IN_DOUBT):
        cover = Cover.UNCONFIRMED
        reason = doubt
    elif obstacle and check.cover is not Cover.RESTING:
        cover = Cover.OFF
        reason = obstacle
    elif obstacle and reason:  # The order cannot be moved now.
        reason = obstacle
    elif doubt:
        cover = Cover.UNCONFIRMED
        reason = doubt
    elif cover is Cover.OFF and check.cause in ROUTINE_CAUSES and not check.is_overdue:
        cover = Cover.UNCONFIRMED  # Nothing watches a recording, but its prices wait for the placement.
    is_watched = not (doubt or obstacle or cover is Cover.OFF or check.cause in _BLOCKING_CAUSES)
    return Protection(
        cover, reason, resting_price=check.trigger_price, resting_quantity=check.quantity, is_watched=is_watched
    )


def left_behind(protections: Mapping[str, Protection]) -> list[str]:
    """Return a line for each stop, which says what remains of it once the swarm has stopped."""
    lines = []
    for symbol, each in protections.items():
        if each.cover is Cover.UNCONFIRMED:
            order = f" for {each.order_text}" if each.resting_quantity else ""
            text = f"a stop order{order} may rest at the venue, but {each.reason}; check the account"
        elif each.cover is Cover.RESTING:
            lag = ", behind the stop's latest level" if each.reason else ""
            text = f"a stop order for {each.order_text} rests at the venue{lag}"
        elif each.resting_quantity:
            text = f"a stop order for {each.order_text} rests, but may not close the position: {each.reason}"
        else:
            text = f"no stop order rests: {each.reason or 'the stop needs a running swarm'}"
        lines.append(f"{symbol}: {text}")
    return lines


def named(symbols: Sequence[str], count_max: int = NAMED_MAX) -> str:
    names = ", ".join(symbols[:count_max])
    return f"{names} and {len(symbols) - count_max:,} more" if len(symbols) > count_max else names
