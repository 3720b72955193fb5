"""Looks up orders in doubt in the background, while the swarm trades on.

An order is in doubt if it may have been sent, but the venue has not acknowledged it. The doubt ends when the venue
reports the order. If the venue enforces deadlines, it also ends when the venue's clock is `SETTLE_MS` past the order's
deadline and a later lookup finds nothing. Otherwise an operator has to decide (`core.orders.gateway.resolution`).

An order is also in doubt while the venue reports it with a status that the connector does not know. No deadline ends
that doubt.

A stop order is in doubt whenever a lookup misses it. Its deadline may be weeks old, so `SETTLE_MS` counts from the
first miss, and the order must also be missing from the list of open orders. One lookup suffices if the journal proves
that the order was never sent (`OrderJournal.is_original`). At a venue without deadlines, the doubt lasts longer by the
time for which the request is valid (`ExpiringStops`).
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final, Protocol

from core.exchanges.connectors.connector import (
    HISTORY_LAG_MS_MAX,
    PROCESSING_MS_MAX,
    Connector,
    ConnectorError,
    ExpiringStops,
    VenueClock,
)
from core.model.orders import OPEN, Order, OrderRequest
from core.model.records import OrderState
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.listener import GatewayListener
from core.orders.gateway.open_stops import stop_reason
from net.tasks import cancel_all

SETTLE_MS: Final = PROCESSING_MS_MAX + HISTORY_LAG_MS_MAX
"""Time for a request that arrived just before its deadline to become visible to lookups."""
FIRST_PAUSE_S: Final = 0.25
PAUSE_S_MAX: Final = 30.0
STOPPING_PAUSE_S_MAX: Final = 1.0
"""Maximum pause between lookups during shutdown. The pause doubles after each lookup, to spare the rate limits."""
LOOKUPS_AT_ONCE: Final = 64
NO_DEADLINES: Final = (
    "this venue's protocol cannot limit how late an order may arrive: an order that gets no response and that the "
    "venue does not report blocks entries in its instrument until you run `tradetui resolve`"
)


def may_precede_sync(request: OrderRequest, *, venue_enforces_deadlines: bool) -> bool:
    """Return whether an order may be sent before its row in the journal is synced.

    A power cut can then lose the row, so a missing row does not show that the order was never sent. That is harmless
    only if the doubt ends by itself. Elsewhere, a takeover would need an operator for every order that never left.
    """
    return venue_enforces_deadlines and request.deadline_ms > 0 and not request.trigger_ticks


class Link(Protocol):
    """The part of the gateway that keeps the venue connected and reconciled (`VenueLink`)."""

    @property
    def is_connected(self) -> bool: ...

    def reconcile_soon(self) -> None: ...

    async def give_up(self, reason: str) -> None: ...


class Sender(Protocol):
    """The part of the gateway that sends orders and looks them up (`Placement`)."""

    def commit(self) -> None:
        """Journal the staged changes, and publish their reports."""

    def awaits_response(self, name: str) -> bool:
        """Return whether this process has queued or sent the order, and has no response yet."""

    async def look_up(self, order: Order) -> bool:
        """Query the order, apply the response, and return whether the venue knows the order. Raises ConnectorError."""

    def expire(self, order: Order) -> None: ...


class DoubtWatch:
    """Tracks the orders whose outcome is unknown, and runs a task for each that repeatedly queries the venue."""

    def __init__(
        self, connector: Connector, ledger: OrderLedger, listener: GatewayListener, *, sender: Sender, link: Link
    ) -> None:
        self._clock = connector if isinstance(connector, VenueClock) else None
        self._connector = connector
        self._stop_window_ms = connector.stop_window_ms if isinstance(connector, ExpiringStops) else 0
        self._missed_ms: dict[str, int] = {}
        """For each watched stop order, the venue time of the first lookup that did not find it."""
        self._is_embedded = connector.replays
        self._ledger = ledger
        self._sender = sender
        self._link = link
        self._listener = listener
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._unknown_status: set[str] = set()
        """The watched orders that the venue has reported with an unknown status."""
        self._wake = asyncio.Event()
        self._pause_max_s = PAUSE_S_MAX
        self._turns = asyncio.Semaphore(LOOKUPS_AT_ONCE)

    @property
    def venue_enforces_deadlines(self) -> bool:
        return self._clock is not None and self._clock.enforces_deadlines

    def orders(self) -> list[Order]:
        """Return the orders whose outcome is unknown, oldest first."""
        return [order for name in self._tasks if (order := self._in_doubt(name)) is not None]

    def settles_at_ms(self, request: OrderRequest) -> int:
        """Return the Unix time by which queries are sure to find the order, if it arrived before its deadline."""
        since_ms = max(request.deadline_ms, self._missed_ms.get(request.client_order_id, 0))
        if request.trigger_ticks:
            since_ms += self._stop_window_ms
        # The embedded venue handles a request at once or never, and its lookups do not lag.
        return since_ms + (0 if self._is_embedded else SETTLE_MS)

    def gives_up_at_ms(self, request: OrderRequest) -> int | None:
        """Return the venue time after which an order that is not found counts as expired; None if it never does."""
        if self.has_unknown_status(request.client_order_id):
            return None
        if request.trigger_ticks:
            expires = self.venue_enforces_deadlines or self._stop_window_ms > 0
        else:
            expires = self.venue_enforces_deadlines and request.deadline_ms > 0
        return self.settles_at_ms(request) if expires else None

    def counts(self) -> tuple[int, int]:
        """Return two counts: orders whose outcome is unknown, and those of them that never expire by themselves."""
        orders = self.orders()
        return len(orders), sum(self.gives_up_at_ms(order.request) is None for order in orders)

    def adopt(self, order: Order) -> bool:
        """Start querying the venue for an unacknowledged order in the background. Return whether it is being watched.

        The order is not watched if the caller can settle it by waiting for `Connector.cannot_arrive`. That holds for an
        order that this process sent to the embedded venue. At a venue with a receive window, it also holds for an order
        without a deadline, which only a stored log of version 1 or 2 can leave open.
        """
        name = order.request.client_order_id
        if order.state not in (OrderState.SUBMITTED, OrderState.UNKNOWN):
            return False
        if not self._outlasts_wait(order.request):
            return False
        if order.state is OrderState.SUBMITTED:
            self._ledger.mark(order, OrderState.UNKNOWN, "the venue has not acknowledged the order")
        self._start_watching(name)
        return True

    def adopt_missing_stop(self, stop: Order) -> None:
        """Keep querying a stop order that a lookup did not find, even if the venue had acknowledged it."""
        if stop.state not in OPEN:
            return
        if stop.state is not OrderState.UNKNOWN:
            reason = stop_reason(stop, OrderState.UNKNOWN, "a lookup at the venue did not find the order")
            self._ledger.mark(stop, OrderState.UNKNOWN, reason)
        self._start_watching(stop.request.client_order_id)

    def adopt_unknown_status(self, order: Order, reason: str) -> None:
        """Keep querying an order that the venue reports with an unknown status, and report that once."""
        name = order.request.client_order_id
        if order.state is not OrderState.UNKNOWN or self.has_unknown_status(name):
            return
        self._unknown_status.add(name)
        self._start_watching(name)
        self._listener.error(
            f"order {name} is in doubt: {reason}; cancel it at the exchange if it is open, then run `tradetui resolve`"
        )

    def has_unknown_status(self, name: str) -> bool:
        return name in self._unknown_status

    def _start_watching(self, name: str) -> None:
        if name not in self._tasks:
            self._tasks[name] = asyncio.create_task(self._watch(name))

    def _outlasts_wait(self, request: OrderRequest) -> bool:
        if request.deadline_ms and not self._sender.awaits_response(request.client_order_id):
            return True  # an earlier gateway may still be running, and may yet send the order
        if self._clock is None or self._is_embedded:
            return False
        return bool(request.deadline_ms) or not self._clock.enforces_deadlines

    def wake(self) -> None:
        """Query all watched orders at once, for example after a reconnect."""
        woken, self._wake = self._wake, asyncio.Event()
        woken.set()

    def hurry(self) -> None:
        """Query all watched orders at once and then at short intervals, because the gateway is about to stop."""
        self._pause_max_s = STOPPING_PAUSE_S_MAX
        self.wake()

    async def stop(self) -> None:
        await cancel_all(*self._tasks.values())

    def _in_doubt(self, name: str) -> Order | None:
        return self._ledger.in_doubt.get(name)

    async def _watch(self, name: str) -> None:
        pause_s, failure = FIRST_PAUSE_S, ""
        while self._in_doubt(name) is not None:
            wake, left_s = self._wake, PAUSE_S_MAX
            try:
                async with self._turns:
                    left_s = await self._check(name)
            except Exception as error:
                text = str(error) if isinstance(error, ConnectorError) else repr(error)
                if text != failure and self._link.is_connected:
                    self._listener.error(
                        f"order {name} stays in doubt, because looking it up at the venue failed: {text}"
                    )
                failure = text
            if self._in_doubt(name) is not None:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(pause_s, left_s, self._pause_max_s)):
                        await wake.wait()
            pause_s = min(2 * pause_s, PAUSE_S_MAX)
        del self._tasks[name]
        self._missed_ms.pop(name, None)
        self._unknown_status.discard(name)
        if not self._tasks:
            self._link.reconcile_soon()  # Balances are not compared while an order is in doubt.

    async def _check(self, name: str) -> float:
        """Query the order once, and expire it if the venue does not know it and it can no longer arrive.

        Return the maximum number of seconds to wait before the next query.
        """
        order = self._in_doubt(name)
        if order is None or not self._link.is_connected:
            return PAUSE_S_MAX
        due_ms = self.gives_up_at_ms(order.request)
        if due_ms is None or self._clock is None:
            await self._sender.look_up(order)
            return PAUSE_S_MAX
        # The clock is read first: only a lookup that began after the due time proves anything.
        now_ms = await self._clock.venue_time_ms()
        if await self._sender.look_up(order):
            return PAUSE_S_MAX
        if order.request.trigger_ticks:
            due_ms = await self._note_missing_stop(order.request, now_ms)
        left_ms = due_ms - now_ms
        if left_ms < 0 and (order := self._in_doubt(name)) is not None:
            self._sender.expire(order)
        return max(left_ms + 1, 50) / 1e3

    async def _note_missing_stop(self, stop: OrderRequest, now_ms: int) -> int:
        """Record that a lookup has missed a stop order, and return the venue time after which it counts as gone."""
        name = stop.client_order_id
        self._missed_ms.setdefault(name, now_ms)
        is_due = now_ms > self.settles_at_ms(stop)
        if is_due and any(each.client_order_id == name for each in await self._connector.open_orders()):
            self._missed_ms[name] = now_ms  # The next reconciliation finds it in that list, and ends the doubt.
        return self.settles_at_ms(stop)
