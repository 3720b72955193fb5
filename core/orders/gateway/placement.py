"""Sends journalled orders, and records every response, event and timeout of the venue in the ledger.

If a request gets no response, the order's state is unknown: it is looked up at the venue, and never sent again.
"""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from core.exchanges.connectors.connector import (
    CANNOT_REST,
    DEADLINE_PASSED,
    TOO_LATE,
    Answer,
    Connector,
    ConnectorError,
    EncodedOrder,
    KeepsStops,
    NoAnswer,
    PlacesStops,
    Refusal,
    StopTerms,
    VenueUpdate,
    fail,
    stop_terms_at,
)
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import FINAL, PREFIX, STOP_PREFIX, Order, OrderRequest, RefusedTransition, move
from core.model.orders.ends import (
    CANCELLED_BY_GATEWAY,
    LACKS_CASH,
    NEVER_REACHED,
    NOT_JOURNALLED,
    RESTED_BEFORE,
    SLICED,
    may_follow_rule_change,
    may_refuse_successor,
    refuses_every_reduction,
)
from core.model.orders.reports import ExecutionReport, OrderUpdate
from core.model.records import OrderState
from core.orders.gateway.books import SwarmBooks
from core.orders.gateway.doubts import FIRST_PAUSE_S, DoubtWatch, Link
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.listener import Difference, GatewayListener
from core.orders.gateway.reconciliation.reconciler import Reconciler
from core.orders.gateway.reconciliation.trades_by_hand import LiveAccount
from core.orders.gateway.release import UnknownOrder
from core.orders.gateway.rules.watch import RulesWatch
from core.orders.gateway.sending.cancel_first import CancelFirst
from core.orders.gateway.sending.doubt_gate import DoubtGate
from core.orders.gateway.sending.funds import Funds
from core.orders.gateway.sending.kept_first import KeptFirst
from core.orders.gateway.sending.outbox import Outbox
from net.tasks import cancel_all

BEING_ANSWERED: Final = frozenset({OrderState.SUBMITTED, OrderState.UNKNOWN})

IN_DOUBT: Final = BEING_ANSWERED | {OrderState.PENDING_CANCEL}
"""States in which the gateway awaits the venue's response to an order or its cancel."""

_CANCELLABLE: Final = frozenset({OrderState.ACCEPTED, OrderState.PARTIALLY_FILLED})
CANCEL_PAUSE_S_MAX: Final = 4.0
"""Maximum pause between repeated cancels of an order that the venue refuses to cancel but still shows as open."""
TRIAL_TIMEOUT_S: Final = 1.0
"""The longest time for which a sale waits for its test order."""
BY_HAND_QUIET_S: Final = 7.0
"""A series of trades by hand, which uses up the early reconciliations, is reconciled this long after its last fill."""


@dataclass(frozen=True, slots=True)
class Account:
    """What the gateway knows of the venue's account, beyond its own orders."""

    books: SwarmBooks
    funds: Funds
    rules: RulesWatch | None
    """None if the venue's order rules cannot change."""
    live: LiveAccount | None
    """None on a recording."""


