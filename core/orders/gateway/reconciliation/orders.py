"""Compares the journal's orders with the venue's.

Each difference is shown and resolved by one of these rules:

- For orders and trades the venue is right, and its response becomes an execution report.
- An order that the venue does not know, and that can no longer arrive, has expired. It is never sent again. While it
  can still arrive, it is watched (`core.orders.gateway.doubts`), and balances are not compared.
- If the venue had acknowledged an order and no longer knows it, the order has expired with the fills it had. A trade of
  that order that turns up later still counts.
- An open order with our id prefix that is missing in the journal (because the journal was lost) is cancelled. Other
  people's orders are left alone, and so is a stop order that the journal lacks.

An order that awaits its response is left alone.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Final

from core.exchanges.connectors.connector import (
    AccountTrade,
    Answer,
    Connector,
    ConnectorError,
    RenamesOrders,
    VenueUpdate,
    remember_stop_at,
)
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import FINAL, OPEN, PREFIX, STOP_PREFIX, Order, OrderRequest, RefusedTransition, TimeInForce
from core.model.orders.ends import FORGOTTEN, NEVER_REACHED, RESTED_BEFORE, Cause, cause_of, was_not_journalled
from core.model.records import OrderState as S
from core.orders.gateway.doubts import DoubtWatch, Sender
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.listener import Difference, GatewayListener

_ACKNOWLEDGED: Final = frozenset({S.ACCEPTED, S.PARTIALLY_FILLED, S.PENDING_CANCEL})
"""States that imply an acknowledgement by the venue. Only acknowledged orders become PENDING_CANCEL."""
_DOUBTS_WAIT_S: Final = 2.0
"""Longest time for which the orders in doubt hold up a new connection."""
_AT_ONCE: Final = 256
_LAGS_S: Final = (0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8)
"""Pauses between repeated queries of an order, while the venue's trade history lags its order status."""
_DEFERRED_LAG_S: Final = _LAGS_S[2]


