"""Cancel, confirm, then sell: keeps a stop order and another sale from both selling one position.

An order on the side of its instrument's stop, such as a sale or the next stop, waits in the queue for that stop to end:

- If the stop is cancelled without a fill, the order is sent.
- If the stop has traded, in full or in part, the order expires. The log closes any rest as an exit.
- If the cancel is refused or gets no response, nothing is proved. The order waits for a lookup, or for its deadline.

The stop is cancelled only when it is the order's turn, nothing else keeps the order from being sent, and the exchange
has not refused it as a test order. An order on the other side cancels nothing, but it expires too if the stop has
traded.

A stop far below the price could not be placed again, because of the venue's price band. A sale that the
quote cannot fill leaves such a stop as it is, and expires. For a sale that leaves a position, the stop is only reduced
to that position. If the venue does not confirm that, as after Binance's tenth amendment of an order, a rebalancing
expires. Only an exit from the whole position cancels the stop. If that exit is sent in slices, each of them reduces the
stop instead. Once the stop must be cancelled after all, the rest is sold as one order.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass
from typing import Final, Protocol

from core.exchanges.connectors.connector import DEADLINE_PASSED, StopTerms
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.listing_watch import ListingWatch
from core.market.live.source import Book
from core.model.orders import Order, OrderRequest
from core.model.orders.ends import FAR_STOP, STOP_FIRED, STOP_NOT_REDUCED, TARGET_MISSED
from core.model.proposals import STOP_REASONS, Reason
from core.model.records import OrderState
from core.model.state.entries import DecisionBatch
from core.orders.gateway.open_stops import OpenStops
from core.orders.gateway.rules.watch import RulesWatch

CANCELLING_MS: Final = 1_000
"""No stop is cancelled for an order with less time than this until its deadline: the order might not follow."""
NOT_CONFIRMED: Final = "the venue did not confirm in time that the position's stop was cancelled"
NOT_TRADED: Final = "the symbol is not traded now"
URGENT_REASONS: Final = STOP_REASONS | {Reason.FLATTEN}

Objection = Callable[[OrderRequest], str]
"""Returns why a queued order must no longer be sent, or an empty string."""


class Canceller(Protocol):
    """The part of the gateway that sends orders and cancels (`Placement`)."""

    slices: dict[str, int]
    """By client order id, the lots with which a queued reduction is sent, if not all of them."""

    def obstacle(self, request: OrderRequest) -> str:
        """Return why an order could not be sent now even without a stop in its way, or an empty string."""

    def cancel_stop(self, stop: Order, reason: str) -> None:
        """Request the cancellation of a stop order, if it is known to rest and no such request is under way."""

    def try_sale(self, sale: OrderRequest) -> None:
        """Send a sale as a test order if the venue takes those. A refusal ends the sale."""

    def reducible_terms(self, stop: OrderRequest) -> StopTerms | None:
        """Return the venue's limits on a stop order, or None if the connector cannot reduce one."""

    def reduce_stop(self, stop: OrderRequest, lots: int) -> None:
        """Request that a resting stop order be reduced to `lots`, and check the queue again after the response."""

    def guarded_sales(self, instrument: int) -> list[OrderRequest]:
        """Return the sales in doubt beside which the exchange itself would refuse a second sale."""

    def is_under_way(self, name: str) -> bool:
        """Return whether a request to try, cancel or reduce an order awaits its response."""

    def check_queue_after(self, delay_s: float) -> None: ...


@dataclass(frozen=True, slots=True)
class SaleOutlook:
    """What decides the fate of a stop order that is in the way of a sale."""

    left_lots: Callable[[int], int]
    """Returns what an instrument's stop order may still offer beside the sales under way."""
    awaiting_price: Container[str]
    """The result of `sales_awaiting_price`. The queue reads no book itself, because a new quote may withdraw orders."""
    closing: Container[str]
    """The result of `closing_sales`."""


@dataclass(slots=True)
class _Queued:
    request: OrderRequest
    """The order with its committed deadline, which a prepared copy may lack."""
    last_report: int
    """The last journalled report when the guard checked the order."""
    objection: Objection | None
    outlook: SaleOutlook | None
    """None unless the order is a sale."""
    left_lots: int | None = None
    """What a stop may offer beside this sale. It is fixed when the sale's turn comes: after any reading of the balances
    that the sale needs, and before the stop is reduced."""
    has_waited: bool = False
    was_tried: bool = False
    has_reduced: bool = False


