"""Keeps the interfaces that `Node` and `Cycle` had in release 0.1."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from core.node.agreement import Agreement as NodeAgreement
from core.node.agreement import Decided, Traffic
from core.node.checkpoint import NodeCheckpoint
from core.node.cycle import Cycle as NodeCycle
from core.node.execution import OrderFlow
from core.node.observer import ConsensusObserver
from core.node.telemetry import NodeTelemetry
from core.state.entries import ReportBatch
from core.state.machine import SwarmState
from net.consensus.epoch import SwitchOrder
from net.former_names import delegated
from net.transport.endpoint import Endpoint


class Agreement(Protocol):
    """`core.cycle.Agreement`: what a cycle needs from its node."""

    async def agree(
        self, payloads: list[bytes], prepare: Callable[[int, int, bytes], None] | None
    ) -> list[Decided]: ...

    def place(self) -> tuple[int, int]: ...

    def traffic(self) -> Traffic: ...

    def take_reports(self) -> ReportBatch | None: ...


class Cycle(NodeCycle):
    """`core.cycle.Cycle`: takes execution reports from an agreement that offers them."""

    def _take_reports(self) -> ReportBatch | None:
        take: Callable[[], ReportBatch | None] = getattr(self._agreement, "take_reports", super()._take_reports)
        return take()


class FormerNodeMethods:
    """Released methods of `Node` that delegate to its components. Overriding one does not affect the node."""

    _agreement: NodeAgreement
    _checkpoint: NodeCheckpoint
    _orders: OrderFlow
    _state: SwarmState

    agree = delegated("_agreement", NodeAgreement.agree)
    commit = delegated("_agreement", NodeAgreement.commit)
    place = delegated("_agreement", NodeAgreement.place)
    traffic = delegated("_agreement", NodeAgreement.traffic)
    checkpoint = delegated("_observer", ConsensusObserver.checkpoint)
    committed = delegated("_observer", ConsensusObserver.committed)
    epoch_started = delegated("_observer", ConsensusObserver.epoch_started)
    evidence = delegated("_observer", ConsensusObserver.evidence)
    failed = delegated("_observer", ConsensusObserver.failed)
    leader_changed = delegated("_observer", ConsensusObserver.leader_changed)
    refused = delegated("_observer", ConsensusObserver.refused)
    restore = delegated("_observer", ConsensusObserver.restore)
    stranded = delegated("_observer", ConsensusObserver.stranded)
    event = delegated("_telemetry", NodeTelemetry.event)
    send = delegated("_endpoint", Endpoint.send)

    def entries_unproven(self) -> int:
        return self._checkpoint.entries_unproven

    def switch_mode(self, order: SwitchOrder) -> None:
        self._agreement.shell.switch_mode(order)

    def take_reports(self) -> ReportBatch | None:
        return self._orders.take_reports(self._state.last_report)
