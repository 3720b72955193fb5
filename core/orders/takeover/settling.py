"""Finds out at the venue how a stopped session's open orders ended.

An ordinary order that still rests there is cancelled. A stop order never is: it protects a position that the new
session may yet fail to take over. An order that stays in doubt passes to the new session with its symbol,
because no watched stop acts until that session runs.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Container, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Final

from core.exchanges.connectors.connector import (
    HISTORY_LAG_MS_MAX,
    Connector,
    ConnectorError,
    RenamesOrders,
    RulesSource,
    VenueClock,
    VenueUpdate,
    remember_stop_at,
)
from core.exchanges.connectors.factory import unchecked_connector
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.connectors.trade_numbers import is_among
from core.market.live.exchange_clock import ExchangeClock
from core.model.orders import FINAL, OrderRequest
from core.model.records import OrderState
from core.orders.gateway.doubts import SETTLE_MS, may_precede_sync
from core.orders.takeover.books import FinalBooks
from core.session.settings import Settings
from core.session.store import SessionError

PAUSE_S: Final = 2.0
PATIENCE_MS: Final = 30_000
"""How long the venue may take to end an order and list its trades."""


class _NoStream:
    """A `LinkHandler` that ignores the stream: every order is queried, and a lost link fails the next query."""

    def updated(self, update: VenueUpdate) -> None:
        pass

    def drained(self) -> None:
        pass

    def lost(self, reason: str) -> None:
        pass


class OrderLookup:
    """Queries an earlier session's orders with the new session's keys. It never places an order.

    Its methods raise ConnectorError or OSError if the venue does not respond.
    """

    def __init__(
        self, books: FinalBooks, settings: Settings, clock_skew_ms: float, *, passed_on: Container[int] = ()
    ) -> None:
        """`passed_on` has the instruments that the new session takes over."""
        self._books = books
        self._passed_on = passed_on
        self._clock = ExchangeClock()
        self._clock.heard(round(time.time() * 1e3 + clock_skew_ms))
        chosen = GatewaySettings(books.session.directory, recv_window_ms=5_000, clock=self._clock)
        self._connector: Connector = unchecked_connector(books.session, settings, scale=books.scale, chosen=chosen)

    async def is_same_account(self) -> bool:
        """Return whether the account has the session's last filled order, or one of its open orders."""
        requests = list(self._books.open_orders.values())
        if self._books.last_filled is not None:
            requests.insert(0, self._books.last_filled)
        if not requests:
            return False
        async with self._connected(requests):
            for request in requests:
                update = await self._connector.query(request)
                # Twin swarms on two accounts could make the same decision, and so choose the same client order id.
                known_id = self._books.last_filled_venue_id if request is self._books.last_filled else 0
                if update is not None and known_id in (0, update.venue_order_id):
                    return True
        return False

    async def settle(self, requests: Sequence[OrderRequest]) -> None:
        """Wait until each order has ended or rests as a stop, and book its fills.

        Raises SessionError if one stays in doubt, and cannot be passed on.
        """
        began_ms = self._clock.now_ms()
        async with self._connected(requests):
            for request in requests:
                since_ms = request.deadline_ms or began_ms
                if request.trigger_ticks:  # A stop may have changed just now, and lookups lag behind a change.
                    since_ms = max(since_ms, began_ms)
                visible_ms = since_ms + SETTLE_MS
                if request.instrument in self._passed_on and self._books.can_leave_in_doubt(request):
                    # A stop order that is gone must not be adopted, because the new session might refuse it.
                    give_up_ms = visible_ms + 1 if request.trigger_ticks else began_ms + HISTORY_LAG_MS_MAX
                    await self._settle_or_pass_on(request, visible_ms, give_up_ms=give_up_ms)
                    continue
                give_up_ms = max(visible_ms, self._clock.now_ms()) + PATIENCE_MS
                if not await self._settle(request, visible_ms, give_up_ms=give_up_ms):
                    raise SessionError(self._refusal(request))

    async def _settle_or_pass_on(self, request: OrderRequest, visible_ms: int, *, give_up_ms: int) -> None:
        with contextlib.suppress(ConnectorError):
            if await self._settle(request, visible_ms, give_up_ms=give_up_ms):
                return
        self._books.leave_in_doubt(request)

    def _refusal(self, request: OrderRequest) -> str:
        remedy = f"resume the session with `tradetui start {self._books.session.directory}`, and run `tradetui resolve`"
        if request.instrument not in self._passed_on:
            remedy = f"keep {self._books.scale.instruments[request.instrument]} among the symbols, or {remedy}"
        return f"order {request.client_order_id} is in doubt; {remedy}"

    async def proceeds_by_hand(self, symbol: str, amount: Decimal) -> Decimal:
        """Return what the owner's sales since the session have earned for at most `amount` of `symbol`."""
        at = self._books.symbols.index(symbol)
        booked = self._books.trades().get(symbol)
        if booked is None:
            return Decimal(0)
        async with self._connected(()):
            listed = await self._connector.trades_after(at, booked.up_to_id)
        new = [each for each in listed if not is_among(each.trade.trade_id, (booked.up_to_id, *booked.later_ids))]
        net_lots = -sum(each.side * each.trade.quantity_lots for each in new)
        if net_lots <= 0:
            return Decimal(0)
        sales = [each.trade for each in new if each.side < 0]
        quanta = sum(each.quantity_lots * each.price_ticks - each.fee_quanta for each in sales)
        scale = self._books.scale
        share = min(amount / scale.lots[at].step, Decimal(net_lots)) / sum(each.quantity_lots for each in sales)
        return round(quanta * share) * scale.quantum.step

    @contextlib.asynccontextmanager
    async def _connected(self, requests: Sequence[OrderRequest]) -> AsyncIterator[None]:
        connector = self._connector
        if isinstance(connector, RulesSource):
            connector.allow_unlisted()
        try:
            await connector.connect(_NoStream())
            if isinstance(connector, RenamesOrders):
                connector.expect(request.client_order_id for request in requests)
            yield
        finally:
            await connector.close()

    async def _settle(self, request: OrderRequest, visible_ms: int, *, give_up_ms: int) -> bool:
        """Return whether an order is settled. If it arrived in time, queries find it from `visible_ms` on."""
        connector = self._connector
        remember_stop_at(connector, request, self._books.acknowledged.get(request.client_order_id, 0))
        enforces_deadlines = isinstance(connector, VenueClock) and connector.enforces_deadlines
        may_have_lost_row = may_precede_sync(request, venue_enforces_deadlines=enforces_deadlines)
        is_unsent = request.client_order_id in self._books.unjournalled and not may_have_lost_row
        while True:
            asked_ms = self._clock.now_ms()
            update = await connector.query(request)
            if update is None:
                if is_unsent:
                    self._end(request, None)
                    return True
                if asked_ms > visible_ms:
                    # A cancel by the owner replaces the id of a stop order that has rested.
                    if enforces_deadlines or request.client_order_id in self._books.acknowledged:
                        self._end(request, None)
                        return True
                    return False
            elif update.state not in FINAL:
                if not request.trigger_ticks:
                    connector.cancel(request, lambda answer: None)
                elif update.state is OrderState.ACCEPTED and not update.cumulative_quantity:
                    if 0 < update.stop_lots < request.quantity_lots:  # The gateway has reduced it before a sale.
                        self._books.open_orders[request.client_order_id] = replace(
                            request, quantity_lots=update.stop_lots
                        )
                    return True
            elif sum(trade.quantity_lots for trade in update.trades) >= update.cumulative_quantity:
                self._end(request, update)
                return True
            if asked_ms >= give_up_ms:
                return False
            await asyncio.sleep(PAUSE_S)

    def _end(self, request: OrderRequest, update: VenueUpdate | None) -> None:
        if request.trigger_ticks:
            self._books.end_stop(request, update)
        elif update is not None:
            self._books.end_order(request, update)
