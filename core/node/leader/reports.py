"""Commits the gateway's execution reports while no batch of decisions is there to carry them."""

from __future__ import annotations

import asyncio
import time

from core.market.live.quiet_period import QUIET
from core.model.records import Severity, VenueState
from core.model.state.entries import (
    ReportBatch,
    encode_reports,
)
from core.node.agreement import LeadershipLostError, RefusedError
from core.node.context import NodeContext
from core.node.execution import GatewayAwayError, outage_cause
from core.node.trading_parts import TradingParts

REPORTS_TIMEOUT_S = 2.0
REPORTS_INTERVAL_S = 1.0
"""Interval between requests for reports while no cycle runs. The account can change without an order."""


class ReportCommitter:
    """Requests execution reports from the gateway, and commits them to the log."""

    def __init__(self, context: NodeContext, parts: TradingParts) -> None:
        self._state = context.state
        self._orders = parts.orders
        self._agreement = parts.agreement
        self._single_round = parts.single_round
        self._events = context.events
        self._next_request_s = 0.0
        self._fetching = asyncio.Lock()
        """Keeps one task from concluding that there are no reports, while another is still committing them."""

    async def commit_all(self) -> None:
        """Commit reports until the gateway has no more, or the venue is lost."""
        async with self._fetching:
            await self._fetch_and_commit(once=False)

    async def commit_next(self) -> None:
        """Commit the gateway's next batch of reports, if it has any. Raises GatewayAwayError if the venue is lost."""
        if self._orders.venue is not VenueState.CONNECTED:
            raise GatewayAwayError(outage_cause(self._orders.venue))
        async with self._fetching:
            await self._fetch_and_commit(once=True)

    async def poll(self) -> None:
        """Commit the reports that have arrived, and request more now and then. Never wait for the gateway."""
        if self._orders.venue is not VenueState.CONNECTED:
            return
        batch = self._orders.take_reports(self._state.last_report)
        if batch is not None:
            await self._commit_batch(batch)
        if time.monotonic() >= self._next_request_s and not QUIET.left_s():
            self._next_request_s = time.monotonic() + REPORTS_INTERVAL_S
            self._orders.request_reports(self._state.last_report)

    async def _fetch_and_commit(self, *, once: bool) -> None:
        while self._orders.venue is VenueState.CONNECTED:
            batch = self._orders.take_reports(self._state.last_report)
            if batch is None:
                if not self._orders.request_reports(self._state.last_report):
                    raise LeadershipLostError("the gateway is unreachable")
                try:
                    async with asyncio.timeout(REPORTS_TIMEOUT_S):
                        await self._orders.reports_arrived.wait()
                except TimeoutError:
                    self._events.add(Severity.WARNING, "the gateway sent no order reports in time; retrying")
                    continue
                batch = self._orders.take_reports(self._state.last_report)
            await self._commit_batch(batch)
            if once or batch is None:
                return

    async def _commit_batch(self, batch: ReportBatch | None) -> None:
        """Commit `batch`, after any opinions that the log still lacks."""
        payloads = self._single_round.take_unlogged()
        if batch is not None:
            payloads.append(encode_reports(batch, self._state.toggles.serialization))
        try:
            if len(payloads) > 1:
                await self._agreement.agree(payloads, None)
            elif payloads:
                await self._agreement.commit(payloads[0])
        except RefusedError as error:
            text = f"the gateway's reports were refused, retrying: {error}; check that its key matches the roster"
            self._events.add(Severity.ERROR, text)
            await asyncio.sleep(REPORTS_TIMEOUT_S)
