"""Pushes totals, changed orders and events to monitors, and responds to their requests."""

from __future__ import annotations

import asyncio
import os
import time
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Iterable, Reversible
from functools import lru_cache
from itertools import takewhile
from typing import Protocol, TypeVar

from core.exchanges.connectors.connector import Connector, ConnectorError
from core.market.live.quiet_period import QUIET
from core.model.book_ladder import LEVELS_MAX, ladder
from core.model.books import BooksCheck
from core.model.market.spec import MarketSpec
from core.model.messages import Control, GatewayReport, application, report_message, unpack
from core.model.orders import FINAL, Order, OrderRequest
from core.model.orders.ends import Cause, cause_of, shown_reason, why_not_filled
from core.model.protection import StopCheck
from core.model.records import EventRow, ExitCheck, OrderRow, OrderState, Severity, VenueState
from core.model.scale import MarketScale
from core.model.state.order_messages import Wire
from core.model.state.signed_changes import TradingState
from core.model.text.masking import mask_text
from core.model.trade_changes import TradeChanges
from core.orders.gateway.ledger import OrderLedger
from core.session.hosts.systemd import journal
from core.session.process.push_schedule import PUSH_INTERVAL_S, PushSchedule, last_heard
from net.messages import Application, Channel
from net.tasks import cancel_all

ROWS_KEPT = 4_000
"""Number of recent orders kept for monitors. A new subscriber receives them all, which the recorder needs because it
subscribes late. Updates are lost only if more orders than this change between two pushes."""

EVENTS_KEPT = 200


Item = TypeVar("Item")


class ActiveChecks(Protocol):
    """What only the active gateway can tell the monitors."""

    def count_doubts(self) -> tuple[int, int]:
        """Return how many orders have an unknown outcome, and how many of those may need an operator's decision."""

    def check_books(self) -> BooksCheck: ...

    def check_exits(self) -> dict[str, ExitCheck]: ...

    def check_stops(self) -> dict[str, StopCheck]: ...

    def reduced_stops(self) -> Iterable[OrderRequest]:
        """Return the stop orders that were reduced at the venue, with their new quantities."""


