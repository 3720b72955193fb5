"""Why the swarm proposed less than a strategy asked for. Refusals after a proposal are `Veto` codes instead."""

from __future__ import annotations

from enum import IntEnum


class Cut(IntEnum):
    """A rule that reduced a target position or an order.

    Targets stay 5 % below each limit; a reduction caused by that margin is attributed to the limit itself. The log
    stores these codes as bits of a 16-bit mask: never renumber them.
    """

    POSITION_LIMIT = 1
    ORDER_LIMIT = 2
    """The entry exceeds the limit `order_notional_max`; the remainder is traded at later steps. No reduction is cut."""
    EXPOSURE_LIMIT = 3
    """All positions together would exceed the limit `gross_exposure_max`."""
    SHORT_LIMIT = 4
    """The short position exceeds the limit `short_max_bps`, which is 0 on a spot account."""
    CASH = 5
    """A spot account has too little cash for the purchase, or the account has no equity left."""
    LEVERAGE = 6
    """The sum of the absolute targets exceeds the setting `target_gross_fraction_max`."""
    VALUE_AT_RISK = 7
    """The targets' value at risk exceeds the setting `target_var_fraction_max`."""
    BAND = 8
    """The position is near its target, so the order was reduced or dropped; `rebalance=False` turns this off."""
    LOT_SIZE = 9
    """Rounding to the setting `lot_sizes` removed more than 1 % of the target or the order."""
    LIMIT_PRICE = 10
    """The strategy's limit price lies outside the limit `price_band_bps`: it was moved, or no order was placed."""
    VENUE_RULE = 11
    """The order is below the venue's minimum quantity or value, or the venue's rules have stopped the instrument."""
    CLOSING_ONLY = 12
    """The order would have been refused for the position that it opens, so only the part that closes one was sent."""
    BACKLOG = 13
    """On a live market, an entry was not proposed because the gateway was more than a bar behind."""
    WITHDRAWN = 14
    """Nothing was bought, because a part of the position has left the account (`core.model.state.shortfalls`)."""
    STOP_TOO_SMALL = 15
    """Nothing was bought, because at its stop the position would be below the venue's minimum order."""

    @property
    def bit(self) -> int:
        return 1 << (self - 1)


def cuts_in(mask: int) -> list[int]:
    return [bit + 1 for bit in range(mask.bit_length()) if mask >> bit & 1]
