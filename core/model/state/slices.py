"""Splits a reduction above `order_notional_max` into several orders, for the gateway and the backtest alike.

The planner decides the whole reduction. A slice is the part of it that one order trades.
"""

from __future__ import annotations

from typing import Final

from core.model.orders.rules import OrderGrid
from core.model.proposals import STOP_REASONS, Reason
from core.model.state.limits import Limits, band_ticks

UNSLICED_REASONS: Final = STOP_REASONS | {Reason.FLATTEN, Reason.DELISTED, Reason.END_OF_LAP}
"""These exits are one order of any size. So is one with the strategy's own limit price, which is never repeated."""


def slice_lots(lots: int, price_ticks: int, limits: Limits, grid: OrderGrid) -> int:
    """Return how many of a reduction's `lots` the next order trades.

    The slices are of equal size, and stay within the limit at any price in the band around `price_ticks`. The result is
    `lots` if the venue might refuse the slice or the rest.
    """
    band = band_ticks(price_ticks, limits.price_band_bps)
    steps = lots // grid.order_lots
    steps_max = limits.order_notional_max // ((price_ticks + band) * grid.order_lots)
    if not 0 < steps_max < steps:
        return lots
    count = -(-steps // steps_max)
    sliced = -(-steps // count) * grid.order_lots
    rest = steps * grid.order_lots - sliced
    return sliced if grid.reaches_minimums(min(sliced, rest), max(price_ticks - band, 1)) else lots
