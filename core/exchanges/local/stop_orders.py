"""The venue's stop orders: which it accepts, which of them a price triggers, and how they trade on a recorded bar.

A stop order is a market order that waits outside the order book until a trade reaches its trigger: at or below it for a
sale, at or above it for a purchase, and the other way round for a target. It then trades at once, and any remainder
expires. An open stop order has therefore never been triggered, so the journal needs no event for the trigger.

Source: Binance Spot API documentation, order types STOP_LOSS and TAKE_PROFIT, and "Filters".
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from core.exchanges.local import rejects
from core.exchanges.local.account import VenueOrder
from core.exchanges.local.instrument_rules import InstrumentRules
from core.exchanges.local.liquidity import Level
from core.exchanges.local.order_book import Match, NewOrder, OrderBook
from core.model.orders import TimeInForce
from core.model.stop_fills import stop_fill_ticks, target_fill_ticks


class BarPrices(NamedTuple):
    """One bar's prices, in ticks."""

    open: int
    high: int
    low: int
    close: int


RecordedBar = Callable[[int, int], BarPrices | None]
"""Returns the recorded bar of a step and an instrument, or None if that bar is missing."""


class StopBook:
    """The open stop orders of all accounts. It is derived from the state, and rebuilt after a restart."""

    def __init__(self) -> None:
        self.waiting: dict[int, dict[int, VenueOrder]] = {}
        """The orders by instrument and order id, oldest first. An instrument without stop orders has no entry."""

    def put(self, order: VenueOrder) -> None:
        self.waiting.setdefault(order.instrument, {})[order.order_id] = order

    def remove(self, order: VenueOrder) -> None:
        orders = self.waiting[order.instrument]
        del orders[order.order_id]
        if not orders:
            del self.waiting[order.instrument]

    def orders(self, instrument: int) -> list[VenueOrder]:
        return list(self.waiting.get(instrument, {}).values())

    def check(self, owner: int, new: NewOrder, rules: InstrumentRules) -> None:
        """Raise VenueReject if the instrument takes no more stop orders from this account."""
        if sum(order.owner == owner for order in self.orders(new.instrument)) >= rules.stop_orders_max:
            raise rejects.filter_failure("MAX_NUM_ALGO_ORDERS", rejects.NEW_ORDER)

    def next_triggered(self, instrument: int, prices: list[int]) -> VenueOrder | None:
        """Return the first stop order that consecutive trades at `prices` trigger, or None. The oldest wins a tie."""
        for price in prices:
            for order in self.orders(instrument):
                if is_triggered(order, price):
                    return order
        return None

    def triggered_by_bars(self, step: int, recorded_bar: RecordedBar) -> list[tuple[VenueOrder, int]]:
        """Return the stop orders that the bars of `step` trigger, each with the price around which it trades."""
        triggered = []
        for instrument in sorted(self.waiting):
            bar = recorded_bar(step, instrument)
            if bar is None:
                continue
            for order in self.orders(instrument):
                fill_ticks = target_fill_ticks if order.is_target else stop_fill_ticks
                price = fill_ticks(order.side, order.trigger_ticks, *bar)
                if price is not None:
                    triggered.append((order, price))
        return triggered


def is_triggered(order: NewOrder | VenueOrder, price_ticks: int) -> bool:
    direction = -order.side if order.is_target else order.side
    return direction * (price_ticks - order.trigger_ticks) >= 0


def book_of(levels: Iterable[Level], *, side: int, maker: int, order_lots: int) -> OrderBook:
    """Return a book that holds only `maker`'s quotes at `levels`, in multiples of `order_lots`."""
    book = OrderBook()
    for number, (price, offered) in enumerate(levels, 1):
        if lots := offered // order_lots * order_lots:
            book.rest(-number, maker, side, price, lots)
    return book


def match_at_market(order: VenueOrder, book: OrderBook) -> Match:
    return book.submit(order.order_id, order.owner, order.side, None, order.leaves, TimeInForce.IOC)
