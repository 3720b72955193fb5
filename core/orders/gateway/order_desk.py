"""Handles the leaders' order requests: checks the decisions, sends their orders, and reports the outcomes.

Every failure is logged and gets a response, because the leader would otherwise wait forever.
"""

from __future__ import annotations

import asyncio
import math
import sqlite3
import time
from collections import OrderedDict, deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from core.exchanges.connectors.connector import Answer, NoAnswer, Refusal, VenueUpdate
from core.model.order_times import Acknowledgement
from core.model.orders import FINAL, STOP_PREFIX, Order, OrderRequest
from core.model.orders.ends import UNBOOKED_TRADE, Cause, cause_of
from core.model.orders.reports import ExecutionReport, OrderUpdate
from core.model.proposals import unpack_proposals
from core.model.records import OrderState, Severity
from core.model.state.due_order import is_entry
from core.model.state.entries import DecisionBatch
from core.model.state.order_messages import Closed, Execute, Journaled, Placed, Prepare, Refused, Wire
from core.model.state.slices import UNSLICED_REASONS, slice_lots
from core.model.trade_changes import VETOED
from core.orders.gateway.gateway import OrderGateway
from core.orders.gateway.guard import GuardError, OrderGuard, UnknownEpochError, is_by_quorum
from core.orders.gateway.live_quotes import LiveQuotes
from core.orders.gateway.monitors import MonitorFeed
from core.orders.gateway.permit import refuse_other_generation, veto_denials
from core.orders.gateway.release import Authority, GatewayError, TradingHalted
from core.orders.gateway.rules.paper import PaperRules
from core.orders.gateway.sending.cancel_first import (
    SaleOutlook,
    closing_sales,
    objecting_to_halts,
    objecting_to_missed_targets,
    sales_awaiting_price,
)
from core.orders.gateway.sending.end_times import EndTimes
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.events import EventKind
from net.messages import Application, Committed, CommittedEntries
from net.wire.codec import decode

ORDERS_REMEMBERED = 10_000
HELD_MAX = 256
"""Maximum number of requests per node that wait for an unknown epoch, so that no node can crowd out the leader."""
HOLD_S = 2.0
"""How long a request from an unknown epoch waits for f + 1 nodes to report that epoch, before it is refused."""
RESPONSE_WAIT_S = 0.005
"""How long the gateway may delay a response that the leader is not waiting for, to include the orders' final states."""
ROUND_TRIP_WEIGHT = 0.25
"""The weight of the latest response in the moving average of the venue's response time."""
DEADLINE_CHECK_INTERVAL_S = 0.05
WARNING_INTERVAL_S = 60.0


@dataclass(slots=True)
class _Response:
    """A delayed response to an order request that also asked for the execution reports after number `since`."""

    node: int
    names: list[str]
    since: int
    open_names: set[str]
    timer: asyncio.Handle | None = None


