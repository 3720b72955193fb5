"""An order desk that holds 100 lots of two instruments, at a scripted venue where stop orders rest."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from pathlib import Path

from core.exchanges.connectors.connector import (
    Answer,
    Balances,
    ConnectorError,
    EncodedOrder,
    LinkHandler,
    Refusal,
    StopTerms,
    VenueTrade,
    VenueUpdate,
)
from core.model.orders import Order, OrderRequest
from core.model.proposals import Reason, Side
from core.model.records import OrderState
from core.model.state.entries import GatewayBatch, encode_decisions, encode_exits
from core.model.toggles import Serialization
from tests.support.gateway.fake_connector import FakeConnector, run_gateway
from tests.support.gateway.guard import byzantine
from tests.support.gateway.order_desk import LEADER, Desk
from tests.support.state.machine import batch, proposals

ROUND_TRIP_S = 0.1
LIFETIME_MS = 8_000


class StopVenue(FakeConnector):
    """Handles each order and cancel after a round trip. Stop orders rest, and other orders fill."""

    enforces_deadlines = True

    def __init__(self) -> None:
        super().__init__()
        self.terms: StopTerms | None = StopTerms()
        self.local_refusal: Refusal | None = None
        self.trial_refusal: Refusal | None = None
        self.reduction_refusal: Refusal | None = None
        self.loses_reductions = False
        """Whether the response to a stop order's reduction is lost."""
        self.record: list[str] = []
        """What the venue has done, such as `rest 100`, `cancel 100` and `sell 40`."""
        self.held = [100, 100, 0, 0, 0]
        self.cash_quanta = 0
        self.locked_by_owner = 0
        self.cancel_response: Answer | None = None
        """Replaces the response to each cancel."""
        self.ignores_cancels = False
        self.hidden_from: set[str] = set()
        """The requests that show no order: `query`, `list`, or both."""
        self.before_balances: list[Callable[[], object]] = []
        self.queries = 0
        self._resting: dict[str, OrderRequest] = {}

    def stop_terms(self, instrument: int, side: int) -> StopTerms | None:
        return self.terms

    def refusal(self, request: OrderRequest) -> Refusal | None:
        return self.local_refusal

    async def try_order(self, request: OrderRequest) -> Refusal | None:
        return self.trial_refusal

    async def reduce_stop(self, request: OrderRequest, lots: int) -> Refusal | None:
        await asyncio.sleep(ROUND_TRIP_S)
        if self.reduction_refusal is not None:
            self.record.append(f"refuse {lots}")
            return self.reduction_refusal
        self.record.append(f"reduce to {lots}")
        self._resting[request.client_order_id] = replace(request, quantity_lots=lots)
        if self.loses_reductions:
            raise ConnectorError("timed out")
        return None

    async def venue_time_ms(self) -> int:
        return time.time_ns() // 1_000_000

    async def connect(self, handler: LinkHandler) -> None:
        self.handler = handler

    def place(self, order: EncodedOrder, answered: Callable[[Answer], None]) -> None:
        request = order.request
        if (refusal := self.local_refusal) is not None:
            self._respond(answered, lambda: refusal)
        elif request.trigger_ticks:
            self._respond(answered, lambda: self.rest(request))
        else:
            self._respond(answered, lambda: self.trade(request, request.quantity_lots))

    def cancel(self, request: OrderRequest, answered: Callable[[Answer], None]) -> None:
        def handle() -> Answer:
            can_cancel = request.client_order_id in self._resting and not self.ignores_cancels
            response = self.remove(request) if can_cancel else Refusal(-2011, "Unknown order sent.")
            return self.cancel_response or response

        self.cancelled.append(request)
        self._respond(answered, handle)

    def _respond(self, answered: Callable[[Answer], None], handle: Callable[[], Answer]) -> None:
        def deliver() -> None:
            answered(handle())
            self.handler.drained()

        asyncio.get_running_loop().call_later(ROUND_TRIP_S, deliver)

    def stream(self, update: VenueUpdate) -> None:
        self.handler.updated(update)
        self.handler.drained()

    def rest(self, stop: OrderRequest) -> VenueUpdate:
        self.record.append(f"rest {stop.quantity_lots}")
        self._resting[stop.client_order_id] = stop
        return self._update(stop, OrderState.ACCEPTED)

    def remove(self, stop: OrderRequest) -> VenueUpdate:
        self.record.append(f"cancel {stop.quantity_lots}")
        del self._resting[stop.client_order_id]
        return self._update(stop, OrderState.CANCELLED)

    def trade(self, request: OrderRequest, lots: int) -> VenueUpdate:
        self.record.append(f"{'buy' if request.side > 0 else 'sell'} {lots}")
        self._resting.pop(request.client_order_id, None)
        self.held[request.instrument] += request.side * lots
        self.cash_quanta -= request.side * lots * 95
        return self._update(request, OrderState.FILLED if lots == request.quantity_lots else OrderState.EXPIRED, lots)

    def _update(self, request: OrderRequest, state: OrderState, lots: int = 0) -> VenueUpdate:
        name = request.client_order_id
        trades = (VenueTrade(len(self.record), lots, 95, 0, 1),) if lots else ()
        self.at_venue[name] = VenueUpdate(name, 1 + request.index, request.instrument, state, lots, trades, "", 1)
        return self.at_venue[name]

    async def query(self, request: OrderRequest) -> VenueUpdate | None:
        self.queries += 1
        return None if "query" in self.hidden_from else await super().query(request)

    async def open_orders(self) -> Sequence[VenueUpdate]:
        return [] if "list" in self.hidden_from else [self.at_venue[name] for name in self._resting]

    async def balances(self) -> Balances:
        if self.before_balances:
            self.before_balances.pop()()
        locked = self.locked_by_owner + sum(each.quantity_lots for each in self._resting.values())
        free = ((0, self.held[0] - locked),) if locked else ()
        return Balances(self.cash_quanta, tuple(self.held), free_lots=free)