class CancelFirst:
    """Decides whether a queued order waits for a stop, is sent, or expires."""

    def __init__(self, stops: OpenStops, canceller: Canceller, settings: GatewaySettings) -> None:
        self._stops = stops
        self._canceller = canceller
        self._settings = settings
        self._queued: dict[str, _Queued] = {}
        """The orders in the queue, by client order id. It stays empty in a session without stops within the bar."""

    def add(
        self,
        requests: Iterable[OrderRequest],
        last_report: int,
        objection: Objection | None,
        *,
        outlook: SaleOutlook | None,
    ) -> None:
        """Follow orders that are about to be queued, until `remove`."""
        if objection is not None or self._stops or self._stops.traded:
            for request in requests:
                name = request.client_order_id
                is_sale = request.side < 0 and not request.trigger_ticks
                self._queued[name] = _Queued(request, last_report, objection, outlook if is_sale else None)

    def remove(self, name: str) -> None:
        self._queued.pop(name, None)

    def holds_back(self, request: OrderRequest) -> bool:
        """Return whether an order whose turn has come must wait for a stop, and if so, cancel or reduce that stop."""
        queued = self._queued.get(request.client_order_id)
        if queued is None:
            return False
        if queued.left_lots is None and queued.outlook is not None:
            queued.left_lots = queued.outlook.left_lots(request.instrument)
        stops = self._in_the_way(request)
        if not stops or self._objection(queued) or self._reason_to_spare(queued, stops):
            return False
        left_ms = queued.request.deadline_ms - self._settings.now_ms()
        if left_ms >= CANCELLING_MS and not self._canceller.obstacle(queued.request):
            queued.has_waited = True
            for stop in stops:
                self._make_room(queued, stop)
        if left_ms <= 0 or not queued.has_waited:
            return False
        self._canceller.check_queue_after(left_ms / 1e3)
        return True

    def _make_room(self, queued: _Queued, stop: Order) -> None:
        request = queued.request
        if not (queued.was_tried or request.trigger_ticks):  # A stop order is tried before it is signed.
            queued.was_tried = True
            self._canceller.try_sale(request)
        if any(self._canceller.is_under_way(each.client_order_id) for each in (request, stop.request)):
            return
        if self._may_reduce(queued, stop) and (lots := self._lots_beside(queued, stop)):
            queued.has_reduced = True
            self._canceller.reduce_stop(stop.request, lots)
        else:
            if self._terms_if_far(stop, request.limit_ticks):  # No stop order might protect the later slices.
                self._canceller.slices.pop(request.client_order_id, None)
            self._canceller.cancel_stop(stop, f"to make room for order {request.client_order_id}")

    def _may_reduce(self, queued: _Queued, stop: Order) -> bool:
        if self._stops.is_irreducible(stop.request):
            return False
        return not queued.has_reduced or self._canceller.is_under_way(stop.request.client_order_id)

    def _lots_beside(self, queued: _Queued, stop: Order) -> int:
        """Return the quantity with which a stop may rest beside a sale, or failing that, beside its slice."""
        sale = queued.request
        later_lots = sale.quantity_lots - self._canceller.slices.get(sale.client_order_id, sale.quantity_lots)
        return self._lots_after(queued, stop) or self._lots_after(queued, stop, later_lots)

    def _lots_after(self, queued: _Queued, stop: Order, unsold_lots: int = 0) -> int:
        return self._lots_to_keep(stop, queued.request.limit_ticks, (queued.left_lots or 0) + unsold_lots)

    def _lots_to_keep(self, stop: Order, price_ticks: int, left_lots: int) -> int:
        """Return the largest quantity with which a stop may rest beside a sale; 0 if it should be cancelled."""
        if left_lots <= 0 or (terms := self._terms_if_far(stop, price_ticks)) is None:
            return 0
        lots = left_lots - left_lots % terms.step_lots
        return lots if terms.reaches_minimums(lots, stop.request.trigger_ticks) else 0

    def _terms_if_far(self, stop: Order, price_ticks: int) -> StopTerms | None:
        """Return the venue's limits on a stop that rests far below a sale's price, or None for any other stop."""
        terms = self._canceller.reducible_terms(stop.request)
        if terms is None or stop.state is not OrderState.ACCEPTED:
            return None
        return terms if is_far(stop.request.trigger_ticks, price_ticks, terms.price_floor) else None

    def _reason_to_spare(self, queued: _Queued, stops: list[Order]) -> str:
        """Return why a sale is not worth the loss of a far stop in its way, or an empty string."""
        if queued.outlook is None:
            return ""
        sale = queued.request
        for stop in stops:
            if sale.client_order_id in queued.outlook.awaiting_price and self._terms_if_far(stop, sale.limit_ticks):
                return FAR_STOP
            is_rebalancing = sale.client_order_id not in queued.outlook.closing and self._lots_after(queued, stop) > 0
            if is_rebalancing and not self._may_reduce(queued, stop):
                return STOP_NOT_REDUCED
        return ""

    def blocks_rebalancing(self, instrument: int, price_ticks: int, left_lots: int) -> bool:
        """Return whether a sale that leaves `left_lots` is certain to expire because a stop cannot be reduced."""
        for stop in self._stops.in_instrument(instrument):
            resting_lots = self._stops.as_resting(stop.request).quantity_lots
            must_shrink = 0 < self._lots_to_keep(stop, price_ticks, left_lots) < resting_lots
            if must_shrink and self._stops.is_irreducible(stop.request):
                return True
        return False

    def awaits_response(self, request: OrderRequest) -> bool:
        """Return whether the trial, cancel or reduction for which an order waits is in flight."""
        awaited = (request, *(each.request for each in self._in_the_way(request)))
        return any(self._canceller.is_under_way(each.client_order_id) for each in awaited)

    def reason_to_withhold(self, request: OrderRequest) -> str:
        """Return why an order that is not held back must expire instead of being sent, or an empty string."""
        queued = self._queued.get(request.client_order_id)
        if queued is None:
            return ""
        if reason := self._objection(queued):
            return reason
        stops = self._in_the_way(request)
        if not stops:
            return ""
        if reason := self._reason_to_spare(queued, stops):
            return reason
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
        if any(each.state is OrderState.UNKNOWN for each in sent):
            guarded = self._canceller.guarded_sales(request.instrument)
            sent = [each for each in sent if each.request not in guarded]
        same_side = [each for each in sent if request.trigger_ticks or each.request.side == request.side]
        queued = self._queued.get(request.client_order_id)
        return [each for each in same_side if queued is None or not self._fits_beside(queued, each)]

    def _fits_beside(self, queued: _Queued, stop: Order) -> bool:
        return self._stops.as_resting(stop.request).quantity_lots <= self._lots_beside(queued, stop)


