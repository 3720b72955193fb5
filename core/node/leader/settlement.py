"""Makes the leader wait for the orders of earlier steps to close before it calls the strategy."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

from core.model.records import Severity
from core.model.state.open_orders import open_ids, orders_under_way
from core.node.context import NodeContext
from core.node.execution import OrderFlow
from core.node.leader.recorded_stops import RecordedStops
from core.node.leader.reports import ReportCommitter

POLL_S: Final = 0.05
"""Interval at which reports are requested from the gateway while it reports no closed order."""


class Settlement:
    """Waits until all earlier fills are in the log. The wait has a timeout, because an order may never close."""

    def __init__(
        self,
        context: NodeContext,
        orders: OrderFlow,
        *,
        reports: ReportCommitter,
        stops: RecordedStops,
        resend_open_orders: Callable[[], Awaitable[None]],
    ) -> None:
        self._state = context.state
        self._orders = orders
        self._reports = reports
        self._resend_open_orders = resend_open_orders
        self._events = context.events
        self._patience_s = context.settings.gateway_drain_s
        """The wait is abandoned after this long without a new report."""
        self._stops = stops
        self._abandoned: set[str] = set()

    def will_ask(self) -> bool:
        """Return whether the next `settle` will request reports, because there is an open order to wait for."""
        return any(each.client_order_id not in self._abandoned for each in orders_under_way(self._state))

    def _pending(self, step: int) -> list[str]:
        """Return the ids of the open orders from before `step` that are worth waiting for."""
        orders = orders_under_way(self._state)
        earlier = (each.client_order_id for each in orders if each.step < step and not each.trigger_ticks)
        return [name for name in earlier if name not in self._abandoned]

    async def settle(self, step: int) -> None:
        """Wait until the log has every fill that precedes the close of `step`."""
        await self.settle_orders(step)
        if self._state.has_stops_within_bar:
            await self._stops.prepare(step)

    async def settle_orders(self, step: int) -> None:
        """Wait until the orders of all steps before `step` have closed and are booked."""
        state = self._state
        self._abandoned.intersection_update(open_ids(state))
        deadline_s = time.monotonic() + self._patience_s
        has_resent = False
        idle_polls = 0
        while pending := self._pending(step):
            if time.monotonic() > deadline_s:
                self._abandon(pending, step)
                return
            booked = state.last_report
            is_watched = await self._orders.until_ended(pending, POLL_S)
            await self._reports.commit_next()
            if state.last_report > booked:
                deadline_s, idle_polls = time.monotonic() + self._patience_s, 0
            elif not is_watched and (idle_polls := idle_polls + 1) > 1:
                # The first empty response is ignored, because it may belong to an earlier request.
                if has_resent:
                    await asyncio.sleep(POLL_S)
                else:
                    # A former leader's decision may have been committed after the change of leader, and so never sent.
                    has_resent = True
                    await self._resend_open_orders()

    def _abandon(self, names: list[str], step: int) -> None:
        self._abandoned.update(names)
        self._events.add(
            Severity.WARNING,
            f"trading step {step} although {len(names)} earlier orders have had no result for {self._patience_s:g} s;"
            " the strategy treats them as filled, so this run's trades may differ from a backtest's",
        )
