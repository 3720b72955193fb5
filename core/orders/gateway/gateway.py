"""Sends orders: journals each one first, sends it once, and tracks its outcome.

`OrderDesk` checks a leader's request, and then makes one of two calls:

- `prepare` signs and encodes orders in memory while their decision is still being committed. It only saves time.
- `send` checks the leader's certificate, journals the orders as SUBMITTED in one transaction, and only then queues them
  for the venue. It does not wait: each outcome arrives at the listener as a numbered execution report.

What stops an order from being sent twice:

1. Its client order id follows from its decision's position in the log, so every leader requests the same id.
2. `send` skips each id that the journal has. The journal is written before the order leaves, so this survives a crash
   of the process.
3. An order that gets no response is looked up at the venue, and never sent again (`core.orders.gateway.placement`).
4. A new gateway may lack that journal. It therefore refuses the decisions of earlier generations
   (`core.orders.gateway.permit`), and only looks up the orders that they left open (`inherit`).

Every start of a gateway is a new generation, so point 4 also covers a power cut that loses the journal's last rows.
Most orders therefore leave before their rows are synced (`OrderGateway._may_defer_sync`). The write that records the
venue's response, or its absence, syncs them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, Generic

from core.exchanges.connectors.connector import Connector, EncodedOrder
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import InvalidOrder, Order, OrderRequest, initialise, is_client_order_id, move
from core.model.orders.reports import ExecutionReport, Touch
from core.model.records import OrderState, VenueState
from core.orders.gateway.doubts import may_precede_sync
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.link import VenueLink
from core.orders.gateway.listener import GatewayListener
from core.orders.gateway.placement import Account
from core.orders.gateway.release import (
    Authority,
    CertificateT,
    FencedError,
    GatewayFull,
    GatewayStopping,
    OtherTerms,
    TradingHalted,
    VenueUnavailable,
)
from core.orders.gateway.sending.cancel_first import Objection, SaleOutlook
from core.session.process.process_care import essential
from net.tasks import cancel_all

REPORTS_PAGE: Final = 1_000

IN_FLIGHT_ASKED_MAX: Final = 1_000
"""Largest `in_flight` that a request may give: the number of orders that may await a response at once."""


class OrderGateway(Generic[CertificateT]):
    """Sends and tracks the orders of one venue account. All calls must come from one event loop."""

    def __init__(
        self,
        settings: GatewaySettings,
        connector: Connector,
        listener: GatewayListener,
        *,
        ledger: OrderLedger,
        account: Account,
        verify: Callable[[CertificateT, bytes], None],
    ) -> None:
        """`verify(certificate, payload)` raises for an invalid certificate; the error reaches the caller of `send`."""
        self.settings = settings
        self.ledger = ledger
        self.rules = account.rules
        self.grids = account.funds.grids
        self._scale = account.books.scale
        self._connector = connector
        self._verify = verify
        self._journal = ledger.journal
        self.fence = ledger.journal.fence()
        """The fencing token: the highest (epoch, Raft term) proved by a certificate. Older leaders are refused."""
        self._latest_asked = self.fence
        self._reading_rules: asyncio.Task[None] | None = None
        self._link = VenueLink(settings, connector, listener, ledger=ledger, account=account)
        self._placement = self._link.placement
        self.reconciler = self._placement.reconciler
        self.doubts = self._placement.doubts
        self.doubt_gate = self._placement.doubt_gate
        self._halted = ""
        self._is_stopping = False
        self._preparations = Preparations(settings.prepared_max)

    # Life cycle

    async def start(self, wait: bool = True) -> None:
        """Connect, reconcile and stay connected. If `wait` is False, return without waiting for the connection."""
        self._link.start()
        if self.rules is not None:
            self._reading_rules = essential(self.rules.run(lambda: self._link.is_connected))
        if wait:
            await self.connected()

    async def connected(self) -> None:
        """Wait until the venue is connected and reconciled. Raises any error that ends the link permanently."""
        await self._link.connected()

    def reconnect_soon(self, reason: str) -> None:
        """Connect to the venue again, which repeats the checks of a new connection."""
        self._link.reconnect_soon(reason)

    async def drain(self, timeout_s: float) -> list[Order]:
        """Stop sending, wait for the orders in flight, and return those whose outcome is still unknown.

        Call this before `stop`. Orders that rest at the venue stay there. Queued orders expire, except for a missing
        stop, and an order for which a stop is already being cancelled.
        """
        self._is_stopping = True
        reason = "the gateway stops"
        if timeout_s and self.ledger.stops:
            self._placement.withdraw(lambda request: not self._placement.cancel_first.closes_gap(request), reason)
        else:
            self._placement.expire_queued(reason)
        self._placement.commit()
        self.doubts.hurry()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._placement.settled()
        self._placement.expire_queued(reason)
        return self._placement.in_doubt()

    async def stop(self) -> None:
        """Close the connection and the journal. Orders in flight are looked up at the next start."""
        await cancel_all(self._reading_rules)
        await self._placement.stop()
        await self._link.stop()
        self._placement.commit()
        self._journal.close()

    @property
    def state(self) -> VenueState:
        return self._link.state

    @property
    def state_reason(self) -> str:
        return self._link.reason

    @property
    def orders_sent(self) -> int:
        """Number of orders sent since this process started."""
        return self._placement.orders_sent

    @property
    def cancels_sent(self) -> int:
        return self._placement.cancels_sent

    # Requests from a leader

    def prepare(self, requests: Sequence[OrderRequest], sender: int = 0) -> None:
        """Validate, sign and encode orders, so that `send` can send them quickly. Nothing is journalled or sent.

        Each `sender` may hold `settings.prepared_max` orders; a new order evicts that sender's oldest. Raises
        InvalidOrder for a bad field, OtherTerms for a known id with different terms, GatewayFull or VenueUnavailable;
        nothing is then prepared.
        """
        self._refuse_unavailable()
        if len(requests) > self.settings.prepared_max:
            raise GatewayFull(
                f"the gateway was given {len(requests)} orders to prepare at once; the limit is "
                f"{self.settings.prepared_max}"
            )
        fresh = [order.request for order in self._orders(requests) if order.state is OrderState.INITIALISED]
        # Keep a copy for each sender, because another sender's copy may be evicted.
        encoded = [self._preparations.encoded(request) or self._connector.encode(request) for request in fresh]
        self._preparations.keep(sender, encoded)

    def send(
        self,
        requests: Sequence[OrderRequest],
        authority: Authority[CertificateT],
        in_flight: int,
        journalled: Callable[[], object],
        *,
        objection: Objection | None,
        outlook: SaleOutlook | None = None,
        slices: Mapping[str, int] | None = None,
    ) -> Collection[str]:
        """Journal and send the orders that are new, and return their ids. They need not have been prepared.

        When this returns, every order is in the journal and the first ones have been sent. They go out in the given
        order, with at most `in_flight` (and `settings.in_flight_max`) awaiting a response, and at most one per
        instrument. `journalled` is called between the journal write and the first send; it must not raise.
        `objection` is called when an order's turn comes. If it returns a reason, the order expires. `outlook`
        decides at that moment what becomes of a stop order that is in a sale's way. `slices` has, by client order id,
        the lots of each reduction of which only a part is to be sent.

        Nothing is journalled or sent if this raises: an error of `verify`, a GatewayError, InvalidOrder (a bad field),
        ValueError (bad `in_flight`) or sqlite3.Error (the journal cannot be written).
        """
        self._refuse_unavailable(are_stops=all(each.trigger_ticks for each in requests))
        self.refuse_in_flight(in_flight)
        self._check_authority(authority)
        orders = self._orders(requests)
        fresh = {order.request.client_order_id: order for order in orders if order.state is OrderState.INITIALISED}
        if len(fresh) > self._placement.outbox.room():
            raise GatewayFull(
                f"the gateway's queue is full: {self.settings.queued_max} orders wait for the venue; slow down trading"
            )
        requests = [order.request for order in fresh.values()]
        encoded = [self._preparations.encoded(request) or self._connector.encode(request) for request in requests]
        last_report = self._journal.last_sequence()  # The caller has not seen the reports that are still staged.
        reports = self._journal_submitted(list(fresh.values()), authority)
        self._placement.cancel_first.add(requests, last_report, objection, outlook=outlook)
        if slices:
            self._placement.slices.update((name, lots) for name, lots in slices.items() if name in fresh)
        self._raise_fence(authority)
        self._preparations.drop(*fresh)
        self._placement.await_answer(fresh)
        journalled()
        self._placement.outbox.put(encoded, min(in_flight, self.settings.in_flight_max))
        self._placement.tell(reports)
        return fresh

    def expedite(self, exits: Collection[str]) -> None:
        """Send these queued orders, which reduce positions, before the queued entries of other instruments."""
        self._placement.outbox.expedite(exits)

    def withdraw(self, is_unwanted: Callable[[OrderRequest], bool], reason: str) -> None:
        """Let the unwanted orders in the queue expire. Raises sqlite3.Error."""
        if self._placement.outbox.has_queued:
            self._placement.withdraw(is_unwanted, reason)
            self._placement.commit()

    def widen(self, round_trip_ms: float) -> int | None:
        """Allow up to `settings.in_flight_max` orders in flight if queued orders would otherwise expire.

        Return the new limit, or None if it is unchanged. It applies only to the orders that are queued now.
        """
        return self._placement.widen(round_trip_ms, self.settings.in_flight_max)

    @staticmethod
    def refuse_in_flight(in_flight: int) -> None:
        """Raise ValueError if `in_flight` is out of range. Below 1, no order would ever be sent."""
        if not 1 <= in_flight <= IN_FLIGHT_ASKED_MAX:
            raise ValueError(
                f"in_flight = {in_flight}; must be 1 to {IN_FLIGHT_ASKED_MAX} orders awaiting the venue's response"
            )

    def inherit(self, orders: Sequence[Order]) -> None:
        """Adopt orders that an earlier gateway may have sent (`Placement.inherit`). Call this before `start`."""
        self._placement.inherit(orders)

    def stage_denial(self, requests: Sequence[OrderRequest], reason: str) -> None:
        """Mark new orders as DENIED. The next `send` or `commit` journals and reports them.

        Orders already past INITIALISED are unchanged. Raises InvalidOrder or OtherTerms; nothing is then staged.
        """
        for order in self._orders(requests):
            if order.state is OrderState.INITIALISED:
                self._preparations.drop(order.request.client_order_id)
                self.ledger.mark(order, OrderState.DENIED, reason)

    def commit(self) -> None:
        """Journal and report the staged changes, if there are any. Raises sqlite3.Error; they then stay staged."""
        self._placement.commit()

    def cancel_stops(self, client_order_ids: Collection[str], reason: str) -> None:
        """Withdraw stop orders: cancel each as soon as it is known to rest, and again until it has ended.

        Safe to repeat, and while disconnected. Raises sqlite3.Error; the orders are then withdrawn all the same.
        """
        self._placement.withdraw_stops(client_order_ids, reason)
        self._placement.cancel_withdrawn_stops()
        self._placement.commit()

    def blocks_rebalancing(self, instrument: int, price_ticks: int, left_lots: int) -> bool:
        return self._placement.cancel_first.blocks_rebalancing(instrument, price_ticks, left_lots)

    def report_touch(self, instrument: int, level_ticks: int, *, is_target: bool = False) -> None:
        """Journal and report that the price has reached a watched level. On sqlite3.Error, it stays staged."""
        self.ledger.stage_event(Touch(instrument, level_ticks, is_target))
        self._placement.commit()

    def halt(self, reason: str, *, cancels_stops: bool = False) -> None:
        """Apply the kill switch: when this returns, no further order is sent, and cancels of open orders are requested.

        Queued orders expire, and an order in flight is cancelled as soon as the venue acknowledges it. Prepared orders
        are kept but cannot be sent. A halt needs no certificate, and lasts until `resume`, also across reconnects.

        Unless `cancels_stops` is set, stop orders stay at the venue, and a stop is still sent if its position would
        otherwise have none (`core.orders.gateway.sending.stop_gaps`).
        """
        self._halted = self._placement.cancels_all_for = reason
        self._placement.cancels_stops_for = reason if cancels_stops else ""
        if self.ledger.stops and not cancels_stops:
            closes_gap = self._placement.cancel_first.closes_gap
            self._placement.withdraw(lambda request: not (request.trigger_ticks and closes_gap(request)), reason)
        else:
            self._placement.expire_queued(reason)
        self._connector.recall_unsent(reason)
        self._placement.cancel_withdrawn_stops()
        if self._link.is_connected:
            self._placement.cancel_open(reason)
        self._placement.commit()

    def resume(self) -> None:
        self._halted = self._placement.cancels_all_for = ""
        self._placement.cancels_stops_for = ""

    def advance(self, step: int) -> asyncio.Future[int]:
        """Move a replaying venue to a market step, after all orders queued so far and before any later ones.

        The future need not be awaited. It fails with ConnectorError if the venue refuses or disconnects. Raises
        VenueUnavailable.
        """
        self._refuse_unconnected()
        return self._placement.advance(step)

    def order(self, client_order_id: str) -> Order | None:
        return self.ledger.get(client_order_id)

    def orders(self, client_order_ids: Sequence[str]) -> list[Order | None]:
        """Return each order's current state, or None for an unknown id. Searches the journal at most once."""
        return self.ledger.get_all(client_order_ids)

    def open_orders(self) -> list[Order]:
        """Return every order that is not final, oldest first."""
        return self.ledger.unfinished()

    def stop_orders(self) -> list[Order]:
        """Return the stop orders among `open_orders`. Those in the state ACCEPTED rest at the venue."""
        return self.ledger.stops.orders()

    def reports_since(self, sequence: int, limit: int = REPORTS_PAGE) -> list[ExecutionReport]:
        """Return up to `limit` reports numbered above `sequence`, in order, such as those that a new leader missed."""
        return self.ledger.reports_since(sequence, limit)

    # Internals

    def _refuse_unavailable(self, *, are_stops: bool = False) -> None:
        if self._is_stopping:
            raise GatewayStopping
        if self._halted and (self._placement.cancels_stops_for or not are_stops):
            raise TradingHalted(self._halted)
        self._refuse_unconnected()

    def _refuse_unconnected(self) -> None:
        if not self._link.is_connected:
            raise VenueUnavailable(self.state, self.state_reason)

    def _check_authority(self, authority: Authority[CertificateT]) -> None:
        asked = (authority.epoch, authority.term)
        if asked < self.fence:
            raise FencedError(asked, self.fence)
        self._verify(authority.certificate, authority.payload)

    def _raised_fence(self, authority: Authority[CertificateT]) -> tuple[int, int] | None:
        """Return the certificate's (epoch, term) if it is above the fencing token, otherwise None.

        The term that a sender merely claims is not used, because a false claim could lock out honest leaders.
        """
        return authority.proven if authority.proven > self.fence else None

    def _raise_fence(self, authority: Authority[CertificateT]) -> None:
        """Advance the fencing token to the certificate's term, and reconcile if the leader may have changed."""
        self.fence = self._raised_fence(authority) or self.fence
        asked = max((authority.epoch, authority.term), self.fence)
        if asked > self._latest_asked:
            self._latest_asked = asked
            self._link.reconcile_soon()

    def _orders(self, requests: Sequence[OrderRequest]) -> list[Order]:
        """Return the stored order for each request, or a new order if there is none. The ledger is not changed.

        Raises InvalidOrder or OtherTerms.
        """
        found: dict[str, Order] = {}
        names = [request.client_order_id for request in requests]
        for name, request, stored in zip(names, requests, self.ledger.get_all(names), strict=True):
            known = found.get(name) or stored
            if known is None:
                self._refuse_bad(request)
            elif known.request != request:
                raise OtherTerms(f"order {name} already exists with different terms: {known.request}")
            found[name] = known or initialise(request)
        return [found[name] for name in names]

    def _journal_submitted(self, fresh: Sequence[Order], authority: Authority[CertificateT]) -> list[ExecutionReport]:
        """Journal the orders as SUBMITTED. If that raises, unstage them, so that no later commit writes them."""
        fence = self._raised_fence(authority)
        defers_sync = fence is None and self._may_defer_sync(fresh)
        for order in fresh:
            self.ledger.stage(move(order, OrderState.SUBMITTED))
        try:
            return self.ledger.commit(fence, defers_sync=defers_sync)
        except BaseException:
            for order in fresh:
                self.ledger.unstage(order.request.client_order_id)
            raise

    def _may_defer_sync(self, fresh: Sequence[Order]) -> bool:
        """Return whether the next commit would write only orders that the replicated log can replace."""
        if self.ledger.has_staged:  # A report's number must never be reused.
            return False
        enforces_deadlines = self.doubts.venue_enforces_deadlines
        return all(may_precede_sync(order.request, venue_enforces_deadlines=enforces_deadlines) for order in fresh)

    def _refuse_bad(self, request: OrderRequest) -> None:
        if not is_client_order_id(request.client_order_id):
            raise InvalidOrder(f"client order id {request.client_order_id!r} has characters that venues do not accept")
        if not 0 <= request.instrument < len(self._scale.instruments):
            raise InvalidOrder(
                f"order {request.client_order_id}: instrument {request.instrument} is out of range; the session "
                f"has {len(self._scale.instruments)} instruments"
            )


class Preparations:
    """Orders that are built, signed and encoded before their decision is committed. They exist only in memory.

    A node needs no certificate to prepare orders, so it must not be able to evict another node's. Each sender therefore
    has its own quota, and a new order evicts only that sender's oldest.
    """

    def __init__(self, each_max: int) -> None:
        self._each_max = each_max
        self._of: dict[int, OrderedDict[str, EncodedOrder]] = {}

    def keep(self, sender: int, orders: list[EncodedOrder]) -> None:
        mine = self._of.setdefault(sender, OrderedDict())
        for order in orders:
            mine[order.request.client_order_id] = order
            mine.move_to_end(order.request.client_order_id)
        while len(mine) > self._each_max:
            mine.popitem(last=False)

    def encoded(self, request: OrderRequest) -> EncodedOrder | None:
        """Return a prepared order with exactly these terms, or None."""
        for mine in self._of.values():
            order = mine.get(request.client_order_id)
            if order is not None and (order.request is request or order.request == request):
                return order
        return None

    def drop(self, *names: str) -> None:
        for mine in self._of.values():
            for name in names:
                mine.pop(name, None)
