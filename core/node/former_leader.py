"""`core.leader.Leader` as release 0.1 had it: with one `swarm` in place of the node's parts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from core.model.records import CycleRecord, Severity
from core.node import leader
from core.node.cycle import Cycle
from core.node.execution import OrderFlow
from core.runtime.settings import Settings
from core.state.entries import Applied, ReportBatch
from core.state.machine import SwarmState
from net.consensus.epoch import SwitchOrder
from net.messages import Application


class Swarm(Protocol):
    """What that leader needs of its node."""

    def place(self) -> tuple[int, int]: ...

    async def commit(self, payload: bytes) -> Applied: ...

    def switch_mode(self, order: SwitchOrder) -> None: ...

    def entries_unproven(self) -> int: ...

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool: ...

    def event(self, severity: Severity, text: str) -> None: ...


class _Parts:
    """A swarm in the place of today's agreement and checkpoint."""

    def __init__(self, swarm: Swarm) -> None:
        self.shell = swarm

    @property
    def entries_unproven(self) -> int:
        return self.shell.entries_unproven()

    def event(self, severity: Severity, text: str) -> None:
        self.shell.event(severity, text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.shell, name)


class Leader(leader.Leader):
    """Today's leader. It asks the gateway for reports over the wire of `orders`."""

    def __init__(
        self,
        settings: Settings,
        state: SwarmState,
        cycle: Cycle,
        orders: OrderFlow,
        swarm: Swarm,
        on_cycle: Callable[[CycleRecord], None],
    ) -> None:
        parts: Any = _Parts(swarm)
        super().__init__(settings, state, cycle, orders, parts, parts, parts.event, on_cycle)

    def deliver(self, message: Application) -> None:
        """A message of the gateway."""
        self._orders.deliver(message)

    def take_reports(self) -> ReportBatch | None:
        """The gateway's newest signed batch, if it says something that is not committed yet."""
        return self._orders.take_reports(self._state.last_report)
