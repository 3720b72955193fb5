"""Exchanges the messages about stops with the nodes, and decides when `StopKeeper` reviews them.

A review follows each change. A timer runs only while a level is watched, or the log lacks a stop's report.
"""

from __future__ import annotations

import asyncio
import math
import sqlite3
import time
from typing import Final

from core.exchanges.connectors.connector import Connector
from core.market.live.quiet_period import QUIET
from core.model.orders import STOP_PREFIX
from core.model.orders.reports import ExecutionReport, OrderUpdate, Touch
from core.model.proposals import ProposalRow
from core.model.protection import StopCheck
from core.model.records import OrderState, Severity
from core.model.state.order_messages import SignStops, StopsDue, StopsSigned
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.exits.signing import last_closed_step, sign_orders
from core.orders.gateway.gateway import OrderGateway
from core.orders.gateway.stops.keeper import StopKeeper
from core.orders.gateway.stops.wanted import WantedStops
from net.messages import Committed

REVIEW_INTERVAL_S: Final = 1.0
SERVED_S: Final = 2.0
"""For this long after a stop order was acknowledged, its successor is no debt. Audits could not tell the two apart."""


class StopDesk:
    """Asks the leader to place the due stops and to commit their reports, and signs the orders."""

    def __init__(
        self, context: GatewayContext, gateway: OrderGateway[Committed], connector: Connector, *, last_report: int
    ) -> None:
        """`last_report` is the last execution report that was in the log when this gateway became active."""
        self._context = context
        self._gateway = gateway
        self._wanted = WantedStops(last_report)
        self._keeper = StopKeeper(context, gateway, connector, wanted=self._wanted, review_soon=self.review_soon)
        self.watch = self._keeper.watch
        self._last_report = last_report
        self._owed_report = 0
        """The latest report that concerns a stop, and so must not wait for the next bar."""
        self._acknowledged_s: dict[int, float] = {}
        self._requests: dict[int, SignStops] = {}
        """The latest unanswered request of each node."""
        self._announced: StopsDue | None = None
        self._checks: dict[str, StopCheck] | None = None
        self._soon: asyncio.Handle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._has_failed = False
        self._is_closed = False

    def requested(self, node: int, request: SignStops) -> None:
        self._requests[node] = request
        self.review_soon()

    def reported(self, report: ExecutionReport) -> None:
        self._last_report = report.sequence
        has_level = report.instrument in self._wanted.stops or report.instrument in self._wanted.targets
        if has_level or isinstance(report, Touch):
            self._owed_report = report.sequence
        if isinstance(report, OrderUpdate) and report.client_order_id.startswith(STOP_PREFIX):
            self._owed_report = report.sequence
            if report.state is OrderState.ACCEPTED:
                self._acknowledged_s[report.instrument] = time.monotonic()
            self.date_fill(report, is_new=True)
        self._keeper.reported(report)
        self.review_soon()

    def review_soon(self) -> None:
        """Review the stops once the current callback has ended. Without any stop, this does nothing."""
        has_levels = self._wanted.stops or self._wanted.targets
        has_work = self._context.stops_wanted or has_levels or self._owed_report or self._requests
        if has_work and self._soon is None and not self._is_closed:
            self._soon = asyncio.get_running_loop().call_soon(self._review)

    def remind(self, node: int) -> None:
        """Send what is due to a node that has just connected."""
        if self._announced is not None:
            self._context.swarm.wire.send(node, self._announced.message())

    def due_instruments(self) -> list[int]:
        return [] if self._has_failed else sorted(each.instrument for each in self._keeper.due)

    def held_up(self) -> set[int]:
        """Return the instruments whose debt must neither age nor start again, because no leader could pay it now."""
        return self._keeper.held_up()

    def debts(self) -> list[int]:
        """Return the instruments whose stop order the leader owes. A request for a signature pays no debt."""
        served_by_s = time.monotonic() - SERVED_S
        owed = sorted(self.held_up().union(self.due_instruments()))
        return [at for at in owed if self._acknowledged_s.get(at, -math.inf) <= served_by_s]

    def checks(self) -> dict[str, StopCheck]:
        """Return the state of each stop, by symbol."""
        if self._checks is None or self._is_closed:
            self._checks = self._keeper.checks()
        return self._checks

    def date_fill(self, report: OrderUpdate, *, is_new: bool) -> None:
        """Have the monitors show a stop order at the step of its fill. On a recording, only a new fill's is known."""
        if not (report.last_quantity and report.client_order_id.startswith(STOP_PREFIX)):
            return
        context = self._context
        if context.quotes is not None:
            ago_ms = context.settings.now_ms() - report.ts_ns // 1_000_000
            context.feed.stop_filled(report.client_order_id, last_closed_step(context, ago_ms))
        elif is_new:
            context.feed.stop_filled(report.client_order_id, self._wanted.step + 1)

    def stand_down(self) -> None:
        """Place, cancel and report nothing more. Orders that rest stay at the venue."""
        self._is_closed = True
        for handle in (self._soon, self._timer):
            if handle is not None:
                handle.cancel()

    async def close(self) -> None:
        self.stand_down()
        await self._keeper.close()

    def _review(self) -> None:
        self._soon = None
        self._checks = None
        try:
            # The orders already show staged changes, but the position and the pauses follow only journalled reports.
            self._gateway.commit()
            self._wanted.tally(self._context.stops_wanted, self._context.swarm.members.membership.voters)
            if self._gateway.rules is not None:
                self._gateway.rules.follow_halts(self._wanted.untraded)
            self._keeper.review()
            self._has_failed = False
        except sqlite3.Error as error:
            if not self._has_failed:
                self._context.feed.event(Severity.ERROR, f"cannot journal a change of a stop; retrying: {error}")
            self._has_failed = True
        self._announce()
        for node in list(self._requests):
            self._respond(node)
        if self._timer is None and (self._has_failed or self._announced is not None or not self._keeper.is_idle):
            self._timer = asyncio.get_running_loop().call_later(QUIET.extend(REVIEW_INTERVAL_S), self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._announced = None  # A new leader may have missed it.
        self.review_soon()

    def _announce(self) -> None:
        due = StopsDue(self.due_instruments(), self._owed_report)
        if not due.instruments and due.last_report <= self._wanted.last_report:
            self._announced = None
        elif due != self._announced:
            self._announced = due
            QUIET.rouse()
            self._context.swarm.send_to_nodes(due.message())

    def _respond(self, node: int) -> None:
        """Respond to a node's request. On a recording, keep it until the node has something to do or may go on."""
        own = self._context.stops_wanted.get(node)
        is_agreed = not self._wanted.stops if own is None else self._wanted.matches(own)
        is_settled = is_agreed and self._keeper.is_settled and not self._has_failed
        # On a recording, the orders must not depend on which nodes happen to have reported.
        signs = bool(self.due_instruments()) and (is_agreed or not self._keeper.is_recording)
        is_behind = own is not None and own.last_report < self._last_report
        if self._keeper.is_recording and not (signs or is_settled or is_behind):
            return
        request = self._requests.pop(node)
        payload = self._offer(node, request.applied_index) if signs else b""
        response = StopsSigned(request.number, payload, is_settled=is_settled, last_report=self._last_report)
        self._context.swarm.wire.send(node, response.message())

    def _offer(self, node: int, applied_index: int) -> bytes:
        """Sign the due orders, allow them to be sent once, and return them as a payload for the log."""
        context = self._context
        step = self._wanted.step if context.quotes is None else last_closed_step(context)
        rows = [
            ProposalRow(step, each.lots, each.trigger_ticks, 0, 1.0, each.instrument, each.side, each.reason)
            for each in self._keeper.due
        ]
        payload = sign_orders(context, rows, node=node, applied_index=applied_index, are_stops=True)
        context.guard.stop_offers.add(node, payload)
        return payload