def is_far(trigger_ticks: int, price_ticks: int, price_floor: float) -> bool:
    """Return whether a trigger is beyond the middle of the venue's price band.

    The band follows an average, which may be well above the price, so its edge is not known.
    """
    return price_floor > 0 and trigger_ticks < price_ticks * (1 + price_floor) / 2


def sales_awaiting_price(
    requests: Iterable[OrderRequest], batch: DecisionBatch, book: Callable[[int], Book]
) -> set[str]:
    """Return the ids of the strategy's sales that are priced above the best bid.

    The sale of a fired stop, `flatten`, and an exit between two bars never wait for a price.
    """
    if not batch.decides_step:
        return set()
    awaiting = set()
    for request in requests:
        if request.side > 0 or batch.proposals["reason"].item(request.position) in URGENT_REASONS:
            continue
        bids, _ = book(request.instrument)
        if bids and bids[0][0] < request.limit_ticks:
            awaiting.add(request.client_order_id)
    return awaiting


def closing_sales(requests: Iterable[OrderRequest], batch: DecisionBatch) -> set[str]:
    """Return the ids of the sales that belong to an exit from a whole position, even if they sell less."""
    closing = set()
    for request in requests:
        row = batch.proposals[request.position]
        has_no_target = batch.decides_step and row["target"] <= 0  # An exit between two bars names no target.
        if request.side < 0 and (has_no_target or int(row["reason"]) in URGENT_REASONS):
            closing.add(request.client_order_id)
    return closing


def objecting_to_missed_targets(
    other: Objection, stops: OpenStops, *, batch: DecisionBatch, book: Callable[[int], Book]
) -> Objection:
    """Extend an objection to each take-profit that the quote cannot fill, if it would cost a resting stop order."""

    def objection(request: OrderRequest) -> str:
        if reason := other(request):
            return reason
        if request.trigger_ticks or batch.proposals["reason"].item(request.position) != Reason.TAKE_PROFIT:
            return ""
        if not any(each.state is OrderState.ACCEPTED for each in stops.in_instrument(request.instrument)):
            return ""
        bids, asks = book(request.instrument)
        levels = asks if request.side > 0 else bids
        return TARGET_MISSED if levels and request.side * (levels[0][0] - request.limit_ticks) > 0 else ""

    return objection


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
