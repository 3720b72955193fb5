"""Checks a Byzantine leader against the log and the gateway, and gives up its view if it withholds its work."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from itertools import islice, takewhile
from typing import Final

from core.market.live.quiet_period import QUIET
from core.model.records import Severity
from core.model.toggles import Consensus, Toggles
from core.node.followers import LogFollower
from core.node.gateways.links import GatewayLinks
from core.node.leadership.trading_parts import TradingParts
from core.node.optimistic.veto_budget import VetoBudget
from core.node.watch.debts import Lapse, LeaderDebts
from core.runtime.endpoints import timer_scale
from core.runtime.settings import Settings
from core.state.entries import Applied
from core.state.order_messages import AUDITED_MAX, Audit
from net.consensus.membership import byzantine_faults
from net.consensus.replica.core import Replica
from net.messages import Committed

CHECK_INTERVAL_S: Final = 1.0
GRACE_CHECKS: Final = 5
"""Short enough that a leader is late before an order of the default lifetime expires."""
STRATEGY_S: Final = 1.0
"""The time per step of a user's strategy that `GRACE_CHECKS` covers."""
INSTRUMENT_CHECKS: Final = 0.5
"""Further grace for each instrument, while the leader decides or sends orders one at a time."""
SKIPPED_AUDITS: Final = 4
"""Audits that are skipped after one that found nothing, unless the log changes. Dust can stay due for weeks."""


def grace_checks(settings: Settings, toggles: Toggles, instruments: int) -> int:
    """Return how many checks a debt may last. An honest leader may have to finish a cycle first."""
    checks: float = GRACE_CHECKS
    sends_together = toggles.parallel_orders or toggles.async_confirmation
    if not (toggles.batching and sends_together):
        checks += INSTRUMENT_CHECKS * instruments
    if settings.strategy:  # The peers may run the strategy only after the leader has.
        checks += 2 * max(0.0, settings.strategy_time_max_ms / 1e3 - STRATEGY_S) / CHECK_INTERVAL_S
    return math.ceil(checks)


class LeaderWatch(LogFollower):
    """Performs the I/O for `LeaderDebts` and `VetoBudget`. It sleeps outside Byzantine mode."""

    def __init__(
        self,
        parts: TradingParts,
        replica: Replica,
        *,
        gateways: GatewayLinks,
        own_budget: VetoBudget,
        event: Callable[[Severity, str], None],
    ) -> None:
        """`own_budget` is the budget that this node keeps to while it leads."""
        self._settings = parts.settings
        self._state = parts.state
        self._agreement = parts.agreement
        self._own_budget = own_budget
        self._replica = replica
        self._gateways = gateways
        self._event = event
        self._became_byzantine = asyncio.Event()
        self._leader: int | None = None
        """The watched leader. A renewal of the view keeps the leader, and so its record."""
        self._debts = LeaderDebts()
        self._vetoes = VetoBudget()
        self._reported: set[Lapse] = set()
        self._ignores_vetoes = False
        self._has_traded = False
        self._checked_index = 0
        """The last applied entry at the previous check."""
        self._audits_to_skip = 0

    @property
    def _is_byzantine(self) -> bool:
        return self._state.toggles.consensus is Consensus.BFT

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        if recovered or not self._is_byzantine:
            return
        self._became_byzantine.set()
        self._follow_leader()
        self._audits_to_skip = 0
        self._has_traded |= bool(applied.accepted)
        cycles_done = self._state.cycles_done
        self._ignores_vetoes |= self._vetoes.applied(applied, cycles_done)
        self._own_budget.applied(applied, cycles_done)

    def on_restore(self) -> None:
        self._became_byzantine.set()
        self._vetoes = VetoBudget()
        self._audits_to_skip = 0

    async def run(self) -> None:
        interval_s = CHECK_INTERVAL_S * timer_scale(self._settings)
        while True:
            if not self._is_byzantine:
                self._became_byzantine.clear()
                await self._became_byzantine.wait()
            await QUIET.sleep(interval_s)
            self._follow_leader()
            if self._leader is not None and not self._agreement.leads():
                self._check()

    def _follow_leader(self) -> None:
        leader = self._replica.leader if self._is_byzantine else None
        if leader == self._leader:
            return
        if self._leader is not None:
            self._debts.replaced(self._leader, byzantine_faults(len(self._state.membership.voters)))
        self._leader = leader
        self._vetoes = VetoBudget()
        self._ignores_vetoes = False
        self._reported.clear()

    def _check(self) -> None:
        state = self._state
        grace = grace_checks(self._settings, state.toggles, len(state.spec.instruments))
        lapse = self._debts.begin_check(
            has_traded=self._has_traded, awaits_appointment=self._gateways.awaits_appointment(), grace=GRACE_CHECKS
        )
        lapse = self._audit(grace) or lapse
        if self._ignores_vetoes:
            lapse = Lapse.VETOES
        self._ignores_vetoes = False
        self._has_traded = False
        self._checked_index = state.applied_index
        if lapse is not None:
            self._give_up_view(lapse)

    def _audit(self, grace: int) -> Lapse | None:
        """Count the response to the previous check's audit, and request the next one if anything is outstanding."""
        state = self._state
        result = self._gateways.take_audit()
        in_doubt = state.generations.in_doubt
        blocked = set(in_doubt.values())
        exits = [each.instrument for each in state.due_exits() if each.instrument not in blocked]
        lasting = takewhile(
            lambda each: each.committed.entry.index <= self._checked_index, state.open_decisions.values()
        )
        names = [each.client_order_id for each in lasting]
        lapse = None
        if result is not None:
            lapse = self._debts.audited(result, last_report=state.last_report, exits=exits, grace=grace)
            if self._debts.is_clear and state.applied_index == self._checked_index:
                self._audits_to_skip = SKIPPED_AUDITS
        if not names and not exits:
            self._debts.settled()
        elif self._audits_to_skip:
            self._audits_to_skip -= 1
        else:
            sendable = (name for name in names if name not in in_doubt)
            self._gateways.request_audit(Audit(list(islice(sendable, AUDITED_MAX))))
        return lapse

    def _give_up_view(self, lapse: Lapse) -> None:
        if lapse not in self._reported:
            self._reported.add(lapse)
            text = f"voting to replace the leader, node {self._leader}: {lapse.value}; check that node and its host"
            self._event(Severity.WARNING, text)
        self._agreement.shell.give_up_view()
