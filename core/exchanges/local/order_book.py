"""Price-time-priority matching of one instrument, in integer ticks and lots. Pure: no I/O, no clock.

Trades happen at the resting order's price. Orders of one owner never trade with each other: the incoming order expires
instead, as with Binance Spot's selfTradePreventionMode EXPIRE_TAKER.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import OrderedDict
from collections.abc import Iterator
from enum import StrEnum

from core.model.orders import TimeInForce
from net.frozen import dataclass

BUY = 1
SELL = -1


class Outcome(StrEnum):
    """The state of an incoming order after matching."""

    RESTING = "resting"
    FILLED = "filled"
    EXPIRED = "expired"
    """An IOC, FOK or market order could not be filled completely."""
    WOULD_TAKE = "would take"
    """A post-only order would have crossed; the book is unchanged."""
    SELF_TRADE = "self trade"
    """Ended by self-trade prevention."""
    OUT_OF_RANGE = "out of range"
    """A sale expired because its next trade would have been below the price range."""


@dataclass(frozen=True, slots=True)
class BookTrade:
    maker_order_id: int
    maker_owner: int
    price_ticks: int
    quantity_lots: int
    maker_leaves: int


@dataclass(frozen=True, slots=True)
class Match:
    """The result of `OrderBook.submit`. `leaves` is the unfilled quantity; `outcome` says whether it rests."""

    outcome: Outcome
    leaves: int
    trades: tuple[BookTrade, ...]


@dataclass(frozen=True, slots=True)
class NewOrder:
    """A request for a new order. `price_ticks` is 0 for a market order."""

    client_order_id: str
    instrument: int
    side: int
    price_ticks: int
    quantity_lots: int
    time_in_force: TimeInForce
    trigger_ticks: int = 0
    """The trigger of a stop order, which is a market order; 0 for any other order."""
    is_target: bool = False
    """Whether a gain reaches the trigger, instead of a loss."""


def match_quote(new: NewOrder, quote: tuple[int, int] | None, maker: int) -> Match | None:
    """Return the match of an IOC limit order that `maker`'s quote (ticks, lots) fills completely, or else None."""
    if quote is None or not new.price_ticks or new.time_in_force is not TimeInForce.IOC:
        return None
    price_ticks, offered_lots = quote
    left_lots = offered_lots - new.quantity_lots
    if left_lots < 0 or (price_ticks - new.price_ticks) * new.side > 0:
        return None
    return Match(Outcome.FILLED, 0, (BookTrade(0, maker, price_ticks, new.quantity_lots, left_lots),))


@dataclass(slots=True)
class RestingOrder:
    order_id: int
    owner: int
    side: int
    price: int
    leaves: int


class _BookSide:
    """One side of a book: its prices in ascending order, and each price's queue of orders and total quantity."""

    __slots__ = ("best_at", "levels", "prices", "sign", "totals")

    def __init__(self, side: int) -> None:
        self.sign = side
        self.best_at = -1 if side == BUY else 0
        self.prices: list[int] = []
        self.levels: dict[int, OrderedDict[int, RestingOrder]] = {}
        self.totals: dict[int, int] = {}

    def add(self, order: RestingOrder) -> None:
        level = self.levels.get(order.price)
        if level is None:
            level = self.levels[order.price] = OrderedDict()
            self.totals[order.price] = 0
            insort(self.prices, order.price)
        level[order.order_id] = order
        self.totals[order.price] += order.leaves

    def remove(self, order: RestingOrder) -> None:
        price = order.price
        level = self.levels[price]
        del level[order.order_id]
        if level:
            self.totals[price] -= order.leaves
        else:
            del self.levels[price], self.totals[price]
            del self.prices[bisect_left(self.prices, price)]

    def from_best(self) -> Iterator[int]:
        return reversed(self.prices) if self.sign == BUY else iter(self.prices)