class OrderReconciler:
    """Looks orders up at the venue, and journals what became of them."""

    def __init__(
        self,
        settings: GatewaySettings,
        connector: Connector,
        listener: GatewayListener,
        *,
        ledger: OrderLedger,
        sender: Sender,
        doubts: DoubtWatch,
        instruments: Sequence[str],
    ) -> None:
        self._settings = settings
        self._connector = connector
        self._listener = listener
        self._ledger = ledger
        self._journal = ledger.journal
        self._sender = sender
        self._instruments = instruments
        self._doubts = doubts
        self._last_open: set[tuple[str, int, str]] = set()
        """The id, instrument and state of the owner's open orders at the last run, which have been reported."""
        self.owners_orders: list[VenueUpdate] = []
        """The owner's open orders at the last run."""

    async def run(self, under_way: Callable[[], frozenset[str]] | None) -> None:
        """Reconcile every unfinished order, and every open order of the account. Raises ConnectorError.

        `under_way` returns the ids of the orders that await a response. It is None for a new connection.
        """
        signed_until_ms = self._settings.now_ms()
        # Orders sent from here on are signed after `signed_until_ms`, so this run leaves them out.
        waiting = frozenset() if under_way is None else under_way()
        journalled = [order for order in self._ledger.unfinished() if order.state is not S.INITIALISED]
        names = [order.request.client_order_id for order in journalled]
        if isinstance(self._connector, RenamesOrders):
            self._connector.expect(names)
        at_venue = await self._read_open_orders()
        if under_way is not None and self._ledger.stops:
            waiting |= under_way()  # The cancel of a stop may have begun meanwhile.
        waiting |= {order.request.client_order_id for order in self.watched()}
        if under_way is None:
            await self._look_up_watched()
        current = [self._ledger.get(name) for name in names if name not in waiting]
        doubtful = [order for order in current if order is not None and not self._stands(order, at_venue)]
        for first in range(0, len(doubtful), _AT_ONCE):
            part = doubtful[first : first + _AT_ONCE]
            await asyncio.gather(*(self.resolve(order, signed_until_ms) for order in part))
        await self._foreign_orders(list(at_venue.values()))
        self._sender.commit()

    async def _look_up_watched(self) -> None:
        """Query the orders in doubt once, so that the first step after an outage is planned with their fills."""
        # Failing lookups must not keep exits from the venue. `DoubtWatch` repeats them.
        with contextlib.suppress(ConnectorError, TimeoutError):
            async with asyncio.timeout(_DOUBTS_WAIT_S):
                for order in self.watched():
                    await self.look_up(order, may_defer=True)

    async def check_stops(self, under_way: Callable[[], frozenset[str]] | None) -> None:
        """Look up each stop order that no longer rests at the venue as the ledger has it. Raises ConnectorError."""
        stops = self._ledger.stops.orders()
        if not stops:
            return
        at_venue = await self._read_open_orders()
        waiting = frozenset() if under_way is None else under_way()
        settled = (self._current(each) for each in stops if each.request.client_order_id not in waiting)
        changed = [each for each in settled if not self._stands(each, at_venue)]
        await asyncio.gather(*(self.resolve(each, self._settings.now_ms()) for each in changed))
        self._sender.commit()

    async def _read_open_orders(self) -> dict[str, VenueUpdate]:
        """Return the account's open orders by client order id, and end the doubt about each stop that rests there."""
        in_doubt = [each for each in self._ledger.stops.orders() if each.state is S.UNKNOWN]
        at_venue = {update.client_order_id: update for update in await self._connector.open_orders()}
        for stop in self._ledger.stops.orders():
            if (update := at_venue.get(stop.request.client_order_id)) is not None:
                self._ledger.stops.reduced(stop.request, update.stop_lots)
        for stop in in_doubt:
            update = at_venue.get(stop.request.client_order_id)
            if update is not None and update.state is S.ACCEPTED:
                self._ledger.absorb(update)
                self._doubts.wake()
        return at_venue

    @staticmethod
    def _stands(order: Order, at_venue: dict[str, VenueUpdate]) -> bool:
        """Return whether an order needs no lookup: it has ended, or rests at the venue exactly as the ledger has it."""
        if order.state in FINAL:
            return True
        if order.state is S.UNKNOWN:  # only a lookup hands the order to `DoubtWatch`
            return False
        update = at_venue.get(order.request.client_order_id)
        ours = (order.state, order.cumulative_quantity)
        return update is not None and ours == (update.state, update.cumulative_quantity)

    def watched(self) -> list[Order]:
        """Return the orders in doubt, which `DoubtWatch` keeps querying."""
        return self._doubts.orders()

    def _watch(self, order: Order) -> bool:
        """Have `DoubtWatch` keep querying an unacknowledged order in the background. Return whether it does so.

        It declines an order whose outcome will be certain after a short wait.
        """
        if not self._doubts.adopt(self._current(order)):
            return False
        self._sender.commit()
        return True

    def _current(self, order: Order) -> Order:
        """Return the order's current state, which the stream may have changed during a request."""
        return self._ledger.get(order.request.client_order_id) or order

    async def resolve(self, order: Order, signed_until_ms: int) -> None:
        """Find out from the venue what became of an order, and journal the result. Raises ConnectorError.

        If the venue does not know the order, it is either watched in the background, or expired once it cannot arrive.
        `signed_until_ms` is the latest time at which this process can have signed the order, on the gateway's clock.
        """
        try:
            if await self.look_up(order, may_defer=True):
                return
        except ConnectorError:
            self._watch(order)
            raise
        if was_not_journalled(order.reason):
            self.expire(self._current(order))
        elif self._watch(order):
            return
        elif order.request.trigger_ticks:
            self._doubts.adopt_missing_stop(self._current(order))
            self._sender.commit()
        else:
            await self._connector.cannot_arrive(signed_until_ms)
            if not await self.look_up(order):
                self.expire(self._current(order))

    async def look_up(self, order: Order, *, may_defer: bool = False) -> bool:
        """Query an order, and journal its state and fills. Return whether the venue knows it. Raises ConnectorError.

        With `may_defer`, the lagging trades of an order in doubt are awaited in the background, because the caller
        holds up the orders of other instruments.
        """
        request = order.request
        remember_stop_at(self._connector, request, order.venue_order_id)
        for lag_s in (*_LAGS_S, None):
            update = await self._connector.query(request)
            if update is None:
                return False
            missing = self._take(self._current(order), update)
            self._sender.commit()
            if missing is None:
                break
            if may_defer and lag_s == _DEFERRED_LAG_S and missing.state is S.UNKNOWN and self._watch(missing):
                return True
            if lag_s is None:
                raise ConnectorError(
                    f"the venue reports that {update.cumulative_quantity} lots of {request.client_order_id} are "
                    f"filled but its trades add up to {missing.cumulative_quantity}"
                )
            await asyncio.sleep(lag_s)
        if update is not None and update.state is S.UNKNOWN:
            self._doubts.adopt_unknown_status(self._current(order), update.reason)
        return True

    def expire(self, order: Order) -> None:
        """Journal as expired an order that the venue does not know and that can no longer arrive."""
        if order.state not in OPEN:
            return
        was_there = order.venue_order_id or order.cumulative_quantity or order.state in _ACKNOWLEDGED
        reason = FORGOTTEN if was_there or order.reason == RESTED_BEFORE else NEVER_REACHED
        if was_not_journalled(order.reason):
            reason += f": {order.reason}"
        self._listener.found_difference(_difference(order, "does not know it", f"expired: {reason}"))
        self._ledger.mark(order, S.EXPIRED, reason)
        self._sender.commit()

    def close_by_hand(self, order: Order, reason: str, lots: int = 0, cash_quanta: int = 0) -> None:
        """End an order whose outcome is unknown, on an operator's instruction.

        `lots` and `cash_quanta` are its effect on the account. They are reported as a transfer, not as a fill, because
        an invented trade id could hide later trades of the venue.
        """
        if lots or cash_quanta:
            self._ledger.stage_change(order.request.instrument, lots, cash_quanta)
        self._ledger.mark(order, S.EXPIRED, reason)
        self._sender.commit()

    def _take(self, order: Order, update: VenueUpdate) -> Order | None:
        """Apply the result of a lookup. Return the order if the venue has not reported all its trades yet."""
        before = order
        try:
            missing = self._ledger.absorb(update, asked=True)
        except RefusedTransition as error:
            self._listener.found_difference(
                Difference("life cycle", order.request.client_order_id, order.state, update.state, str(error))
            )
            return None
        after = self._ledger.get(order.request.client_order_id)
        if (
            missing is None
            and after is not None
            and (after.state, after.cumulative_quantity) != (before.state, before.cumulative_quantity)
        ):
            fills = len(after.trade_ids) - len(before.trade_ids)
            self._listener.found_difference(
                _difference(before, f"{update.state}", f"venue's state applied, {fills} fills reported")
            )
        return missing

    async def _foreign_orders(self, updates: Sequence[VenueUpdate]) -> None:
        reported = self._last_open
        self._last_open = set()
        self.owners_orders = [each for each in updates if not each.client_order_id.startswith((PREFIX, STOP_PREFIX))]
        for update in updates:
            if self._ledger.get(update.client_order_id) is not None:
                continue
            if not update.client_order_id.startswith(PREFIX):
                key = (update.client_order_id, update.instrument, update.state)
                self._last_open.add(key)
                if key not in reported:
                    what = f"left alone in {self._instruments[update.instrument]}"
                    self._listener.found_difference(
                        Difference("foreign order", update.client_order_id, "absent", update.state, what)
                    )
                continue
            answer = await self._cancel(update)
            what = "cancelled" if isinstance(answer, VenueUpdate) else f"cancel was not accepted: {answer}"
            self._listener.found_difference(
                Difference("foreign order", update.client_order_id, "absent", update.state, what)
            )

    async def _cancel(self, update: VenueUpdate) -> Answer:
        request = OrderRequest(
            update.client_order_id, update.instrument, 1, 1, 0, TimeInForce.IOC, step=0, epoch=0, index=0, position=0
        )
        answered: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._connector.cancel(request, lambda answer: None if answered.done() else answered.set_result(answer))
        return await answered

    async def book_late_fill(self, found: AccountTrade) -> None:
        """Book a trade of the account's history, if it belongs to one of our orders and the ledger lacks it."""
        order = self._journal.order_at_venue(found.instrument, found.venue_order_id)
        if order is None:
            return
        current = self._ledger.get(order.request.client_order_id)
        if current is not None and found.trade.trade_id not in current.trade_ids:
            await self.resolve(current, self._settings.now_ms())
            self._take_trade(current.request.client_order_id, found)

    def _take_trade(self, name: str, found: AccountTrade) -> None:
        """Book a trade that was found in the account's history, for an order that the venue has forgotten.

        Querying such an order would not reveal the trade.
        """
        order = self._ledger.get(name)
        trade = found.trade
        if order is None or cause_of(order.reason) is not Cause.FORGOTTEN or trade.trade_id in order.trade_ids:
            return
        cumulative = order.cumulative_quantity + trade.quantity_lots
        told = VenueUpdate(
            name, found.venue_order_id, found.instrument, order.state, cumulative, (trade,), order.reason, trade.ts_ns
        )
        self._take(order, told)
        self._sender.commit()


def _difference(order: Order, venue: str, resolution: str) -> Difference:
    return Difference("order", order.request.client_order_id, str(order.state), venue, resolution)
