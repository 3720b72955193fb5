"""Cancel, confirm, then sell: keeps a stop order and another sale from both selling one position.

An order on the side of its instrument's stop, such as a sale or the next stop, waits in the queue for that stop to end:

- If the stop is cancelled without a fill, the order is sent.
- If the stop has traded, in full or in part, the order expires. The log closes any rest as an exit.
- If the cancel is refused or gets no response, nothing is proved. The order waits for a lookup, or for its deadline.

The stop is cancelled only when it is the order's turn, and nothing else keeps the order from being sent. An order on
the other side cancels nothing, but it expires too if the stop has traded.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, Protocol

from core.gateway.connector import DEADLINE_PASSED
from core.gateway.open_stops import OpenStops
from core.gateway.rules.watch import RulesWatch
from core.market.live.listing_watch import ListingWatch
from core.model.orders import Order, OrderRequest
from core.model.orders.ends import STOP_FIRED
from core.model.records import OrderState

CANCELLING_MS: Final = 1_000
"""No stop is cancelled for an order with less time than this until its deadline: the order might not follow."""
NOT_CONFIRMED: Final = "the venue did not confirm in time that the position's stop was cancelled"
NOT_TRADED: Final = "the symbol is not traded now"

Objection = Callable[[OrderRequest], str]
"""Returns why a queued order must no longer be sent, or an empty string."""


class Canceller(Protocol):
    """The part of the gateway that sends orders and cancels (`Placement`)."""

    def obstacle(self, request: OrderRequest) -> str:
        """Return why an order could not be sent now even without a stop in its way, or an empty string."""

    def cancel_stop(self, stop: Order, reason: str) -> None:
        """Request the cancellation of a stop order, if it is known to rest and no such request is under way."""

    def is_cancelling(self, name: str) -> bool: ...

    def check_queue_after(self, delay_s: float) -> None: ...


@dataclass(slots=True)
class _Queued:
    request: OrderRequest
    """The order with its committed deadline, which a prepared copy may lack."""
    last_report: int
    """The last journalled report when the guard checked the order."""
    objection: Objection | None
    has_waited: bool = False


class CancelFirst:
    """Decides whether a queued order waits for a stop, is sent, or expires."""

    def __init__(self, stops: OpenStops, canceller: Canceller, clock_ms: Callable[[], int]) -> None:
        self._stops = stops
        self._canceller = canceller
        self._clock_ms = clock_ms
        self._queued: dict[str, _Queued] = {}
        """The orders in the queue, by client order id. It stays empty in a session without stops within the bar."""

    def add(self, requests: Iterable[OrderRequest], last_report: int, objection: Objection | None) -> None:
        """Follow orders that are about to be queued, until `remove`."""
        if objection is not None or self._stops or self._stops.traded:
            for request in requests:
                self._queued[request.client_order_id] = _Queued(request, last_report, objection)

    def remove(self, name: str) -> None:
        self._queued.pop(name, None)

    def holds_back(self, request: OrderRequest) -> bool:
        """Return whether an order whose turn has come must wait for a stop to end, and if so, cancel that stop."""
        queued = self._queued.get(request.client_order_id)
        if queued is None:
            return False
        stops = self._in_the_way(request)
        if not stops or self._objection(queued):
            return False
        deadline_ms = queued.request.deadline_ms
        left_ms = deadline_ms - self._clock_ms() if deadline_ms else CANCELLING_MS
        if left_ms >= CANCELLING_MS and not self._canceller.obstacle(queued.request):
            queued.has_waited = True
            for stop in stops:
                self._canceller.cancel_stop(stop, f"to make room for order {request.client_order_id}")
        if left_ms <= 0 or not queued.has_waited:
            return False
        self._canceller.check_queue_after(left_ms / 1e3)
        return True

    def awaits_response(self, request: OrderRequest) -> bool:
        """Return whether the cancel for which an order waits is in flight."""
        return any(self._canceller.is_cancelling(each.request.client_order_id) for each in self._in_the_way(request))

    def reason_to_withhold(self, request: OrderRequest) -> str:
        """Return why an order that is not held back must expire instead of being sent, or an empty string."""
        queued = self._queued.get(request.client_order_id)
        if queued is None:
            return ""
        if reason := self._objection(queued):
            return reason
        if not self._in_the_way(request):
            return ""
        if queued.has_waited:
            return NOT_CONFIRMED
        return self._canceller.obstacle(queued.request) or DEADLINE_PASSED

    def closes_gap(self, request: OrderRequest) -> bool:
        """Return whether dropping a queued order would leave its position without the stop that it should have."""
        queued = self._queued.get(request.client_order_id)
        if queued is None:
            return False
        return queued.has_waited or (request.trigger_ticks > 0 and not self._in_the_way(request))

    def _objection(self, queued: _Queued) -> str:
        if self._stops.traded.get(queued.request.instrument, 0) > queued.last_report:
            return STOP_FIRED
        return "" if queued.objection is None else queued.objection(queued.request)

    def _in_the_way(self, request: OrderRequest) -> list[Order]:
        """Return the stop orders that may be at the venue, and that must not be there together with `request`."""
        stops = self._stops.in_instrument(request.instrument)
        sent = [each for each in stops if each.request.client_order_id not in self._queued]
        return [each for each in sent if request.trigger_ticks or each.request.side == request.side]


def objecting_to_halts(
    other: Objection | None, stops: OpenStops, *, rules: RulesWatch | None, listings: ListingWatch | None
) -> Objection:
    """Extend an objection to each symbol with a resting stop that the rules, the log or the listings show as halted.

    The venue would refuse the order, so cancelling the stop for it would only leave the position unprotected.
    """

    def objection(request: OrderRequest) -> str:
        if other is not None and (reason := other(request)):
            return reason
        if not any(each.state is OrderState.ACCEPTED for each in stops.in_instrument(request.instrument)):
            return ""  # There is no stop to lose, and the halt may be over.
        if rules is not None and rules.is_halted(request.instrument):
            return NOT_TRADED
        if listings is not None and listings.obstacles[request.instrument]:
            return NOT_TRADED
        return ""

    return objection
