"""Advances a recording's venue to a bar that reaches a stop, before the swarm has decided that step.

Otherwise only a committed order moves the venue. So that no single node can move it, f + 1 voters must report that this
bar is the next one in their logs, and no stop may still be due. For the leader's part, see
`core.node.leader.recorded_stops`.
"""

from __future__ import annotations

import asyncio

from core.model.records import Severity
from core.model.state.order_messages import PlayBar, StopsSigned
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.generations.failover import Failover
from net.consensus.membership import includes_honest_voter
from net.tasks import cancel_all


class BarPlayer:
    """Responds to `PlayBar` once the bar's fills are journalled. A leader that gets no response asks again."""

    def __init__(self, context: GatewayContext, failover: Failover) -> None:
        self._context = context
        self._failover = failover
        self._requests: dict[int, PlayBar] = {}
        """The latest unanswered request of each node."""
        self._task: asyncio.Task[None] | None = None

    def requested(self, node: int, request: PlayBar) -> None:
        self._requests[node] = request
        self.review()

    def review(self) -> None:
        """Serve the requests that enough voters support. Call this after each `StopsWanted`."""
        if self._requests and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._serve())

    async def close(self) -> None:
        await cancel_all(self._task)

    def _is_confirmed(self, step: int) -> bool:
        agreeing = [node for node, report in self._context.stops_wanted.items() if report.due_bar == step]
        return includes_honest_voter(agreeing, self._context.swarm.members.membership.voters)

    async def _serve(self) -> None:
        while nodes := [node for node, request in self._requests.items() if self._is_confirmed(request.step)]:
            request = self._requests.pop(nodes[0])
            try:
                await self._respond(nodes[0], request)
            except Exception as error:
                self._context.feed.event(
                    Severity.WARNING, f"cannot advance the venue to step {request.step}: {error!r}"
                )

    async def _respond(self, node: int, request: PlayBar) -> None:
        await asyncio.sleep(0)  # Let the desk review the latest `StopsWanted` first.
        active = self._failover.active
        if active is None:
            return
        gateway = active.gateway
        may_advance = not active.stops.due_instruments()
        if may_advance:
            await gateway.advance(request.step)
            # The stream has normally brought the fills by now, but only a lookup proves that there were none.
            for order in gateway.stop_orders():
                if order.request.client_order_id in request.ids:
                    await gateway.reconciler.orders.look_up(order)
            gateway.commit()
        last_report = active.journal.last_sequence()
        response = StopsSigned(request.number, payload=b"", is_settled=may_advance, last_report=last_report)
        self._context.swarm.wire.send(node, response.message())
