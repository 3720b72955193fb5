"""The ledger's index of stop orders, and the reasons that tell who cancelled one. No I/O."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import replace

from core.exchanges.connectors.connector import HISTORY_LAG_MS_MAX, Balances
from core.model.orders import FINAL, Order, OrderRequest
from core.model.orders.ends import CANCELLED_BY_OWNER, Cause, cause_of
from core.model.records import OrderState


class OpenStops:
    """The stop orders that have not ended, including changes that are only staged."""

    def __init__(self) -> None:
        self._by_instrument: dict[int, dict[str, Order]] = {}
        self.traded: dict[int, int] = {}
        """By instrument, the sequence number of the latest report of a stop order's trade."""
        self._unlocked: dict[int, tuple[float, int]] = {}
        """By instrument, the monotonic time at which the venue last ended a stop sale, and that order's lots."""
        self._reduced: dict[int, OrderRequest] = {}
        """By instrument, the last order that was reduced at the venue, with its new quantity. The journal keeps the
        decided terms, so every gateway learns this from the venue."""
        self._irreducible: dict[int, str] = {}
        """By instrument, the id of the last order that the venue reduces no further. The venue counts the amendments,
        including those of earlier gateways and sessions, so every gateway learns this from one refusal."""

    def __bool__(self) -> bool:
        return bool(self._by_instrument)

    def orders(self) -> list[Order]:
        return [order for orders in self._by_instrument.values() for order in orders.values()]

    def in_instrument(self, instrument: int) -> list[Order]:
        return list(self._by_instrument.get(instrument, {}).values())

    def reduced(self, stop: OrderRequest, lots: int) -> None:
        """Record an open order's quantity at the venue. It can only fall, so a report that lags changes nothing."""
        is_open = stop.client_order_id in self._by_instrument.get(stop.instrument, {})
        if is_open and 0 < lots < self.as_resting(stop).quantity_lots:
            self._reduced[stop.instrument] = replace(stop, quantity_lots=lots)

    def mark_irreducible(self, stop: OrderRequest) -> None:
        self._irreducible[stop.instrument] = stop.client_order_id

    def is_irreducible(self, stop: OrderRequest) -> bool:
        return self._irreducible.get(stop.instrument) == stop.client_order_id

    def reduced_orders(self) -> Iterable[OrderRequest]:
        """Return each instrument's last reduced order, with its new quantity."""
        return self._reduced.values()

    def as_resting(self, stop: OrderRequest) -> OrderRequest:
        """Return an order with the quantity that it has at the venue."""
        reduced = self._reduced.get(stop.instrument, stop)
        return reduced if reduced.client_order_id == stop.client_order_id else stop

    def update(self, order: Order) -> None:
        request = order.request
        if order.state not in FINAL:
            self._by_instrument.setdefault(request.instrument, {})[request.client_order_id] = order
            return
        self.discard(order)
        if request.side < 0 and order.venue_order_id:
            self._unlocked[request.instrument] = (time.monotonic(), self.as_resting(request).quantity_lots)

    def discard(self, order: Order) -> None:
        orders = self._by_instrument.get(order.request.instrument, {})
        orders.pop(order.request.client_order_id, None)
        if not orders:
            self._by_instrument.pop(order.request.instrument, None)

    def free_lots(self, venue: Balances) -> dict[int, int]:
        """Return `Balances.free_lots` as if our stop orders locked nothing, because a sale cancels them first."""
        free = {at: lots + self._locked_lots(at) for at, lots in venue.free_lots}
        return {at: lots for at, lots in free.items() if lots < venue.base_lots[at] or not self._locked_lots(at)}

    def _locked_lots(self, instrument: int) -> int:
        """Return the largest lock of ours that balances may show. Only one stop of an instrument rests at a time."""
        sales = [each for each in self.in_instrument(instrument) if each.request.side < 0]
        lots = [self.as_resting(each.request).quantity_lots - each.cumulative_quantity for each in sales]
        ended_s, ended_lots = self._unlocked.get(instrument, (0.0, 0))
        if time.monotonic() - ended_s <= HISTORY_LAG_MS_MAX / 1e3:
            lots.append(ended_lots)
        return max(lots, default=0)


def stop_reason(stop: Order, state: OrderState, reason: str) -> str:
    """Return the reason to journal when a stop order moves to `state`, for which the venue gives `reason`.

    Our request to cancel is remembered even if a lookup shows the order as resting, because the lookup may lag. The
    owner is not blamed for a stop in doubt, which an earlier gateway may have cancelled.
    """
    if cause_of(stop.reason) is Cause.CANCELLED_BY_GATEWAY and state is not OrderState.EXPIRED:
        return stop.reason
    if state is OrderState.CANCELLED and stop.state is OrderState.ACCEPTED:
        return CANCELLED_BY_OWNER
    return reason
