"""`core.leader.Leader` with the interface of release 0.1, which takes one `swarm` instead of the node's components."""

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
    """What the `Leader` of release 0.1 needs from its node."""

    def place(self) -> tuple[int, int]: ...

    async def commit(self, payload: bytes) -> Applied: ...

    def switch_mode(self, order: SwitchOrder) -> None: ...

    def entries_unproven(self) -> int: ...

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool: ...

    def event(self, severity: Severity, text: str) -> None: ...


class _Parts:
    """Adapts a `Swarm` to the interfaces of `Agreement` and `NodeCheckpoint`."""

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
    """The current leader behind the constructor of release 0.1. It requests reports through `orders`."""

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
        """Handle a message from the gateway."""
        self._orders.deliver(message)

    def take_reports(self) -> ReportBatch | None:
        """Return the gateway's newest signed batch of reports, or None if all of them are committed."""
        return self._orders.take_reports(self._state.last_report)
