"""Chooses the limit price and the quantity of a due order from the venue's current quote. No I/O."""

from __future__ import annotations

from typing import Final, NamedTuple

from core.market.live.source import Book
from core.model.node_status import ExitObstacle
from core.model.orders.rules import OrderGrid
from core.model.proposals import Reason
from core.model.state.due_order import DueOrder
from core.model.state.limits import band_ticks

OFFSET_BPS: Final = 60
"""How far beyond the best price an order may fill, if the price band allows that much."""
FLATTEN_BAND_BPS: Final = 1_000
"""How far from the middle of the quote `flatten` accepts a best price, unless the price band is wider."""


class PricedOrder(NamedTuple):
    lots: int
    limit_ticks: int
    middle_ticks: int


def price_order(
    due: DueOrder, book: Book, grid: OrderGrid, *, band_bps: int, free_lots: int | None
) -> PricedOrder | ExitObstacle:
    """Return an order that fills at the best price of `book`, or the reason why there is none.

    `free_lots` is what the account holds and no other order locks; None if that is not known.
    """
    bids, asks = book
    if grid.is_stopped:
        return ExitObstacle.NOT_TRADED
    if not bids or not asks or bids[0][0] < 1:
        return ExitObstacle.NO_QUOTE
    bid = bids[0][0]
    ask = asks[0][0]
    middle = (bid + ask) // 2
    best = ask if due.side > 0 else bid
    band = band_ticks(middle, band_bps, grid.price_ticks)
    if abs(best - middle) > max(band, middle * FLATTEN_BAND_BPS // 10_000):
        return ExitObstacle.EMPTIED_BOOK
    offset = min(max(best * OFFSET_BPS // 10_000, 2), band - abs(best - middle))
    if offset < 0 and due.reason != Reason.FLATTEN:  # only an operator may trade outside the band
        return ExitObstacle.WIDE_SPREAD
    offset = max(offset, 0)
    if due.entry is not None:
        offset = min(offset, due.side * (due.entry.worst_ticks - best))
        if offset < 0:
            return ExitObstacle.TOO_DEAR
        if due.entry.stop_ticks and due.side * (middle - due.entry.stop_ticks) <= 0:
            return ExitObstacle.BEYOND_STOP
    if due.level_ticks:
        offset = min(offset, due.side * (due.level_ticks - best))
        if offset < 0:
            return ExitObstacle.TARGET_MISSED
    limit = max(best + due.side * offset, 1)
    limit -= due.side * (due.side * limit % grid.price_ticks)

    lots = due.lots - due.lots % grid.order_lots
    if not grid.reaches_minimums(lots, max(best, limit)):
        return ExitObstacle.DUST
    if free_lots is not None and due.side < 0 and due.entry is None:
        lots = min(lots, free_lots - free_lots % grid.order_lots)
    # A sale that is worth the venue's minimum only at the bid is offered at the bid.
    for price in (limit, best):
        if grid.reaches_minimums(lots, price):
            return PricedOrder(lots, price, middle)
    return ExitObstacle.LOCKED