class OrderDesk:
    """Handles PREPARE and EXECUTE requests from any node, and remembers which nodes requested each order."""

    def __init__(
        self,
        gateway: OrderGateway[Committed],
        guard: OrderGuard,
        feed: MonitorFeed,
        wire: Wire,
        replays: bool,
        quotes: LiveQuotes | None,
        reports: Callable[[int], Application],
        paper_rules: PaperRules | None,
    ) -> None:
        """`replays` is True if the venue plays a recording, on a clock that follows the orders' market steps.

        `quotes` checks prices on a live market, and `paper_rules` checks paper orders against the exchange's rules.
        `reports` returns a message with the signed execution reports after a given number.
        """
        self._paper_rules = paper_rules
        self._reports = reports
        self._due: dict[str, _Response] = {}
        """The pending responses by client order id."""
        self._quotes = quotes
        self._gateway, self._ledger = gateway, gateway.ledger
        self._guard = guard
        self._feed = feed
        self._wire = wire
        self._replays = replays
        self._asked_by: OrderedDict[str, frozenset[int]] = OrderedDict()
        """The nodes that requested each order. All get its outcome, as the latest request may be a former leader's."""
        self._held: deque[tuple[int, Execute, int, asyncio.TimerHandle]] = deque()
        """The requests that wait for their epoch to become known, oldest first: (sender, request, step, timeout)."""
        self._outcomes: list[tuple[int, str, OrderState]] = []
        self._step = -1
        self._acknowledged: deque[int] = deque(maxlen=64)
        """The latest steps with an acknowledged order. A slow step may be acknowledged after its successor."""
        self._exit_entries: deque[int] = deque(maxlen=64)
        """The latest log entries with exits between two bars. Their time since the close is not a latency."""
        self._end_times = EndTimes()
        self._round_trip_ms: float | None = None
        self._next_deadline_check_s = 0.0
        self._next_warning_s = 0.0
        self.trouble_s = -math.inf
        """The monotonic time at which orders were last refused through this gateway's own fault."""
        self.last_exits: dict[int, str] = {}
        """By instrument, the client order id of the latest exit between two bars."""
        self.exits_received: dict[int, tuple[float, int]] = {}
        """By instrument, the monotonic time and the deadline of the latest valid exit between two bars."""

    def prepare(self, sender: int, values: dict[str, Any]) -> None:
        """Build, sign and encode orders ahead of their commit. `values` is an unpacked `Prepare`. Nothing is sent."""
        start_ns = time.perf_counter_ns()
        try:
            request = Prepare.from_values(values)
            requests = self._guard.requests(request.epoch, request.index, request.payload)
            self._gateway.prepare(requests, sender)
            if requests:
                FLIGHT_RECORDER.add(EventKind.PREPARE, start_ns, step=requests[0].step)
        except TradingHalted:
            pass  # The halt is already shown, and it refuses these orders too if they are committed.
        except Exception as error:
            self._feed.event(
                Severity.WARNING, f"order preparation failed, nothing prepared for node {sender}: {_said(error)}"
            )

    def execute(self, sender: int, values: dict[str, Any], step: int) -> None:
        """Check and send the orders of an unpacked `Execute`, and respond. `step` is the market step, for the trace."""
        start_ns = time.perf_counter_ns()
        try:
            request = Execute.from_values(values)
        except Exception as error:
            self._refuse(sender, ids_in(values), error)
            _record_refusal(start_ns, step, error)
        else:
            self._execute(sender, request, step, start_ns)

    def _execute(self, sender: int, request: Execute, step: int, start_ns: int) -> None:
        names, since = request.ids, request.since
        if not (names and names[0].startswith(STOP_PREFIX)):  # A stop has no time to the fill.
            self._end_times.requested(step, start_ns)
        try:
            self._send_new(sender, request)
        except UnknownEpochError as error:
            if sum(held[0] == sender for held in self._held) < HELD_MAX:
                timer = asyncio.get_running_loop().call_later(HOLD_S, self._give_up)
                self._held.append((sender, request, step, timer))
            else:
                self._refuse(sender, names, error)
            return
        except Exception as error:
            self._refuse(sender, names, error)
            _record_refusal(start_ns, step, error)
            return
        if since < 0 or not self._due.keys().isdisjoint(names):
            self._wire.send(sender, Journaled(names).message())
            self._tell_states(sender, names, self._closed(names))
        else:
            response = _Response(sender, names, since, set(names).difference(self._closed(names)))
            self._due.update(dict.fromkeys(names, response))
            self._respond_after(RESPONSE_WAIT_S if response.open_names else 0.0, response)
        FLIGHT_RECORDER.add(EventKind.EXECUTE, start_ns, step=step, orders=tuple(names))

    def _tell_states(self, node: int, names: list[str], closed: list[str]) -> None:
        if closed:
            self._tell_closed(node, closed)
        if in_doubt := self._in_doubt(names):
            self._tell_placed(node, in_doubt)

    def _respond_after(self, delay_s: float, response: _Response) -> None:
        if response.timer is not None:
            response.timer.cancel()
        response.timer = asyncio.get_running_loop().call_later(delay_s, self._respond, response)

    def _respond(self, response: _Response) -> None:
        node, names = response.node, response.names
        for name in names:
            self._due.pop(name, None)
        try:
            if (reports := self._reports(response.since)).records:
                self._wire.send(node, reports)
            if response.open_names:
                self._wire.send(node, Journaled(names).message())
                # The ledger also shows ends that are only staged. Those are reported once they are journalled.
                self._tell_states(node, names, [name for name in names if name not in response.open_names])
            else:
                self._tell_closed(node, names)
        except Exception as error:
            self._refuse(node, names, error)

    def _refuse(self, sender: int, names: list[str], error: Exception) -> None:
        self._feed.event(Severity.ERROR, f"refused orders of node {sender}: {_said(error)}")
        is_trouble = isinstance(error, sqlite3.Error | OSError)
        if is_trouble:
            self.trouble_s = time.monotonic()
        self._wire.send(sender, Refused(names, _said(error), is_trouble).message())

    def epoch_known(self) -> None:
        """Retry the requests that were waiting for their epoch. Call this when the gateway adopts a new epoch."""
        held = list(self._held)
        self._held.clear()
        for sender, request, step, timer in held:
            timer.cancel()
            self._execute(sender, request, step, time.perf_counter_ns())

    def _give_up(self) -> None:
        """Refuse the oldest waiting request, whose epoch has not become known in time."""
        sender, request, _, _ = self._held.popleft()
        error = UnknownEpochError(f"too few nodes reported their epoch within {HOLD_S:g} s")
        self._refuse(sender, request.ids, error)

    def _send_new(self, sender: int, asked: Execute) -> None:
        """Check, journal and send the orders of a request, skipping those that were already sent or denied."""
        proof = decode(asked.proof)
        if not isinstance(proof, CommittedEntries) or len(proof.entries) != 1:
            raise GuardError("invalid order request: it must carry exactly one committed log entry as proof")
        committed, part, names = proof.entries[0], asked.part, asked.ids
        self._gateway.refuse_in_flight(asked.in_flight)
        self._guard.verify(committed)
        batch = self._guard.decisions(committed, part)
        refuse_other_generation(batch, self._guard.generation, committed.entry.index > self._guard.appointment_index)
        requests = self._guard.requests_at(committed, asked.positions, part)
        if [request.client_order_id for request in requests] != names:
            raise GuardError("invalid order request: the client order ids are not those of the committed decisions")
        self._remember(sender, names)
        known = zip(requests, self._gateway.orders(names), strict=True)
        fresh = [request for request, order in known if order is None or order.state is OrderState.INITIALISED]
        if not fresh:
            self._journal_denials(names)  # An earlier attempt may have met a full disk.
            return
        vetoed: dict[str, str] = {}
        is_between_bars = not batch.decides_step
        if not batch.opinions and batch.needs_opinions:
            electorates = self._guard.verifiers(committed.epoch)
            try:
                vetoed = veto_denials(batch, fresh, asked.opinions, electorates, is_byzantine=is_by_quorum(committed))
            except ValueError:  # The opinions may be signed by the voters of the leader's later epoch.
                self._guard.refuse_unknown_epoch(asked.epoch)
                raise
        passed = [request for request in fresh if request.client_order_id not in vetoed]
        denials = self._pass_doubts(fresh) if self._ledger.in_doubt else {}
        denials |= (self._guard.check(committed, passed, part) if passed else {}) | vetoed
        if self._paper_rules is not None and not batch.places_stops:
            broken = self._paper_rules.denials(fresh)
            denials = broken | denials
            if is_between_bars:  # These denials stand for the venue's rejections.
                self._note_exits([request for request in fresh if request.client_order_id in broken])
        if is_between_bars:  # priced at this gateway's own quotes, whose age the deadline limits
            self._exit_entries.append(committed.entry.index)
            rows = unpack_proposals(batch.proposals).rows
            entries = [each for each in fresh if is_entry(rows[each.position])]
            if entries and self._quotes is not None:  # An entry also ends with its bar.
                denials = self._quotes.denials(entries) | denials
        elif self._quotes is not None:
            denials = self._paused_entries(fresh, self._quotes) | self._quotes.denials(fresh) | denials
        sendable = [request for request in fresh if request.client_order_id not in denials]
        try:
            # The denials share the sync of the other orders, which would otherwise wait for two.
            for request in fresh:
                if request.client_order_id in denials:
                    self._gateway.stage_denial([request], denials[request.client_order_id])
            if sendable:
                self._send_checked(sendable, asked, committed, batch=batch)
        finally:
            if denials:
                self._journal_denials(names)

    def _pass_doubts(self, requests: list[OrderRequest]) -> dict[str, str]:
        """Return the denials of the orders that must wait for one in doubt, and make room for the others."""
        gate = self._gateway.doubt_gate
        denials = {}
        for request in requests:
            if reason := gate.objection(request):
                denials[request.client_order_id] = reason
            else:  # The guard would count the same coins twice.
                self._guard.release(gate.guarded_sales(request.instrument))
        return denials

    def logged(self, last_report: int) -> None:
        """Record the leader's statement that the log has the reports up to number `last_report`."""
        if (pause := self._gateway.reconciler.by_hand.entry_pause) is not None:
            pause.logged(last_report)

    def _paused_entries(self, requests: list[OrderRequest], quotes: LiveQuotes) -> dict[str, str]:
        """Return the denials of one step's entries, if the nodes may not have known of a trade by hand."""
        pause = self._gateway.reconciler.by_hand.entry_pause
        if pause is None or not pause.applies(quotes.since_close_ms(requests[0].step) / 1e3):
            return {}
        exits = self._guard.exits_among(requests)
        return {each.client_order_id: UNBOOKED_TRADE for each in requests if each.client_order_id not in exits}

    def _journal_denials(self, names: list[str]) -> None:
        """Commit if a denial of these orders is still staged. No other failed write may refuse orders that left."""
        if OrderState.DENIED in map(self._ledger.staged_states().get, names):
            self._gateway.commit()

    def _send_checked(
        self, sendable: list[OrderRequest], asked: Execute, committed: Committed, *, batch: DecisionBatch
    ) -> None:
        proven = (committed.epoch, committed.certificate.term)
        payload = self._guard.payload(committed, asked.part)
        authority = Authority(asked.epoch, asked.term, committed, payload, proven)
        exits = self._guard.exits_among(sendable)
        sendable.sort(key=lambda request: request.client_order_id not in exits)

        def on_journalled() -> None:
            if batch.decides_step:
                self._guard.sent.add(sendable)
            self._advance_venue(batch.step)

        objection = self._guard.objection_to(batch)
        awaiting_price: set[str] = set()
        if self._quotes is not None and self._ledger.stops:
            awaiting_price = sales_awaiting_price(sendable, batch, self._quotes.books.book)
            listings = self._quotes.books.listings
            objection = objecting_to_halts(objection, self._ledger.stops, rules=self._gateway.rules, listings=listings)
            book = self._quotes.books.book
            objection = objecting_to_missed_targets(objection, self._ledger.stops, batch=batch, book=book)
        outlook = None
        if self._ledger.stops:
            outlook = SaleOutlook(self.left_lots, awaiting_price, closing_sales(sendable, batch))
        try:
            self._guard.reserve(sendable)
            slices = self._slices(sendable, batch)
            self._gateway.send(
                sendable, authority, asked.in_flight, on_journalled, objection=objection, outlook=outlook, slices=slices
            )
        except Exception:
            self._guard.release(sendable)
            raise
        for request in sendable:
            self._feed.sent(request)
        self._gateway.expedite(exits)
        if not batch.decides_step and not batch.places_stops:
            self._note_exits(sendable)

    def _slices(self, requests: list[OrderRequest], batch: DecisionBatch) -> dict[str, int]:
        """Return the lots to send of each reserved reduction that exceeds the order limit, and whose rest stays due."""
        is_repeated = not batch.places_stops and (batch.own_limits is not None or not batch.decides_step)
        slices = {}
        for request in requests if is_repeated else ():
            at = request.instrument
            is_whole = batch.proposals["reason"].item(request.position) in UNSLICED_REASONS
            if is_whole or at in (batch.own_limits or ()) or self._guard.may_add_exposure(request):
                continue
            lots = slice_lots(
                request.quantity_lots, request.limit_ticks, self._guard.limits, self._gateway.grids.of(at)
            )
            if lots < request.quantity_lots:
                slices[request.client_order_id] = lots
        return slices

    def left_lots(self, at: int) -> int:
        """Return what an instrument's position could still sell if all sales under way were filled."""
        portfolio = self._guard.portfolio
        reconciler = self._gateway.reconciler
        held_lots: int = portfolio.positions.item(at)
        selling_lots: int = portfolio.reserved_sell.item(at)
        lots = min(held_lots, reconciler.free_lots.get(at, held_lots))
        if reconciler.kept is not None and reconciler.kept.lots(at):
            lots = min(lots, reconciler.kept.certain_lots(at))  # The owner may have sold the rest.
        return lots - selling_lots

    def _note_exits(self, requests: list[OrderRequest]) -> None:
        for request in requests:
            self.last_exits[request.instrument] = request.client_order_id
            self.exits_received[request.instrument] = (time.monotonic(), request.deadline_ms)

    def _remember(self, sender: int, names: list[str]) -> None:
        only_sender = frozenset((sender,))  # shared, because a set takes more memory than the rest of an order's entry
        for name in names:
            earlier = self._asked_by.get(name, only_sender)
            self._asked_by[name] = earlier if sender in earlier else earlier | only_sender
        while len(self._asked_by) > ORDERS_REMEMBERED:
            self._asked_by.popitem(last=False)

    def _closed(self, names: list[str]) -> list[str]:
        """Return the orders whose end is journalled. `reported` passes on a staged end after its commit."""
        staged = self._ledger.staged_states()
        orders = self._gateway.orders([name for name in names if name not in staged])
        return [each.request.client_order_id for each in orders if each and each.state in FINAL]

    # The replay clock

    def forget_step(self) -> None:
        """Forget the venue's market step, which is unknown after a disconnect."""
        self._step = -1

    def _advance_venue(self, step: int) -> None:
        """Move a replaying venue forward to the orders' step, so that they trade at that step's prices."""
        if step <= self._step or not self._replays:
            return
        self._step = step
        self._gateway.advance(step).add_done_callback(self._advanced)

    def _advanced(self, future: asyncio.Future[int]) -> None:
        if not future.cancelled() and future.exception() is not None:
            self._step = -1
            self._feed.event(Severity.WARNING, f"the venue's replay clock did not move: {future.exception()}")

    # Outcomes

    def answered(self, request: OrderRequest, sent_ns: int, answer: Answer) -> None:
        """Trace the venue's response to an order, and report the times of a live step's first acknowledgement."""
        _record_round_trip(request, sent_ns, answer)
        trip_ms = (time.perf_counter_ns() - sent_ns) / 1e6
        if not isinstance(answer, NoAnswer):
            self._track_round_trip(trip_ms)
        if request.trigger_ticks:
            return
        if isinstance(answer, VenueUpdate) and answer.state in FINAL:
            self._end_times.ended(request.step, request.client_order_id)
        if self._quotes is None or request.step in self._acknowledged or request.index in self._exit_entries:
            return
        if isinstance(answer, VenueUpdate) and answer.state is not OrderState.REJECTED:
            self._acknowledged.append(request.step)
            first = Acknowledgement(request.step, max(trip_ms, self._quotes.since_close_ms(request.step)), trip_ms)
            # The message names no order, as the response is not journalled yet. The step's other orders go first.
            message = Placed([], first=first).message()
            for node in self._asked_by.get(request.client_order_id, ()):
                asyncio.get_running_loop().call_later(RESPONSE_WAIT_S, self._wire.send, node, message)

    def _track_round_trip(self, trip_ms: float) -> None:
        """Update the venue's response time, and send more orders at once if the queue is too long for that time."""
        if self._round_trip_ms is None:
            self._round_trip_ms = trip_ms
        self._round_trip_ms += ROUND_TRIP_WEIGHT * (trip_ms - self._round_trip_ms)
        now_s = time.monotonic()
        if now_s < self._next_deadline_check_s or not self._round_trip_ms:
            return
        self._next_deadline_check_s = now_s + DEADLINE_CHECK_INTERVAL_S
        limit = self._gateway.widen(self._round_trip_ms)
        if limit is not None and now_s >= self._next_warning_s:
            self._next_warning_s = now_s + WARNING_INTERVAL_S
            self._feed.event(
                Severity.WARNING,
                f"sending {limit} orders at once although parallel orders (p) are off, or do not apply after an "
                f"outage: at {self._round_trip_ms:.0f} ms per order, some would expire in the queue; switch p on if it "
                "is off, or raise order_lifetime_s",
            )

    def reported(self, report: ExecutionReport) -> None:
        """Pass an execution report to the guard's portfolio, the monitors, and the nodes that requested the order."""
        if not isinstance(report, OrderUpdate):
            self._guard.reported(report, step=0)
            return
        order = self._ledger.get(report.client_order_id)
        step = order.request.step if order is not None else 0
        if report.state in FINAL and not report.client_order_id.startswith(STOP_PREFIX):
            self._end_times.ended(step, report.client_order_id)
        self._guard.reported(report, step)
        if order is not None:
            self._feed.reported(order)
        nodes = self._asked_by.get(report.client_order_id, frozenset())
        if (response := self._due.get(report.client_order_id)) is not None:
            nodes = nodes - {response.node}
            if report.state in FINAL:
                response.open_names.discard(report.client_order_id)
                if not response.open_names:
                    self._respond_after(0.0, response)
        if not nodes:
            return
        if not self._outcomes:
            asyncio.get_running_loop().call_soon(self._tell_outcomes)
        self._outcomes += [(node, report.client_order_id, report.state) for node in nodes]

    def _tell_outcomes(self) -> None:
        """Send the collected order outcomes to the nodes that requested the orders.

        Each node gets at most one PLACED and one CLOSED message.
        """
        outcomes, self._outcomes = self._outcomes, []
        for node in {node for node, _, _ in outcomes}:
            mine = {name: state for asked, name, state in outcomes if asked == node}
            placed = [name for name, state in mine.items() if state not in FINAL]
            if placed:
                self._tell_placed(node, placed)
            closed = [name for name, state in mine.items() if state in FINAL]
            if closed:
                self._tell_closed(node, closed)

    def _tell_placed(self, node: int, names: list[str]) -> None:
        self._wire.send(node, Placed(names, self._in_doubt(names)).message())

    def _in_doubt(self, names: list[str]) -> list[str]:
        """Return the ids of those orders whose outcome may stay unknown for seconds, so that the leader goes on."""
        orders = self._gateway.orders(names)
        return [each.request.client_order_id for each in orders if each and self._is_slow_to_end(each)]

    def _is_slow_to_end(self, order: Order) -> bool:
        kept = self._gateway.reconciler.kept
        if kept is not None and order.state is OrderState.SUBMITTED and order.request.side < 0:
            return kept.must_await_lag(order.request)
        return order.state is OrderState.UNKNOWN

    def _tell_closed(self, node: int, names: list[str]) -> None:
        """Report that orders have ended. Stop orders get a message of their own, which has no times."""
        if stops := [name for name in names if name.startswith(STOP_PREFIX)]:
            ended = filter(None, self._gateway.orders(stops))
            self._wire.send(node, Closed(stops, [str(each.state) for each in ended]).message())
            names = [name for name in names if not name.startswith(STOP_PREFIX)]
            if not names:
                return
        orders = list(filter(None, self._gateway.orders(names)))
        states = [VETOED if cause_of(each.reason) is Cause.LATE_VETO else str(each.state) for each in orders]
        ends = self._end_times.report(orders, self._round_trip_ms) if orders else None
        self._wire.send(node, Closed(names, states, ends).message())


def ids_in(values: object) -> list[str]:
    """Extract the order ids from a possibly malformed `Execute` message; return an empty list if it has none."""
    ids = values.get("ids") if isinstance(values, dict) else None
    return list(map(str, ids)) if isinstance(ids, list) else []


def _record_refusal(start_ns: int, step: int, error: Exception) -> None:
    FLIGHT_RECORDER.add(EventKind.EXECUTE, start_ns, step=step, error_type=type(error).__name__, problem=_said(error))


def _record_round_trip(request: OrderRequest, sent_ns: int, answer: Answer) -> None:
    error_type = problem = ""
    if isinstance(answer, Refusal):
        error_type, problem = str(answer.code), answer.message
    elif isinstance(answer, NoAnswer):
        error_type, problem = "link_lost" if answer.link_lost else "no_answer", answer.reason
    orders = (request.client_order_id,)
    FLIGHT_RECORDER.add(
        EventKind.PLACE, sent_ns, step=request.step, orders=orders, error_type=error_type, problem=problem
    )


def _said(error: Exception) -> str:
    """Return the message of an expected error, or the repr of an unexpected one."""
    return str(error) if isinstance(error, GatewayError | ValueError) else repr(error)