class OrderBook:
    """The order book of one instrument. The caller assigns order ids, which must be unique among resting orders."""

    def __init__(self) -> None:
        self._sides = {BUY: _BookSide(BUY), SELL: _BookSide(SELL)}
        self._orders: dict[int, RestingOrder] = {}

    def depth(self, side: int, levels: int) -> list[tuple[int, int]]:
        """Return up to `levels` levels of a side as (price in ticks, total lots), best first."""
        book_side = self._sides[side]
        return [(p, book_side.totals[p]) for p, _ in zip(book_side.from_best(), range(levels), strict=False)]

    def cost(self, side: int, quantity: int, limit: int | None = None) -> tuple[int, int]:
        """Return the lots that an order could fill now and their value in lots times ticks. Ignores self-trades."""
        lots = value = 0
        opposite = self._sides[-side]
        for price in opposite.from_best():
            if lots == quantity or (limit is not None and (price - limit) * side > 0):
                break
            part = min(quantity - lots, opposite.totals[price])
            lots += part
            value += part * price
        return lots, value

    def submit(
        self, order_id: int, owner: int, side: int, price: int | None, quantity: int, time_in_force: TimeInForce
    ) -> Match:
        """Match an incoming order, and rest any remainder if its time in force allows. `price` None is a market order.

        Raises ValueError for an order id that is already in the book or a quantity below 1; the book is then unchanged.
        """
        if quantity < 1 or order_id in self._orders:
            raise ValueError(
                f"cannot add order {order_id} of {quantity} lots: the id is already in the book, or the quantity is "
                "not positive"
            )
        opposite = self._sides[-side]
        crosses = bool(opposite.prices) and (price is None or (opposite.prices[opposite.best_at] - price) * side <= 0)
        if crosses and time_in_force is TimeInForce.POST_ONLY:
            return Match(Outcome.WOULD_TAKE, quantity, ())
        if time_in_force is TimeInForce.FOK and not (crosses and self._can_fill(owner, side, price, quantity)):
            return Match(Outcome.EXPIRED, quantity, ())
        trades: list[BookTrade] = []
        leaves, stopped = quantity, False
        if crosses:
            leaves, stopped = self._take(opposite, owner, side, price, quantity, trades)
        if leaves == 0:
            outcome = Outcome.FILLED
        elif stopped:
            outcome = Outcome.SELF_TRADE
        elif price is None or time_in_force in (TimeInForce.IOC, TimeInForce.FOK):
            outcome = Outcome.EXPIRED
        else:
            outcome = Outcome.RESTING
            self.rest(order_id, owner, side, price, leaves)
        return Match(outcome, leaves, tuple(trades))

    def rest(self, order_id: int, owner: int, side: int, price: int, quantity: int) -> None:
        """Append an order to its price level without matching. The order must not cross, and its id must be new."""
        order = self._orders[order_id] = RestingOrder(order_id, owner, side, price, quantity)
        self._sides[side].add(order)

    def clear(self) -> None:
        for side in self._sides.values():
            side.prices, side.levels, side.totals = [], {}, {}
        self._orders.clear()

    def _take(
        self, opposite: _BookSide, owner: int, side: int, limit: int | None, quantity: int, trades: list[BookTrade]
    ) -> tuple[int, bool]:
        """Match until filled or blocked. Return the lots left, and whether self-trade prevention ended the order."""
        while quantity and opposite.prices:
            price = opposite.prices[opposite.best_at]
            if limit is not None and (price - limit) * side > 0:
                break
            maker = next(iter(opposite.levels[price].values()))
            if maker.owner == owner:
                return quantity, True
            lots = min(quantity, maker.leaves)
            quantity -= lots
            if lots == maker.leaves:
                self._drop(maker, opposite)
                maker.leaves = 0
            else:
                maker.leaves -= lots
                opposite.totals[price] -= lots
            trades.append(BookTrade(maker.order_id, maker.owner, price, lots, maker.leaves))
        return quantity, False

    def _can_fill(self, owner: int, side: int, limit: int | None, quantity: int) -> bool:
        """Return whether a FOK order would fill completely, taking self-trade prevention into account."""
        opposite = self._sides[-side]
        for price in opposite.from_best():
            if limit is not None and (price - limit) * side > 0:
                return False
            for maker in opposite.levels[price].values():
                if maker.owner == owner:
                    return False
                quantity -= maker.leaves
                if quantity <= 0:
                    return True
        return False

    def _drop(self, order: RestingOrder, book_side: _BookSide) -> None:
        book_side.remove(order)
        del self._orders[order.order_id]

    def cancel(self, order_id: int) -> int | None:
        """Remove an order. Return the lots it had left, or None if it is not in the book."""
        order = self._orders.get(order_id)
        if order is None:
            return None
        self._drop(order, self._sides[order.side])
        return order.leaves

    def reduce(self, order_id: int, leaves: int) -> bool:
        """Reduce an order's remaining lots to `leaves`, keeping its queue priority.

        Return False, and change nothing, unless the order is in the book and 0 < `leaves` < its remaining lots.
        """
        order = self._orders.get(order_id)
        if order is None or not 0 < leaves < order.leaves:
            return False
        self._sides[order.side].totals[order.price] -= order.leaves - leaves
        order.leaves = leaves
        return True