class StopDesk(Desk):
    def __init__(self, directory: Path) -> None:
        self.venue = StopVenue()
        super().__init__(directory, connector=self.venue)
        for instrument in (0, 1):
            self.guard.portfolio.transfer(instrument, 100, 0, 100)
        self.venue.cash_quanta = self.guard.portfolio.cash
        self._index = 0

    def offer(self, lots: int = 100, instrument: int = 0, side: Side = Side.SELL) -> bytes:
        """Return a stop order that the gateway has signed."""
        rows = proposals(0, (instrument, side, lots, 95))
        stops = GatewayBatch(0, LEADER, rows, (), judged_index=self._index, signature=bytes(64), are_stops=True)
        payload = encode_exits(replace(stops, generation=1, deadline_ms=self.gateway.settings.now_ms() + LIFETIME_MS))
        self.guard.stop_offers.add(LEADER, payload)
        return payload

    def decision(
        self,
        side: Side,
        lots: int,
        instrument: int = 0,
        *,
        lifetime_ms: int = LIFETIME_MS,
        target_lots: int = 0,
        reason: Reason = Reason.NONE,
        own_limits: tuple[int, ...] | None = None,
    ) -> bytes:
        """Return a step's order whose plan knew every report so far."""
        rows = proposals(self._index, (instrument, side, lots, 100))
        rows["target"] = target_lots
        rows["reason"] = reason
        decided = replace(
            batch(rows),
            judged_index=self._index,
            planned_index=self._index,
            generation=1,
            deadline_ms=self.gateway.settings.now_ms() + lifetime_ms,
            last_report=len(self.gateway.reports_since(0)),
            own_limits=own_limits,
        )
        return encode_decisions(decided, Serialization.CAPNP)

    def execute(self, payload: bytes) -> OrderRequest:
        self._index += 1
        committed = byzantine(payload, index=self._index)
        self.desk.execute(LEADER, self.message(committed), 0)
        assert not self.feed.errors()
        return self.guard.requests_at(committed, [0])[0]

    async def protect(self, lots: int = 100, instrument: int = 0) -> OrderRequest:
        stop = self.execute(self.offer(lots, instrument))
        await asyncio.sleep(1)
        return stop

    def order(self, request: OrderRequest) -> Order:
        order = self.gateway.order(request.client_order_id)
        assert order is not None
        return order


def run(directory: Path, work: Callable[[StopDesk], Awaitable[None]], *, start: bool = True) -> None:
    run_gateway(lambda: StopDesk(directory), work, start=start, timeout_s=120)