class Placement:
    """Sends the gateway's journalled orders, and updates the ledger with the venue's responses."""

    def __init__(
        self,
        settings: GatewaySettings,
        connector: Connector,
        listener: GatewayListener,
        *,
        ledger: OrderLedger,
        account: Account,
        link: Link,
    ) -> None:
        self._settings = settings
        self._connector = connector
        self._listener = listener
        self._ledger = ledger
        self._link = link
        self._funds = account.funds
        self._rules = account.rules
        self._kept = kept = account.books.kept_coins(ledger, None if account.live is None else account.live.prices)
        """Keeps sales from offering the owner's coins; None if the owner keeps none."""
        self.doubts = DoubtWatch(connector, ledger, listener, sender=self, link=link)
        self.doubt_gate = DoubtGate(connector, ledger, account.books, kept)
        self.reconciler = Reconciler(
            settings,
            connector,
            listener,
            ledger=ledger,
            sender=self,
            doubts=self.doubts,
            books=account.books,
            live_account=account.live,
            kept=kept,
        )
        self.orders_sent = 0
        self.cancels_sent = 0
        self.cancels_all_for = ""
        """The reason for the current halt, or empty. A halt cancels every resting order other than stops."""
        self.cancels_stops_for = ""
        """The reason for cancelling every stop order too (`kill --cancel-stops`), or empty."""
        self._withdrawn_stops: dict[str, str] = {}
        """By client order id, the reason for each stop order that is cancelled as soon as it is known to rest."""
        self.slices: dict[str, int] = {}
        """By client order id, the lots with which a queued reduction is sent, if not all of them."""
        self.cancel_first = CancelFirst(ledger.stops, self, settings)
        self._kept_first = None if kept is None else KeptFirst(kept, connector, queue=self, link=link)
        self.outbox = Outbox(
            self._send, settings.queued_max, stops=self.cancel_first, cash=self, sales=self._kept_first
        )
        self._cancelling: set[str] = set()
        self._keeps_stops = connector if isinstance(connector, KeepsStops) and not connector.replays else None
        self._preparing: set[str] = set()
        """The sales that are being tried, and the stop orders that are being reduced."""
        self._cancel_pauses_s: dict[str, float] = {}
        """For each open order with a failed cancel, the pause after the next failure."""
        self._awaited: dict[str, None] = {}
        """The queued or sent orders whose response is not journalled yet, oldest first."""
        self._settled: list[str] = []
        self._had_queued = False
        """Whether, since the last `commit`, one of several parallel orders got its response while more were queued."""
        self._committed = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._queue_timer: asyncio.TimerHandle | None = None
        """Checks the queue again while an order waits for cash, the balances, or a stop to be cancelled."""
        self._queue_due_s = 0.0
        self._by_hand_timer: asyncio.TimerHandle | None = None

    def inherit(self, orders: Sequence[Order]) -> None:
        """Adopt orders that an earlier gateway may have sent. They are looked up at the venue, and never sent.

        An order that is already in the journal keeps its state and fills, and takes its deadline from `orders`. Pass a
        stop order that has rested as ACCEPTED. Raises sqlite3.Error.
        """
        is_original = self._ledger.journal.is_original()
        for order in orders:
            known = self._ledger.get(order.request.client_order_id)
            if known is None:
                sent = replace(order, state=OrderState.SUBMITTED)
                reason = "an earlier gateway may have sent it"
                if order.state is OrderState.ACCEPTED:
                    reason = RESTED_BEFORE
                elif is_original and order.request.trigger_ticks:
                    reason = NOT_JOURNALLED  # Its position must not stay without a stop until the deadline has passed.
                self._ledger.mark(sent, OrderState.UNKNOWN, reason)
            elif known.state not in FINAL:
                self._ledger.stage(replace(known, request=order.request))
            if known is None or known.state not in FINAL:
                self._funds.sent(order.request)
        self.commit()
        self._ledger.journal.mark_original()  # Only now does it have every order that may have been sent.

    # `outbox.CashGate`

    def needs_cash(self, request: OrderRequest) -> bool:
        return self._funds.needs_cash(request)

    def holds_back(self, purchase: OrderRequest) -> bool:
        # Only the ledger has the committed deadlines.
        sales = (self.known(name).request for name in self.outbox.queued_sales(besides=purchase.instrument))
        wait_ms = self._funds.wait_ms(self.known(purchase.client_order_id).request, sales)
        if wait_ms:
            self.check_queue_after(wait_ms / 1e3)
        return wait_ms > 0

    # `cancel_first.Canceller`

    def obstacle(self, request: OrderRequest) -> str:
        if not self._link.is_connected:
            return "the venue is not connected"
        if reason := self.cancels_all_for or self._reason_to_withhold(request):
            return reason
        refusal = self._connector.refusal(request) if isinstance(self._connector, PlacesStops) else None
        return "" if refusal is None else refusal.message

    def guarded_sales(self, instrument: int) -> list[OrderRequest]:
        return self.doubt_gate.guarded_sales(instrument)

    def is_under_way(self, name: str) -> bool:
        return name in self._cancelling or name in self._preparing

    def try_sale(self, sale: OrderRequest) -> None:
        if self._keeps_stops is not None:
            self._prepare(sale, partial(self._try_sale, self._keeps_stops, sale))

    async def _try_sale(self, venue: KeepsStops, sale: OrderRequest) -> None:
        async with asyncio.timeout(TRIAL_TIMEOUT_S):
            refusal = await venue.try_order(sale)
        # Only a broken order rule counts, because a needless refusal would block an exit.
        if refusal is None or not (may_follow_rule_change(refusal.message) and may_refuse_successor(refusal.message)):
            return
        name = sale.client_order_id
        if self.outbox.withdraw(lambda request: request.client_order_id == name):
            self._dequeue(name)
            self._ledger.mark(self.known(name), OrderState.REJECTED, refusal.reason)
            self._settled.append(name)
            self._withheld(name)

    def reducible_terms(self, stop: OrderRequest) -> StopTerms | None:
        return stop_terms_at(self._keeps_stops, stop.instrument, stop.side)

    def reduce_stop(self, stop: OrderRequest, lots: int) -> None:
        assert self._keeps_stops is not None
        self._prepare(stop, partial(self._reduce_stop, self._keeps_stops, stop, lots))

    async def _reduce_stop(self, venue: KeepsStops, stop: OrderRequest, lots: int) -> None:
        refusal = await venue.reduce_stop(stop, lots)
        if refusal is None:
            self._ledger.stops.reduced(stop, lots)
        elif refuses_every_reduction(refusal.message):
            self._ledger.stops.mark_irreducible(stop)

    def _prepare(self, order: OrderRequest, request: Callable[[], Awaitable[None]]) -> None:
        """Make a request about `order` that may spare a stop, and check the queue again with or without a response."""

        async def run() -> None:
            try:
                with contextlib.suppress(ConnectorError, TimeoutError):
                    await request()
            finally:
                self._preparing.discard(order.client_order_id)
            self.check_queue_after(0.0)

        self._preparing.add(order.client_order_id)
        self._run_in_background(run())

    def cancel_stop(self, stop: Order, reason: str) -> None:
        name = stop.request.client_order_id
        if stop.state not in _CANCELLABLE or name in self._cancelling:
            return
        self._ledger.stage(move(stop, OrderState.PENDING_CANCEL, f"{CANCELLED_BY_GATEWAY}: {reason}"))
        self.cancel([stop])
        # Deferred, because the outbox may be the caller and must not be re-entered.
        self._run_in_background(self._journal_cancel(name))

    async def _journal_cancel(self, name: str) -> None:
        self.commit_or_report(f"the request to cancel stop order {name}")

    def check_queue_after(self, delay_s: float) -> None:
        """Check the orders that are held back again, after `delay_s` at the latest."""
        loop = asyncio.get_running_loop()
        due_s = loop.time() + delay_s
        if self._queue_timer is not None:
            if self._queue_due_s <= due_s:
                return
            self._queue_timer.cancel()
        self._queue_due_s = due_s
        self._queue_timer = loop.call_later(delay_s, self._check_queue)

    def _check_queue(self) -> None:
        self._queue_timer = None
        self.outbox.pump()
        if overdue := self.outbox.withdraw(self._is_overdue):
            self._expire(overdue, DEADLINE_PASSED)
            with contextlib.suppress(sqlite3.Error):  # The changes stay staged for the next commit.
                self.commit()

    def _is_overdue(self, request: OrderRequest) -> bool:
        return self._time_left_ms(request) <= 0

    # `kept_first.SaleQueue`

    def check_queue_at_deadline(self, request: OrderRequest) -> None:
        self.check_queue_after(max(self._time_left_ms(request), 0) / 1e3)

    async def unlisted_sales(self, instrument: int) -> int:
        return await self.reconciler.by_hand.unlisted_sales(instrument)

    # `doubts.Sender`

    def awaits_response(self, name: str) -> bool:
        return name in self._awaited

    async def look_up(self, order: Order) -> bool:
        return await self.reconciler.orders.look_up(order)

    def expire(self, order: Order) -> None:
        self.reconciler.orders.expire(order)

    # Outgoing orders

    @property
    def awaits_last_queued(self) -> bool:
        """Whether the staged responses to parallel orders made room for queued orders, and some are still in flight."""
        return self._had_queued and self.outbox.in_flight > 0

    def widen(self, round_trip_ms: float, limit_max: int) -> int | None:
        return self.outbox.widen(self._time_left_ms, round_trip_ms, limit_max)

    def _time_left_ms(self, request: OrderRequest) -> int:
        """Return the time until an order's committed deadline, which may differ from the one it was prepared with."""
        return self.known(request.client_order_id).request.deadline_ms - self._settings.now_ms()

    def advance(self, step: int) -> asyncio.Future[int]:
        """Move a venue that replays a recording to market step `step`.

        The orders already queued are sent first, so that they trade at the prices of their own step.
        """
        moved: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self.outbox.then(partial(self._advance, step, moved), moved.cancel)
        return moved

    def _advance(self, step: int, moved: asyncio.Future[int]) -> None:
        try:
            self._connector.advance(step).add_done_callback(partial(_pass_on, moved))
        except ConnectorError as error:
            fail(moved, error)

    def await_answer(self, names: Iterable[str]) -> None:
        """Mark these orders as awaiting the venue's response."""
        self._awaited.update(dict.fromkeys(names))

    def cancel(self, orders: list[Order]) -> None:
        """Send cancel requests for orders that are already marked as PENDING_CANCEL."""
        for order in orders:
            self.cancels_sent += 1
            self._cancelling.add(order.request.client_order_id)
            self._connector.cancel(order.request, partial(self._cancel_answered, order.request))

    def cancel_open(self, reason: str) -> None:
        """Request the cancellation of every order that is known to rest at the venue, other than stops."""
        orders = self._cancellable()
        for order in orders:
            self._ledger.stage(move(order, OrderState.PENDING_CANCEL, reason))
        try:
            self.commit()
        finally:
            # Cancel even if the journal cannot be written; after a restart the venue's state is adopted.
            self.cancel(orders)

    def withdraw_stops(self, names: Collection[str], reason: str) -> None:
        """Let these stop orders expire if they are queued. Each `commit` cancels those that are known to rest."""
        for stop in self._ledger.stops.orders():
            if stop.request.client_order_id in names:
                self._withdrawn_stops[stop.request.client_order_id] = reason
        self.withdraw(lambda request: request.client_order_id in self._withdrawn_stops, reason)

    def cancel_withdrawn_stops(self) -> None:
        if not (self.cancels_stops_for or self._withdrawn_stops) or not self._link.is_connected:
            return
        for stop in self._ledger.stops.orders():
            if reason := self._withdrawn_stops.get(stop.request.client_order_id, self.cancels_stops_for):
                self.cancel_stop(stop, reason)

    def expire_queued(self, reason: str) -> None:
        self._expire(self.outbox.drop_queued(), reason)

    def withdraw(self, is_unwanted: Callable[[OrderRequest], bool], reason: str) -> None:
        self._expire(self.outbox.withdraw(is_unwanted), reason)

    def under_way(self) -> frozenset[str]:
        """Return the ids of orders that are queued, or await the response to the order or its cancel."""
        return frozenset(self.outbox.names() | self._cancelling)

    def in_doubt(self) -> list[Order]:
        """Return the orders whose placement or cancel the venue has not confirmed."""
        return [order for order in self._ledger.unfinished() if order.state in IN_DOUBT]

    async def settled(self) -> None:
        """Wait until the venue has confirmed every order and cancel request."""
        while self.in_doubt():
            self._committed.clear()
            await self._committed.wait()

    async def stop(self) -> None:
        """Cancel all background lookups, and the wait of any order that is held back."""
        self.cancels_stops_for = ""
        self._withdrawn_stops.clear()
        if self._queue_timer is not None:
            self._queue_timer.cancel()
            self._queue_timer = None
        await self.doubts.stop()
        await self.doubt_gate.stop()
        if self._kept_first is not None:
            await self._kept_first.stop()
        await cancel_all(*self._tasks)

    def known(self, client_order_id: str) -> Order:
        order = self._ledger.get(client_order_id)
        if order is None:
            raise UnknownOrder(f"cannot send the order: order {client_order_id} was never prepared; prepare it first")
        return order

    def _send(self, order: EncodedOrder) -> None:
        request = self.known(order.request.client_order_id).request
        reason = self.cancel_first.reason_to_withhold(request) or self._reason_to_withhold(request)
        sliced_lots = self.slices.get(request.client_order_id)
        self._dequeue(request.client_order_id)
        if reason:
            self._withhold(order, reason)
            return
        lots = sliced_lots or self._funds.grant(request)
        if not lots:
            self._withhold(order, LACKS_CASH)
            return
        if lots < request.quantity_lots:
            try:
                self._ledger.write_cut(request.client_order_id, lots, SLICED if sliced_lots else LACKS_CASH)
            except sqlite3.Error as error:
                self._withhold(order, f"its smaller quantity could not be journalled: {error}")
                return
            # The journal keeps the decided terms, so a purchase that lacks cash will end as partly filled.
            request = replace(request, quantity_lots=lots)
            order = self._connector.encode(request)
        self._funds.sent(request)
        if order.request.deadline_ms != request.deadline_ms:
            # The order was prepared before its commit, and only the committed deadline counts.
            order = self._connector.encode(request)
        self.orders_sent += 1
        self._connector.place(order, partial(self._place_answered, order.request, time.perf_counter_ns()))

    def _dequeue(self, name: str) -> None:
        self.cancel_first.remove(name)
        self.slices.pop(name, None)

    def _reason_to_withhold(self, request: OrderRequest) -> str:
        if self._settings.now_ms() >= request.deadline_ms:
            return DEADLINE_PASSED
        if request.trigger_ticks and stop_terms_at(self._connector, request.instrument, request.side) is None:
            return CANNOT_REST.message  # A connector that ignores the trigger would sell at once.
        return self.doubt_gate.objection(request)

    def _withhold(self, order: EncodedOrder, reason: str) -> None:
        self._expire([order], reason)
        # Deferred, because the outbox is calling `_send` and must not be re-entered.
        asyncio.get_running_loop().call_soon(self._withheld, order.request.client_order_id)

    def _withheld(self, name: str) -> None:
        self.outbox.answered(name)
        self.commit_or_report(f"the expiry of order {name}")

    def _expire(self, unsent: list[EncodedOrder], reason: str) -> None:
        for encoded in unsent:
            self._dequeue(encoded.request.client_order_id)
            order = self.known(encoded.request.client_order_id)
            if order.state not in FINAL:
                self._ledger.mark(order, OrderState.EXPIRED, f"{NEVER_REACHED}: {reason}")
                self._settled.append(encoded.request.client_order_id)

    # Incoming responses

    def _place_answered(self, request: OrderRequest, sent_ns: int, answer: Answer) -> None:
        self._listener.answered(request, sent_ns, answer)
        name = request.client_order_id
        if isinstance(answer, VenueUpdate):
            self.updated(answer)
            self._settle(name)
        elif isinstance(answer, Refusal):
            order = self.known(name)
            if order.state in BEING_ANSWERED:
                self._ledger.mark(order, OrderState.REJECTED, answer.reason)
            self._settle(name)
        elif answer.unsent:
            if (order := self.known(name)).state in BEING_ANSWERED:
                detail = f": {DEADLINE_PASSED}" if answer == TOO_LATE else ""
                self._ledger.mark(order, OrderState.EXPIRED, NEVER_REACHED + detail)
            self._settle(name)
        else:
            self._unanswered(self.known(name), answer)

    def _unanswered(self, order: Order, answer: NoAnswer) -> None:
        """Mark an order without a response as UNKNOWN and look it up. It is never sent again."""
        if order.state is OrderState.SUBMITTED:
            self._ledger.mark(order, OrderState.UNKNOWN, answer.reason)
        if not answer.link_lost:
            self._ask_after(order)

    def _cancel_answered(self, request: OrderRequest, answer: Answer) -> None:
        name = request.client_order_id
        self._cancelling.discard(name)
        if isinstance(answer, VenueUpdate):
            self.updated(answer)
            needs_lookup = request.trigger_ticks > 0 and answer.state in _CANCELLABLE
        else:
            needs_lookup = isinstance(answer, Refusal) or not answer.link_lost
        if request.trigger_ticks and self.outbox.has_queued:
            self.check_queue_after(0.0)
        if needs_lookup:
            # Usually the order ended before the cancel arrived. A lagging lookup may still show it as open, which
            # may cause another cancel. Without a pause, that loop would use up the venue's rate limit.
            pause_s = self._cancel_pauses_s.get(name, 0.0)
            if (self.cancels_all_for or request.trigger_ticks) and self.known(name).state not in FINAL:
                self._cancel_pauses_s[name] = min(2 * pause_s or FIRST_PAUSE_S, CANCEL_PAUSE_S_MAX)
            self._ask_after(self.known(name), pause_s)

    def _ask_after(self, order: Order, pause_s: float = 0.0) -> None:
        self._run_in_background(self._resolve(order, pause_s))

    def _run_in_background(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _resolve(self, order: Order, pause_s: float) -> None:
        if pause_s:
            await asyncio.sleep(pause_s)
            if not self._link.is_connected:
                return  # the next connection looks up every open order
        try:
            await self.reconciler.orders.resolve(order, self._settings.now_ms())
            self._settle(order.request.client_order_id)
            self.commit()
        except ConnectorError as error:
            # The lookup failed too, so drop the connection; reconnecting looks up every open order.
            await self._link.give_up(str(error))
        except Exception as error:
            name = order.request.client_order_id
            self._listener.error(f"order {name} could not be queried: {error!r}")
            # Otherwise the order would occupy its in-flight slot forever.
            await self._link.give_up(repr(error))

    def _settle(self, name: str) -> None:
        self._settled.append(name)
        if self.outbox.has_queued and self.outbox.in_flight > 1:
            self._had_queued = True
        self.outbox.answered(name)

    def settle_known(self) -> None:
        """Stop awaiting the responses that lookups have replaced. Call this after reconnecting and reconciling."""
        self._settled += [name for name in self._awaited if self.known(name).state not in BEING_ANSWERED]
        self._settled += [order.request.client_order_id for order in self.doubts.orders()]
        self.doubts.wake()
        self.commit()

    def updated(self, update: VenueUpdate) -> None:
        try:
            missing = self._ledger.absorb(update)
        except KeyError:
            what = "left alone until the next reconciliation"
            if self._kept is not None:
                self._kept.owners_order_changed(update)
            if update.client_order_id.startswith(STOP_PREFIX):
                return  # The next reconciliation reports the order, or its trades, once.
            if update.client_order_id.startswith(PREFIX):  # A frozen gateway hears of its successor's orders.
                what = f"its id suggests that another gateway sent it; {what}"
            elif update.cumulative_quantity:
                self._pause_entries()
                if self._kept is not None:
                    self._kept.traded_by_hand(update.instrument)
            self._listener.found_difference(
                Difference("foreign order", update.client_order_id, "absent", update.state, what)
            )
        except RefusedTransition as error:
            name = update.client_order_id
            self._listener.found_difference(Difference("life cycle", name, error.old, update.state, str(error)))
        else:
            if missing is not None and self._link.is_connected:
                self._ask_after(missing)

    def _pause_entries(self) -> None:
        pause = self.reconciler.by_hand.entry_pause
        if pause is None:
            return
        if not pause.awaits_comparison:  # A reconciliation for each fill would use up the venue's rate limit.
            self._link.reconcile_soon()
        pause.noticed()
        if self._by_hand_timer is not None:
            self._by_hand_timer.cancel()
        self._by_hand_timer = asyncio.get_running_loop().call_later(BY_HAND_QUIET_S, self._after_trades_by_hand)

    def _after_trades_by_hand(self) -> None:
        if self.reconciler.by_hand.awaits_booking:
            self._link.reconcile_soon()

    def commit(self) -> None:
        """Journal the staged changes, publish their reports, and stop awaiting the orders that got a response."""
        self._had_queued = False
        self.tell(self._ledger.commit())
        if self.cancels_all_for and self._link.is_connected and self._cancellable():
            self.cancel_open(self.cancels_all_for)
        self.cancel_withdrawn_stops()
        settled, self._settled = self._settled, []
        for name in settled:
            self._awaited.pop(name, None)
        self._committed.set()

    def commit_or_report(self, change: str) -> None:
        """Commit, and report a failure instead of raising it. `change` names what is being journalled."""
        try:
            self.commit()
        except Exception as error:
            self._listener.error(f"{change} could not be journalled: {error!r}")

    def tell(self, reports: list[ExecutionReport]) -> None:
        for report in reports:
            if not isinstance(report, OrderUpdate):
                self._listener.reported(report)
                continue
            if self._rules is not None:
                self._rules.reported(report)
            self._listener.reported(report)
            self._funds.reported(report)
            if (self._cancel_pauses_s or self._withdrawn_stops) and report.state in FINAL:
                self._cancel_pauses_s.pop(report.client_order_id, None)
                self._withdrawn_stops.pop(report.client_order_id, None)
        if reports and self._queue_timer is not None:
            self.check_queue_after(0.0)

    def _cancellable(self) -> list[Order]:
        resting = (order for order in self._ledger.unfinished() if order.state in _CANCELLABLE)
        return [order for order in resting if not order.request.trigger_ticks]

    def link_lost(self, reason: str) -> None:
        """Expire the queued orders. Orders in flight stay unknown until the next connection."""
        self._cancelling.clear()
        self._expire(self.outbox.clear(), reason)
        self.commit()


def _pass_on(to: asyncio.Future[int], done: asyncio.Future[int]) -> None:
    if done.cancelled():
        to.cancel()
    elif (error := done.exception()) is not None:
        fail(to, error)
    elif not to.done():
        to.set_result(done.result())
