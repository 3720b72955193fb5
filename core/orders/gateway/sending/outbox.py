"""The gateway's queue: limits the orders in flight, and lets exits overtake entries."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from math import ceil
from typing import Protocol

from core.exchanges.connectors.connector import EncodedOrder
from core.model.orders import OrderRequest

_Waiting = tuple[EncodedOrder, int]
"""An order, and how many orders may be in flight with it."""


@dataclass(frozen=True, slots=True)
class _Turn:
    """A barrier in the queue: `act` runs after all earlier orders are sent, and before any later one."""

    act: Callable[[], object]
    forget: Callable[[], object]


class CashGate(Protocol):
    """Holds purchases back, and calls `Outbox.pump` when they should be checked again."""

    def needs_cash(self, request: OrderRequest) -> bool: ...

    def holds_back(self, purchase: OrderRequest) -> bool: ...


class StopGate(Protocol):
    """Holds orders back until a stop is cancelled (`cancel_first`), and has `Outbox.pump` called again."""

    def holds_back(self, request: OrderRequest) -> bool: ...

    def awaits_response(self, request: OrderRequest) -> bool: ...


class SaleGate(Protocol):
    """Holds sales back until they are known to spare the kept coins (`kept_first`), and has `Outbox.pump` called."""

    def holds_back(self, request: OrderRequest) -> bool: ...


class Outbox:
    """The queue of orders to be sent. `send` is called once for each order, unless the order is dropped first."""

    def __init__(
        self,
        send: Callable[[EncodedOrder], None],
        queued_max: int,
        *,
        stops: StopGate | None = None,
        cash: CashGate | None = None,
        sales: SaleGate | None = None,
    ) -> None:
        """An order stays in the queue while `stops`, `cash` or `sales` holds it back."""
        self._stops = stops
        self._cash = cash
        self._sales = sales
        self._send = send
        self._queued_max = queued_max
        self._queue: list[_Waiting | _Turn] = []
        self._in_flight: dict[str, int] = {}
        self._busy: set[int] = set()
        self._exits: set[str] = set()
        """The ids of the exits that were queued at the last call of `expedite`."""

    def room(self) -> int:
        return self._queued_max - len(self._queue)

    @property
    def has_queued(self) -> bool:
        return bool(self._queue)

    @property
    def in_flight(self) -> int:
        return len(self._in_flight)

    def names(self) -> set[str]:
        """Return the client order ids of all queued and in-flight orders."""
        queued = {each[0].request.client_order_id for each in self._queue if isinstance(each, tuple)}
        return queued | self._in_flight.keys()

    def queued_sales(self, *, besides: int) -> Iterator[str]:
        """Yield the client order ids of the queued sales, without stop orders and those of one instrument."""
        for request in (each[0].request for each in self._queue if isinstance(each, tuple)):
            if request.side < 0 and not request.trigger_ticks and request.instrument != besides:
                yield request.client_order_id

    def put(self, orders: list[EncodedOrder], limit: int) -> None:
        """Queue orders and send as many as possible. Each waits until fewer than `limit` orders are in flight."""
        self._queue += [(order, limit) for order in orders]
        self.pump()

    def expedite(self, exits: Collection[str]) -> None:
        """Move these orders, which reduce positions, ahead of the queued entries of other instruments."""
        if not self._queue:
            return
        queued = [each[0].request for each in self._queue if isinstance(each, tuple)]
        self._exits = self._exits.union(exits).intersection(request.client_order_id for request in queued)
        urgent = {request.instrument for request in queued if request.client_order_id in self._exits}
        movable: list[_Waiting] = []
        while self._queue and isinstance(last := self._queue[-1], tuple):  # no order passes a barrier
            movable.append(last)
            self._queue.pop()
        movable.reverse()
        movable.sort(key=lambda each: each[0].request.instrument not in urgent)
        self._queue += movable
        self.pump()

    def widen(self, left_ms: Callable[[OrderRequest], int], round_trip_ms: float, limit_max: int) -> int | None:
        """Allow more orders in flight if queued orders would otherwise expire. Return the new limit, if it rose.

        `left_ms` returns the time until an order's deadline.
        """
        if not self._queue or not isinstance(last := self._queue[-1], tuple):
            return None
        _, limit = last
        if limit >= limit_max:
            return None
        needed = 0
        for count, each in enumerate(self._queue, 1):
            if isinstance(each, tuple):
                # One round trip is kept in reserve, for the way to the venue and for jitter.
                round_trips = max(1.0, left_ms(each[0].request) // round_trip_ms - 1.0)
                needed = max(needed, ceil(count / round_trips))
        needed = min(needed, limit_max)
        if needed <= limit:
            return None
        self._queue = [(each[0], max(each[1], needed)) if isinstance(each, tuple) else each for each in self._queue]
        return needed

    def withdraw(self, is_unwanted: Callable[[OrderRequest], bool]) -> list[EncodedOrder]:
        """Remove and return the unwanted orders in the queue."""
        dropped = []
        kept: list[_Waiting | _Turn] = []
        for each in self._queue:
            if isinstance(each, tuple) and is_unwanted(each[0].request):
                dropped.append(each[0])
            else:
                kept.append(each)
        self._queue = kept
        self.pump()
        return dropped

    def then(self, act: Callable[[], object], forget: Callable[[], object]) -> None:
        """Call `act` after all queued orders are sent and before later ones, or `forget` if the link is lost first."""
        self._queue.append(_Turn(act, forget))
        self.pump()

    def answered(self, client_order_id: str) -> None:
        """Free an order's in-flight slot and its instrument after the venue's response, and send queued orders."""
        instrument = self._in_flight.pop(client_order_id, None)
        if instrument is not None:
            self._busy.discard(instrument)
            if self._queue:
                self.pump()

    def pump(self) -> None:
        """Send queued orders, up to the limit of orders in flight. Those of one instrument keep their order."""
        position = 0
        awaits_cash = False
        held_back: set[int] = set()
        # A cancel takes its order's slot, so that no stop is cancelled long before that order can follow.
        cancels = 0
        while position < len(self._queue):
            waiting = self._queue[position]
            if isinstance(waiting, _Turn):
                if position:
                    return
                del self._queue[0]
                waiting.act()
                continue
            order, limit = waiting
            if len(self._in_flight) + cancels >= limit:
                return
            request = order.request
            if request.instrument in self._busy or request.instrument in held_back:
                position += 1
                continue
            if self._cash is not None and self._cash.needs_cash(request):
                # Purchases keep their order, so that timing does not decide which of them is cut. Sales pass them.
                awaits_cash = awaits_cash or self._cash.holds_back(request)
                if awaits_cash:
                    position += 1
                    continue
            if self._sales is not None and self._sales.holds_back(request):
                held_back.add(request.instrument)
                position += 1
                continue
            if self._stops is not None and self._stops.holds_back(request):
                held_back.add(request.instrument)
                if self._stops.awaits_response(request):
                    cancels += 1
                position += 1
                continue
            del self._queue[position]
            self._busy.add(request.instrument)
            self._in_flight[request.client_order_id] = request.instrument
            self._send(order)

    def drop_queued(self) -> list[EncodedOrder]:
        """Remove and return the queued orders, and run the actions queued with `then`. Sent orders are unaffected."""
        unsent, turns = self._take_queue()
        for turn in turns:
            turn.act()
        return unsent

    def clear(self) -> list[EncodedOrder]:
        """Reset the queue after a lost connection, and return the orders that were never sent."""
        unsent, turns = self._take_queue()
        self._in_flight.clear()
        self._busy.clear()
        for turn in turns:
            turn.forget()
        return unsent

    def _take_queue(self) -> tuple[list[EncodedOrder], list[_Turn]]:
        queue, self._queue = self._queue, []
        orders = [each[0] for each in queue if isinstance(each, tuple)]
        return orders, [each for each in queue if isinstance(each, _Turn)]
