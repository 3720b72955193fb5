"""The leader's part in placing stop orders (`core.model.state.stops`).

On a live market, this work runs beside the cycles, so that neither waits for the other. That is safe because a stop
order reserves nothing, and so changes no plan. On a recording, `recorded_stops` does it between two steps.
"""

from __future__ import annotations

import asyncio
import math
import time
from typing import Final

from core.model.records import Severity
from core.model.state.open_orders import stops_under_way
from core.model.state.order_messages import StopsSigned
from core.model.state.snapshot import is_proven
from core.node.agreement import LeadershipLostError, RefusedError
from core.node.context import NodeContext
from core.node.execution import Fence, GatewayAwayError
from core.node.leader.reports import ReportCommitter
from core.node.trading_parts import TradingParts
from core.session.process.process_care import essential

RESEND_S: Final = 1.0
"""A stop order without a result goes to the gateway again after this time. It never reaches the venue twice."""


class StopSender:
    """Has the gateway sign the due stops, commits them and sends them."""

    def __init__(self, context: NodeContext, parts: TradingParts) -> None:
        self._parts = parts
        self._state = context.state
        self._link = parts.stops
        self._in_flight = context.settings.orders_in_flight
        self._resend_s: dict[str, float] = {}
        """By id, the monotonic time at which each stop order under way is sent again."""

    async def place(self) -> StopsSigned | None:
        """Place the due stops, and return the gateway's response, if any. Raises like `Agreement.commit`."""
        response = await self._link.sign()
        if response is not None and response.payload:
            await self._parts.agreement.commit(response.payload)
            self.send()
        return response

    def send(self) -> None:
        """Give the gateway the committed stop orders that it may lack, including a former leader's."""
        parts = self._parts
        now_s = time.monotonic()
        orders = {each.client_order_id: each for each in stops_under_way(self._state) if is_proven(each.committed)}
        self._resend_s = {name: self._resend_s.get(name, -math.inf) for name in orders}
        due = [name for name, resend_s in self._resend_s.items() if resend_s <= now_s]
        if due:
            self._resend_s.update(dict.fromkeys(due, now_s + RESEND_S))
            fence = Fence(*parts.agreement.place())
            parts.orders.send([orders[name] for name in due], self._in_flight, fence)


class LiveStops:
    """A task that commits reports and places stops as soon as the gateway has news, whatever the loop is doing."""

    def __init__(self, context: NodeContext, parts: TradingParts, *, reports: ReportCommitter) -> None:
        self._state = context.state
        self._link = parts.stops
        self._sender = StopSender(context, parts)
        self._reports = reports
        self._events = context.events
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        if self._task is None:
            self._task = essential(self._run())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _run(self) -> None:
        has_news = self._link.has_news
        while True:
            if stops_under_way(self._state):
                await has_news.sleep(RESEND_S)
            else:
                await has_news.wait()
            has_news.clear()
            try:
                await self._serve()
            except (GatewayAwayError, LeadershipLostError):
                pass  # The loop reports these, and the gateway repeats what is still due.
            except RefusedError as error:
                self._events.add(Severity.WARNING, f"placing stops was interrupted, and will be tried again: {error}")

    async def _serve(self) -> None:
        await self._reports.commit_next()
        self._sender.send()
        if self._link.take_due_placement():
            await self._sender.place()
