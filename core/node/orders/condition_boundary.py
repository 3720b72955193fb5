"""Keeps the times that a node measures under one injected condition apart from those under the next."""

from __future__ import annotations

from core.model.conditions import Condition
from core.model.records import CycleRecord, Severity
from core.model.state.entries import Applied
from core.node.context import NodeContext
from core.node.followers import LogFollower
from core.node.orders.fill_timer import FillTimer
from core.timing.order_latency import OrderLatency
from net.messages import Committed


class ConditionBoundary(LogFollower):
    """Restarts the timing of orders when the condition changes.

    The leader lets orders end before it commits a change. An order that outlasts that wait counts as still waiting
    under the old condition.
    """

    def __init__(self, context: NodeContext, fills: FillTimer, latency: OrderLatency | None) -> None:
        self._state = context.state
        self._fills = fills
        self._latency = latency
        self._events = context.events
        self._condition = Condition.NONE

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        if self._state.injected.condition is not self._condition:
            self._restart()

    def on_restore(self) -> None:
        if self._state.injected.condition is not self._condition:
            self._restart()

    def excludes(self, record: CycleRecord) -> bool:
        """Return whether the condition changed during the cycle that just ended, by a former leader's late commit."""
        if record.condition is self._condition:
            return False
        self._events.add(
            Severity.INFO, f"cycle {record.cycle} ran under two conditions and is excluded from statistics"
        )
        return True

    def _restart(self) -> None:
        self._condition = self._state.injected.condition
        if self._latency is not None:
            self._latency.restart()
        self._fills.restart()
