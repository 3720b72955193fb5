"""Sends the open decisions to the gateway again after a change of leader or an outage."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from core.model.records import Severity
from core.model.state.cash import sales_first
from core.model.state.entries import OpenDecision
from core.model.state.machine import SwarmState
from core.model.state.open_orders import orders_under_way
from core.model.state.signed_changes import TradingState
from core.model.state.snapshot import is_proven
from core.model.toggles import Consensus, Toggles
from core.node.checkpoint import NodeCheckpoint
from core.node.context import NodeContext
from core.node.execution import Fence, GatewayAwayError, GatewayTroubleError
from core.node.trading_parts import TradingParts

RESENT_TOGETHER: Final = 256
"""Maximum number of orders that the leader resends before it waits for them to end."""
PROOFS_TIMEOUT_S: Final = 5.0
PROOFS_INTERVAL_S: Final = 0.05


def decisions_to_resend(state: SwarmState, *, is_lockstep: bool) -> list[OpenDecision]:
    """Return the decisions in the order in which they must be sent. `StopSender` resends the stop orders."""
    decisions = [each for each in orders_under_way(state) if is_proven(each.committed) and not each.trigger_ticks]
    if is_lockstep and state.trading is not TradingState.HALTED:
        # Hold back the orders of a partly decided step: their fills would influence its remaining decisions.
        decisions = [each for each in decisions if state.is_decided(each.step)]
    return sales_first(decisions, state.limits)


class Resender:
    """Resends decisions, and remembers whether the gateway could accept them."""

    def __init__(
        self,
        context: NodeContext,
        parts: TradingParts,
        checkpoint: NodeCheckpoint,
        *,
        show_activity: Callable[[str], None],
    ) -> None:
        self._state = context.state
        self._orders = parts.orders
        self._agreement = parts.agreement
        self._checkpoint = checkpoint
        self._events = context.events
        self._show_activity = show_activity
        self.trouble = ""
        """Why the gateway cannot accept orders, or empty. Trading pauses meanwhile, to avoid orders at stale prices."""

    async def wait_for_proofs(self) -> None:
        """Wait for peers to send the certificates of open decisions, which a peer's snapshot does not include."""
        deadline = time.monotonic() + PROOFS_TIMEOUT_S
        while missing := self._checkpoint.entries_unproven:
            self._show_activity(f"waiting for the proofs of {missing} entries")
            if time.monotonic() > deadline:
                text = f"no peer sent the proofs of {missing} entries: their orders are not sent to the gateway"
                self._events.add(Severity.ERROR, text)
                return
            await asyncio.sleep(PROOFS_INTERVAL_S)

    async def send(self, decisions: list[OpenDecision]) -> None:
        """Give `decisions` to the gateway in groups. Raises GatewayAwayError."""
        epoch, term = self._agreement.place()
        if not self.trouble:
            text = f"sending the gateway the earlier decisions that have no order result yet: {len(decisions)}"
            self._events.add(Severity.INFO, text)
        # A Byzantine leader can leave too many orders for one round trip each. The venue still gets them one by one.
        toggles = Toggles(parallel_orders=self._state.toggles.consensus is Consensus.BFT)
        for at in range(0, len(decisions), RESENT_TOGETHER):
            group = decisions[at : at + RESENT_TOGETHER]
            await self._orders.execute(group, toggles, in_flight=1, fence=Fence(epoch, term))

    def note_success(self) -> None:
        self.trouble = ""

    def note_failure(self, error: GatewayAwayError) -> None:
        """Record why `send` failed, and warn unless the gateway reported the same trouble last time."""
        trouble = str(error) if isinstance(error, GatewayTroubleError) else ""
        is_repeated = bool(trouble) and trouble == self.trouble
        self.trouble = trouble
        if not is_repeated:
            self._events.add(Severity.WARNING, f"the status of some orders is still unknown: {error}")