class MonitorFeed:
    """Keeps the newest orders, events and totals, and periodically sends each subscribed monitor what is new to it."""

    def __init__(
        self,
        wire: Wire,
        spec: MarketSpec,
        market_ns: Callable[[int], int],
        name: str,
        *,
        quotes: Callable[[], dict[str, float]],
        now_ms: Callable[[], int],
    ) -> None:
        """`market_ns` returns the Unix time of a market step. `name` is the source of this gateway's events."""
        self._name = name
        self._quotes = quotes
        self._now_ms = now_ms
        self._market_ns = lru_cache(maxsize=1)(market_ns)  # Consecutive orders mostly have the same step.
        self._changes = TradeChanges()
        self._wire = wire
        self._spec = spec
        self._quantum = spec.quantum
        self.venue = VenueState.UNKNOWN
        self.trading = TradingState.ACTIVE
        self.trading_reason = ""
        self.signed_ns = 0
        """Timestamp of the last applied change of the trading state."""
        self.generation = 0
        self.is_standby = False
        self.shared_account = ""
        self.active: ActiveChecks | None = None
        """None on a standby."""
        self._fill_steps: dict[str, int] = {}
        """The market step at which each stop order in `_rows` was filled."""
        self._reduced_lots: dict[str, int] = {}
        """The new quantity of each stop order in `_rows` that was reduced."""
        self._sent: set[str] = set()
        self._totals = {"sent": 0, "filled": 0, "unfilled": 0}
        self._rows: OrderedDict[str, tuple[int, Order]] = OrderedDict()
        self._events: deque[tuple[int, EventRow]] = deque(maxlen=EVENTS_KEPT)
        self._number = 0
        self._had: dict[int, int] = {}
        self._heard_event: dict[int, int] = {}
        """By subscriber, the number of the last event that it already knew when it subscribed."""
        self._untold: Counter[int] = Counter()
        """By subscriber, the number of changed orders that were evicted before they were pushed."""
        self._schedule = PushSchedule(self._push)

    def start(self) -> None:
        self._schedule.start()

    async def close(self) -> None:
        await self._schedule.close()

    def subscribe(self, operator: int, events_after_ns: int = 0, interval_s: float = PUSH_INTERVAL_S) -> None:
        """Start pushing orders, and the events after `events_after_ns`, to a monitor every `interval_s`."""
        self._schedule.add(operator, interval_s)
        self._had[operator] = 0
        self._heard_event[operator] = last_heard(self._events, events_after_ns)

    def unsubscribe(self, operator: int) -> None:
        self._schedule.remove(operator)
        self._had.pop(operator, None)

    def event(self, severity: Severity, text: str) -> None:
        journal(severity, mask_text(text))
        QUIET.rouse()
        self._number += 1
        self._events.append((self._number, EventRow(time.time_ns(), severity, self._name, mask_text(text))))

    def sent(self, request: OrderRequest) -> None:
        self._sent.add(request.client_order_id)
        if not request.trigger_ticks:
            self._totals["sent"] += 1

    def stop_filled(self, client_order_id: str, step: int) -> None:
        if client_order_id in self._rows:
            self._fill_steps[client_order_id] = step

    def clear_orders(self) -> None:
        """Forget all orders. A newly active gateway calls this before it restores the orders from its journal."""
        self._sent.clear()
        self._rows.clear()
        self._fill_steps.clear()
        self._reduced_lots.clear()
        self._changes = TradeChanges()

    def set_totals(self, filled: int, unfilled: int) -> None:
        self._totals = {"sent": filled + unfilled, "filled": filled, "unfilled": unfilled}

    def restored(self, order: Order) -> None:
        """Record an order from the journal after a restart, counting it only once."""
        name = order.request.client_order_id
        if order.state is not OrderState.DENIED and name not in self._sent and name not in self._rows:
            self.sent(order.request)
        self.reported(order)

    def reported(self, order: Order) -> None:
        """Record an order's new state, and count it if it has ended."""
        QUIET.rouse()
        name = order.request.client_order_id
        if order.request.trigger_ticks:
            self._count_stop(order)
        elif order.state in FINAL and name in self._sent:
            self._sent.discard(name)
            if order.state is OrderState.FILLED:
                self._totals["filled"] += 1
            else:
                self._totals["unfilled"] += 1
                self._count(order)
        elif order.state is OrderState.DENIED and (name not in self._rows or self._rows[name][1] != order):
            self._count(order)
        self._number += 1
        self._rows[name] = (self._number, order)
        self._rows.move_to_end(name)
        if len(self._rows) > ROWS_KEPT:
            evicted, (number, _) = self._rows.popitem(last=False)
            self._fill_steps.pop(evicted, None)
            self._reduced_lots.pop(evicted, None)
            for operator, had in self._had.items():
                if 0 < had < number:
                    self._untold[operator] += 1

    def _count_stop(self, order: Order) -> None:
        """Count a stop order only once it is filled, as the log does. Resting or being cancelled is no failure."""
        name = order.request.client_order_id
        if order.state in FINAL and name in self._sent:
            self._sent.discard(name)
            if order.state is OrderState.FILLED:
                self._totals["sent"] += 1
                self._totals["filled"] += 1

    def _count(self, order: Order) -> None:
        if cause_of(order.reason) is not Cause.LATE_VETO:
            self._changes.add(*why_not_filled(order))

    def _note_reduced(self, stops: Iterable[OrderRequest]) -> None:
        """Send the rows of newly reduced stop orders again. A reduction has no execution report."""
        for stop in stops:
            name = stop.client_order_id
            if name in self._rows and self._reduced_lots.get(name) != stop.quantity_lots:
                self._reduced_lots[name] = stop.quantity_lots
                self.reported(self._rows[name][1])

    def _row(self, order: Order) -> OrderRow:
        spec, request = self._spec, order.request
        at = request.instrument
        tick_size = spec.tick_sizes[at]
        filled = order.cumulative_quantity
        step = self._fill_steps.get(request.client_order_id, request.step)
        lots = self._reduced_lots.get(request.client_order_id, request.quantity_lots)
        if order.state is OrderState.FILLED:  # A slice is smaller than its decision.
            lots = filled
        return OrderRow(
            client_order_id=request.client_order_id,
            step=step,
            instrument=spec.instruments[request.instrument].symbol,
            side="buy" if request.side > 0 else "sell",
            quantity=spec.amount(at, lots),
            limit_price=request.limit_ticks * tick_size,
            state=order.state,
            filled_quantity=spec.amount(at, filled),
            average_price=order.value_quanta / filled * tick_size if filled else 0.0,
            fee=order.fee_quanta * self._quantum,
            reason=shown_reason(order.reason),
            market_ns=self._last_close_ns(request, step),
            trigger_price=request.trigger_ticks * tick_size,
        )

    def _last_close_ns(self, request: OrderRequest, step: int) -> int:
        close_ns = self._market_ns(step)
        if step == 0:  # An exit before the first close counts towards this step too.
            now_ms = self._now_ms()
            decided_by_ms = min(now_ms, request.deadline_ms or now_ms)
            if decided_by_ms * 1_000_000 < close_ns:
                return close_ns - self._spec.step_ms * 1_000_000
        return close_ns

    def _push(self, operator: int) -> None:
        if lost := self._untold.pop(operator, 0):
            self.event(Severity.WARNING, f"{lost:,} order updates were dropped because a monitor could not keep up")
        had = self._had[operator]
        active = self.active
        if active is not None:
            self._note_reduced(active.reduced_stops())
        connected = active if self.venue is VenueState.CONNECTED else None
        in_doubt, to_resolve = (0, 0) if active is None else active.count_doubts()
        report = GatewayReport(
            orders_in_doubt=in_doubt,
            orders_to_resolve=to_resolve,
            books=BooksCheck() if connected is None else connected.check_books(),
            exit_checks={} if connected is None else connected.check_exits(),
            stop_checks={} if active is None else active.check_stops(),
            pid=os.getpid(),
            venue=self.venue.value,
            trading=str(self.trading),
            trading_reason=self.trading_reason,
            signed_ns=self.signed_ns,
            generation=self.generation,
            standby=self.is_standby,
            shared_account=self.shared_account,
            orders_sent=self._totals["sent"],
            orders_filled=self._totals["filled"],
            orders_rejected=self._totals["unfilled"],
            orders=tuple(map(self._row, _newer(self._rows.values(), had))),
            events=_newer(self._events, max(had, self._heard_event[operator])),
            changes=self._changes.counts(),
            quotes=self._quotes(),
        )
        if self._wire.send(operator, report_message(report)):
            self._had[operator] = self._number


