"""Responds to a leader's request for due orders with a signed batch, which the leader then commits."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping

from core.market.live.source import Book
from core.model.node_status import ExitObstacle
from core.model.orders.ends import awaited_rate_limit, expired_outside_range, is_outside_band
from core.model.orders.exit_pauses import PAUSE_MAX_S, longest_pause_s
from core.model.proposals import ProposalRow
from core.model.records import Severity
from core.model.state.cash import affordable_lots, cost_quanta
from core.model.state.due_entries import is_remainder
from core.model.state.due_order import DueOrder
from core.model.state.order_messages import OrdersDue, OrdersPriced, PriceOrders
from core.model.state.signed_changes import TradingState
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.exits.balances import READING_PAUSE_S, read_free_lots
from core.orders.gateway.exits.pricing import PricedOrder, price_order
from core.orders.gateway.exits.quotes import ExitQuotes
from core.orders.gateway.exits.signing import last_closed_step, sign_orders
from core.orders.gateway.generations.active import ActiveGateway
from core.orders.gateway.generations.failover import Failover
from core.orders.gateway.rules.grids import OrderGrids
from core.orders.gateway.sending.cancel_first import URGENT_REASONS
from net.consensus.membership import includes_honest_voter
from net.tasks import cancel_all


class DueDesk:
    """Prices the orders that f + 1 voters report as due."""

    def __init__(self, context: GatewayContext, failover: Failover) -> None:
        self._context = context
        self._failover = failover
        self._due: dict[int, frozenset[DueOrder]] = {}
        """The latest report of each node."""
        self._requests: dict[int, PriceOrders] = {}
        """The latest unanswered request of each node."""
        self._obstructed_until_s: dict[int, float] = {}
        """By instrument, the monotonic time until which a leader may pause because the exit could not be priced."""
        self._task: asyncio.Task[None] | None = None
        self._quotes: ExitQuotes | None = None
        if context.quotes is not None:
            self._quotes = ExitQuotes(context.quotes.books, context.feed)

    def reported(self, node: int, report: OrdersDue) -> None:
        self._due[node] = frozenset(report.exits)

    def requested(self, node: int, request: PriceOrders) -> None:
        self._requests[node] = request
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._serve())

    def attempted(self, active: ActiveGateway) -> list[int]:
        """Return the instruments whose exit met an obstacle, or arrived on time, within the leader's pause."""
        context = self._context
        if context.guard.trading is TradingState.HALTED:  # The log may not have the halt yet.
            return list(range(len(context.spec.symbols)))
        now_s = time.monotonic()
        found = {at for at, until_s in self._obstructed_until_s.items() if now_s < until_s}
        for at, (received_s, deadline_ms) in active.desk.exits_received.items():
            age_s = now_s - received_s
            received_ms = context.settings.now_ms() - round(1e3 * age_s)
            if age_s < PAUSE_MAX_S and not context.deadlines.is_half_over(deadline_ms, received_ms):
                found.add(at)
        return sorted(found)

    async def close(self) -> None:
        await cancel_all(self._task)

    async def _serve(self) -> None:
        while self._requests:
            node = next(iter(self._requests))
            try:
                await self._respond(node, self._requests.pop(node))
            except Exception as error:
                self._context.feed.event(Severity.ERROR, f"cannot price the exits of node {node}: {error!r}")

    async def _respond(self, node: int, request: PriceOrders) -> None:
        active = self._failover.active
        if active is None or self._context.quotes is None:
            return
        reconciler = active.gateway.reconciler
        sales = {each.instrument for each in request.exits if self._depends_on_balance(each, active)}
        # Reading the balances takes time, so a first attempt does without unless a lock is known.
        may_be_locked = bool(sales) and (request.is_retry or not sales.isdisjoint(reconciler.free_lots))
        async with asyncio.TaskGroup() as readings:
            balances = readings.create_task(read_free_lots(reconciler)) if may_be_locked else None
            books = await self._read_books(request, active)
        free_lots = reconciler.free_lots if balances is None else balances.result()
        priced: dict[DueOrder, PricedOrder] = {}
        obstacles: dict[int, ExitObstacle] = {}
        step = last_closed_step(self._context)
        cash_quanta = active.funds.free_quanta
        for at, due in {each.instrument: each for each in request.exits}.items():
            result = self._price(due, active, free_lots, book=books.get(at))
            if due.entry is not None and isinstance(result, PricedOrder):
                result = self._fit_entry(due, result, active, step=step, cash_quanta=cash_quanta)
                if isinstance(result, PricedOrder) and due.side > 0:
                    cash_quanta -= cost_quanta(result.lots * result.limit_ticks, self._context.fee_ppm)
            if isinstance(result, ExitObstacle):
                obstacles[at] = result
                self._note_obstacle(at, result)
            else:
                priced[due] = result
                if (refusal := self._last_refusal(at, active)) is not None:
                    obstacles[at] = refusal
        payload = self._offer(node, request.applied_index, priced, step=step) if priced else b""
        self._context.swarm.wire.send(node, OrdersPriced(request.number, payload, obstacles).message())
        if may_be_locked or books:
            await asyncio.sleep(READING_PAUSE_S)

    def _last_refusal(self, instrument: int, active: ActiveGateway) -> ExitObstacle | None:
        """Return the cause of the refusal of an instrument's previous exit, if that cause ends by itself."""
        name = active.desk.last_exits.get(instrument)
        order = None if name is None else active.gateway.order(name)
        if order is None:
            return None
        if is_outside_band(order.reason) or expired_outside_range(order.reason):
            return ExitObstacle.PRICE_BAND
        return ExitObstacle.RATE_LIMIT if awaited_rate_limit(order.reason) else None

    def _note_obstacle(self, instrument: int, obstacle: ExitObstacle) -> None:
        if obstacle is ExitObstacle.UNCONFIRMED:  # A leader can cause this one at will.
            return
        until_s = time.monotonic() + longest_pause_s(obstacle)
        # Another node's request must not shorten the leader's pause.
        self._obstructed_until_s[instrument] = max(until_s, self._obstructed_until_s.get(instrument, until_s))

    async def _read_books(self, request: PriceOrders, active: ActiveGateway) -> dict[int, Book]:
        """Return the venue's book of each instrument whose stream may have stalled."""
        if self._quotes is None:
            return {}
        instruments = self._quotes.note_attempt({each.instrument for each in request.exits if self._is_confirmed(each)})
        books = await asyncio.gather(*(self._quotes.request(active.connector, at) for at in instruments))
        return dict(zip(instruments, books, strict=True))

    def _depends_on_balance(self, due: DueOrder, active: ActiveGateway) -> bool:
        result = self._price(due, active, free_lots={})
        return due.side < 0 and due.entry is None and isinstance(result, PricedOrder)

    def _is_confirmed(self, due: DueOrder) -> bool:
        agreeing = [node for node, exits in self._due.items() if due in exits]
        return includes_honest_voter(agreeing, self._context.swarm.members.membership.voters)

    def _price(
        self, due: DueOrder, active: ActiveGateway, free_lots: Mapping[int, int], *, book: Book | None = None
    ) -> PricedOrder | ExitObstacle:
        if not self._is_confirmed(due):
            return ExitObstacle.UNCONFIRMED
        context = self._context
        assert context.quotes is not None
        at = due.instrument
        grid = OrderGrids(context.spec, active.gateway.rules).of(at)
        safe_lots = active.gateway.doubt_gate.safe_lots(at, due.side)
        if safe_lots is not None and safe_lots < due.lots:
            if not grid.reaches_minimums(safe_lots - safe_lots % grid.order_lots, context.guard.mark_ticks(at)):
                return ExitObstacle.IN_DOUBT
            due = due._replace(lots=safe_lots)
        result = price_order(
            due,
            book or context.quotes.books.book(at),
            grid,
            band_bps=context.guard.limits.price_band_bps,
            free_lots=free_lots.get(at),
        )
        is_reducing_sale = due.side < 0 and due.entry is None
        if isinstance(result, PricedOrder) and is_reducing_sale and due.reason not in URGENT_REASONS:
            left_lots = active.desk.left_lots(at) - result.lots
            if active.gateway.blocks_rebalancing(at, result.limit_ticks, left_lots):
                return ExitObstacle.FAR_STOP
        return result

    def _fit_entry(
        self, due: DueOrder, order: PricedOrder, active: ActiveGateway, *, step: int, cash_quanta: int
    ) -> PricedOrder | ExitObstacle:
        """Cut an entry to the cash and the order size limit, or return why this gateway would not send it."""
        assert due.entry is not None
        guard = self._context.guard
        at = due.instrument
        if due.entry.step != step:
            return ExitObstacle.OUTDATED
        # A report may predate a fill or a stop that this gateway knows.
        has_fired = guard.fired.get(at, 0) > due.entry.last_report
        if has_fired or guard.portfolio.positions.item(at) + due.side * due.lots != due.entry.target_lots:
            return ExitObstacle.UNCONFIRMED
        grid = OrderGrids(self._context.spec, active.gateway.rules).of(at)
        largest = affordable_lots(guard.limits.order_notional_max, order.limit_ticks, fee_ppm=0, grid=grid)
        lots = min(order.lots, largest)
        if due.side > 0 and not guard.limits.short_max_bps:
            affordable = affordable_lots(cash_quanta, order.limit_ticks, fee_ppm=self._context.fee_ppm, grid=grid)
            if affordable < lots and is_remainder(affordable, due.entry.target_lots):
                return ExitObstacle.NO_CASH
            lots = min(lots, affordable)
        order = order._replace(lots=lots)
        pause = active.gateway.reconciler.by_hand.entry_pause
        # Any trade by hand may turn out to be a sale of this position, which ends the entry.
        is_paused = pause is not None and (pause.awaits_comparison or pause.applies(since_close_s=0.0))
        return order if not is_paused and guard.allows_entry(_row(step, due, order)) else ExitObstacle.RESTRICTED

    def _offer(self, node: int, applied_index: int, priced: dict[DueOrder, PricedOrder], *, step: int) -> bytes:
        """Sign the orders, allow them to be sent once, and return them as a payload for the log."""
        context = self._context
        rows = [_row(step, due, order) for due, order in priced.items()]
        middles = tuple(order.middle_ticks for order in priced.values())
        payload = sign_orders(context, rows, node=node, applied_index=applied_index, middles=middles)
        context.guard.exit_offers.add(node, payload)
        return payload


def _row(step: int, due: DueOrder, order: PricedOrder) -> ProposalRow:
    target_lots = 0 if due.entry is None else due.entry.target_lots
    return ProposalRow(step, order.lots, order.limit_ticks, target_lots, 1.0, due.instrument, due.side, due.reason)
