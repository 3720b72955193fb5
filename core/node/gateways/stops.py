"""A node's messages with the appointed gateway about the stops that act within a bar (`core.model.state.stops`)."""

from __future__ import annotations

import asyncio
import time
from typing import Final

from msgspec.structs import replace

from core.market.events import MarketData
from core.model.messages import OrderKind
from core.model.state.machine import SwarmState
from core.model.state.open_orders import orders_under_way, stops_under_way
from core.model.state.order_messages import PlayBar, SignStops, StopsDue, StopsSigned, StopsWanted, Wire
from core.model.state.stops import WantedStop
from core.model.state.wanted_stops import untraded_instruments, unwanted_stops, wanted_stops, wanted_targets
from core.node.gateways.next_bar import is_between_steps, reached_stops, stops_for_next_bar
from core.node.wakeup import Wakeup
from net.messages import Application

STOP_KINDS: Final = frozenset({OrderKind.STOPS, OrderKind.STOP_ORDERS})
RESPONSE_TIMEOUT_S: Final = 3.0
NOTICE_LIFETIME_S: Final = 2.5
"""How long a `StopsDue` counts. The gateway repeats it every second."""


class StopLink:
    """Reports the wanted stops, remembers what the gateway finds due, and carries the leader's requests."""

    def __init__(self, state: SwarmState, wire: Wire, data: MarketData) -> None:
        self._state = state
        self._wire = wire
        self._data = data
        self._reported: StopsWanted | None = None
        """The latest report; None while the strategy has no such stops."""
        self._due = StopsDue([], 0)
        self._due_until_s = 0.0
        self._is_placement_due = False
        self._number = 0
        self._response: asyncio.Future[StopsSigned | None] | None = None
        self.has_news = Wakeup()
        """Set when a leader may have a report to commit, or a stop to place."""

    # What every node does

    def follow_log(self) -> None:
        """Report each change of the wanted stops. The gateway believes f + 1 voters."""
        state = self._state
        has_stops = state.has_stops_within_bar
        before = self._reported
        if not has_stops and before is None:
            return
        # A level that follows a recorded close must not be compared with that same bar.
        if not state.spec.is_live and not is_between_steps(state):
            return
        report = self._report()
        self._reported = report if has_stops else None
        if before is None or report != replace(before, applied_index=report.applied_index, step=report.step):
            self._send(report.message())
        if stops_under_way(state):
            self.has_news.set()

    def _report(self) -> StopsWanted:
        state = self._state
        report = StopsWanted(
            stops=self.wanted_orders(),
            unwanted=unwanted_stops(state),
            last_report=state.last_report,
            applied_index=state.applied_index,
            step=max(0, min(state.decided_step.tolist())),
            untraded=tuple(untraded_instruments(state)),
            targets=tuple(wanted_targets(state)) if state.spec.is_live else (),
        )
        if not state.spec.is_live and not orders_under_way(state) and self.reached_stops():
            report.due_bar = state.cycles_done
        return report

    def wanted_orders(self) -> list[WantedStop]:
        return wanted_stops(self._state) if self._state.spec.is_live else stops_for_next_bar(self._state, self._data)

    def reached_stops(self) -> list[str]:
        return reached_stops(self._state, self._data)

    def announce(self) -> None:
        """Repeat the report for a gateway that may be new, or may have missed it."""
        if self._reported is None:
            self.follow_log()  # A session that takes positions over has stops before its first entry.
        else:
            self._send(self._reported.message())

    def gateway_lost(self) -> None:
        """Forget what was due, and end the wait for a response. A successor may number its reports differently."""
        self._due = StopsDue([], 0)
        self._due_until_s = 0.0
        self._respond(None)

    def deliver(self, message: Application) -> None:
        """Handle a message of one of the `STOP_KINDS` from the appointed gateway."""
        if message.kind == OrderKind.STOPS:
            self._due = StopsDue.decode(message.body)
            self._is_placement_due = bool(self._due.instruments)
            if self._is_placement_due:  # A later notice may lack the stop only because a trade holds it up.
                self._due_until_s = time.monotonic() + NOTICE_LIFETIME_S
            self.has_news.set()
            if self._reported is None and not self._state.has_stops_within_bar:
                self._send(self._report().message())  # The gateway repeats itself until it knows how far the log is.
        elif (response := StopsSigned.decode(message.body)).number == self._number:
            self._respond(response)

    def orders_moved(self) -> None:
        """Note that orders were acknowledged or have ended. A fill makes a stop due only once it is in the log."""
        if self._reported is not None:
            self.has_news.set()

    @property
    def is_work_due(self) -> bool:
        """Whether the gateway is waiting for the leader."""
        awaits_placement = time.monotonic() < self._due_until_s
        return awaits_placement or self._due.last_report > self._state.last_report

    # What the leader does

    def take_due_placement(self) -> bool:
        """Return whether the gateway has asked for a placement since the last call."""
        is_due = self._is_placement_due
        self._is_placement_due = False
        return is_due

    async def sign(self) -> StopsSigned | None:
        """Request orders for the due stops. Return None if the gateway does not respond."""
        return await self._request(SignStops(self._number + 1, self._state.applied_index))

    async def play_bar(self, step: int, names: list[str]) -> StopsSigned | None:
        """Have the venue advanced to a bar that reaches these stops. Return None if the gateway does not respond."""
        return await self._request(PlayBar(self._number + 1, step, names))

    async def _request(self, request: SignStops | PlayBar) -> StopsSigned | None:
        self._number = request.number
        self._response = asyncio.get_running_loop().create_future()
        self._send(request.message())
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                return await self._response
        except TimeoutError:
            return None

    def _respond(self, response: StopsSigned | None) -> None:
        if self._response is not None and not self._response.done():
            self._response.set_result(response)

    def _send(self, message: Application) -> None:
        self._wire.send(self._state.generations.current.gateway, message)