def _newer(numbered: Reversible[tuple[int, Item]], had: int) -> tuple[Item, ...]:
    """Return the items numbered above `had`. `numbered` must be in ascending order."""
    found = [item for _, item in takewhile(lambda each: each[0] > had, reversed(numbered))]
    return tuple(found[::-1])


class MonitorAnswers:
    """Base class that serves one kind of monitor request in background tasks, one request per monitor at a time."""

    refusal = "no answer"

    def __init__(self, wire: Wire) -> None:
        self._wire = wire
        self._asked: dict[int, asyncio.Task[None]] = {}

    def answer(self, monitor: int, message: Application) -> None:
        """Respond in a background task. The request is ignored if this monitor already has one pending."""
        if monitor not in self._asked:
            self._asked[monitor] = asyncio.get_running_loop().create_task(self._answer(monitor, message))

    async def close(self) -> None:
        await cancel_all(*self._asked.values())

    async def _answer(self, monitor: int, message: Application) -> None:
        try:
            reply = await self._reply(message)
        except (ConnectorError, ValueError, KeyError, TypeError) as error:
            reply = {"text": f"{self.refusal}: {error}", "refused": True}
        finally:
            # The monitor's next request can arrive before a callback of this task would run.
            del self._asked[monitor]
        self._wire.send(monitor, application(Channel.CONTROL, Control.REPLY, reply, request_id=message.request_id))

    async def _reply(self, message: Application) -> dict[str, object]:
        raise NotImplementedError


class Ladders(MonitorAnswers):
    """Responds to monitors' requests for the venue's order book."""

    refusal = "no book"

    def __init__(self, wire: Wire, connector: Connector, scale: MarketScale, ledger: OrderLedger) -> None:
        super().__init__(wire)
        self._connector = connector
        self._scale = scale
        self._ledger = ledger

    async def _reply(self, message: Application) -> dict[str, object]:
        values = unpack(message.body)
        symbol, levels = str(values["instrument"]), int(values["levels"])
        if symbol not in self._scale.instruments:
            raise ValueError(f"cannot show an order book: {symbol!r} is not traded in this session")
        if not 1 <= levels <= LEVELS_MAX:
            raise ValueError(f"cannot show an order book with {levels} levels: must be 1 to {LEVELS_MAX}")
        instrument = self._scale.instruments.index(symbol)
        bids, asks = await self._connector.depth(instrument, levels)
        return ladder(self._scale, instrument, bids, asks, self._ledger.unfinished()).to_dict()
