"""Applies the swarm's injected condition to a gateway's links and to the session's own venue."""

from __future__ import annotations

import asyncio
from http import HTTPStatus

from core.exchanges.connectors.own_venue import request_own_venue
from core.model.conditions import Condition
from core.model.state.order_messages import ConditionApplied, ConditionReport
from core.orders.gateway.context import SwarmLink
from core.orders.gateway.requests.evidence import UNREADABLE
from core.session.credentials import load_credentials
from core.session.store import Session
from net.consensus.membership import includes_honest_voter
from net.tasks import cancel_all


class GatewayCondition:
    """Adopts a condition once f + 1 voters report it. Nothing is stored: nodes report it whenever they connect."""

    def __init__(self, swarm: SwarmLink, session: Session, timeout_s: float) -> None:
        self._swarm = swarm
        self._session = session
        self._timeout_s = timeout_s
        self._reported: dict[int, tuple[Condition, int]] = {}
        self._signed_ns = 0
        self._condition = Condition.NONE
        self._confirming: asyncio.Task[None] | None = None

    def receive(self, node: int, report: ConditionReport) -> None:
        """Count a node's report. If the leader wants a confirmation too early, it gets none and asks again."""
        reported = (report.condition, report.signed_ns)
        self._reported[node] = reported
        voters = self._swarm.members.membership.voters
        agreeing = [voter for voter in voters if self._reported.get(voter) == reported]
        if report.signed_ns > self._signed_ns and includes_honest_voter(agreeing, voters):
            self._signed_ns = report.signed_ns
            self._condition = report.condition
            self._swarm.wire.inject(report.condition.effect.link)
        is_adopted = reported == (self._condition, self._signed_ns)
        is_busy = self._confirming is not None and not self._confirming.done()
        if report.wants_confirmation and is_adopted and not is_busy:
            self._confirming = asyncio.create_task(self._confirm(node, report))

    async def close(self) -> None:
        await cancel_all(self._confirming)

    async def _confirm(self, node: int, report: ConditionReport) -> None:
        problem = await self._apply_to_venue(report.condition)
        self._swarm.wire.send(node, ConditionApplied(report.signed_ns, problem).message())

    async def _apply_to_venue(self, condition: Condition) -> str:
        """Send the condition to the venue. Return why that failed, or an empty string."""
        port_file = self._session.venue_rest_port_file
        try:
            api_key = load_credentials(self._session.venue_keys_file).api_key
            async with asyncio.timeout(self._timeout_s):
                status, _ = await request_own_venue(port_file, api_key, "/control", post=condition.value)
        except UNREADABLE as error:
            return f"the venue did not confirm the condition: {error!r}"
        if status == HTTPStatus.OK:
            return ""
        return f"the venue refused the condition with HTTP status {status}"
