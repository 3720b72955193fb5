"""Checks the leader against the market, the log and the gateway, and ends its leadership if it withholds its work.

In Byzantine mode the followers check everything. In Raft and auto mode only steps are owed, and the leader resigns.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from itertools import islice
from typing import Final

from core.market.live.quiet_period import QUIET
from core.model.records import Severity
from core.model.state.doubts import awaits_doubt
from core.model.state.entries import Applied
from core.model.state.open_orders import has_open_orders, open_ids_up_to, orders_of_step
from core.model.state.order_messages import AUDITED_MAX, Audit, AuditResult
from core.model.toggles import Consensus, Toggles
from core.node.context import NodeContext
from core.node.followers import LogFollower
from core.node.gateways.links import GatewayLinks
from core.node.opinions import Opinions
from core.node.optimistic.veto_budget import VetoBudget
from core.node.trading_parts import TradingParts
from core.node.watch.debts import Lapse, LeaderDebts
from core.node.watch.obstacles import ObstacleFinder, Obstacles
from core.node.watch.step_watch import StepWatch
from core.node.watch.waste import WastedOrders
from core.session.endpoints import timer_scale
from core.session.order_terms import deadlines_of
from net.consensus.membership import byzantine_faults
from net.consensus.replica.core import Replica
from net.messages import Committed

CHECK_INTERVAL_S: Final = 1.0
GRACE_CHECKS: Final = 5
"""Short enough that a leader is late before an order of the default lifetime expires."""
INSTRUMENT_CHECKS: Final = 0.5
"""Further grace for each instrument, while the leader decides or sends orders one at a time."""
SKIPPED_AUDITS: Final = 4
"""Audits that are skipped after one that found nothing, unless the log changes. Dust can stay due for weeks."""


def grace_checks(toggles: Toggles, instruments: int, slow_strategies_s: float) -> int:
    """Return how many checks a debt may last. An honest leader may have to finish a cycle first."""
    checks: float = GRACE_CHECKS
    sends_together = toggles.parallel_orders or toggles.async_confirmation
    if not (toggles.batching and sends_together):
        checks += INSTRUMENT_CHECKS * instruments
    return math.ceil(checks + slow_strategies_s / CHECK_INTERVAL_S)


class LeaderWatch(LogFollower):
    """Performs the I/O for `LeaderDebts`, `StepWatch`, `WastedOrders` and `VetoBudget`."""

    def __init__(
        self,
        context: NodeContext,
        parts: TradingParts,
        replica: Replica,
        *,
        gateways: GatewayLinks,
        own_budget: VetoBudget,
        steps: StepWatch,
        obstacles: ObstacleFinder,
        opinions: Opinions,
        resign: Callable[[], None],
    ) -> None:
        """`own_budget` is the budget that this node keeps to while it leads."""
        self._state = context.state
        self._agreement = parts.agreement
        self._own_budget = own_budget
        self._replica = replica
        self._gateways = gateways
        self._events = context.events
        self._prices = parts.prices
        self._orders = parts.orders
        self._stops = parts.stops
        self._due = parts.due
        self._steps = steps
        self._obstacles = obstacles
        self._resign = resign
        self._interval_s = CHECK_INTERVAL_S * timer_scale(context.settings)
        self._leader: int | None = None
        """The watched leader. A renewal of the view keeps the leader, and so its record."""
        self._first_view = (0, 0)
        """The epoch and view in which that leader took office. Earlier entries are a predecessor's."""
        self._was_byzantine = False
        self._debts = LeaderDebts()
        deadlines = deadlines_of(context.settings, len(context.state.spec.instruments))
        self._waste = WastedOrders(context.state, deadlines.lifetime_ms, opinions)
        self._vetoes = VetoBudget()
        self._reported: set[Lapse] = set()
        self._ignores_vetoes = False
        self._has_traded = False
        self._checked_index = 0
        """The last applied entry at the previous check."""
        self._audits_to_skip = 0
        self._expects_audit = False
        self._busy_checks = 0
        """The number of consecutive checks at which the gateway was silent, not ready or waiting for the venue."""

    @property
    def _is_byzantine(self) -> bool:
        return self._state.toggles.consensus is Consensus.BFT

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        if recovered:
            return
        self._follow_leader()
        self._has_traded |= any(not each.trigger_ticks for each in applied.accepted)
        self._steps.follow_log()
        if not self._is_byzantine:
            return
        self._audits_to_skip = 0
        if self._prices.is_live and (entry.epoch, entry.entry.term) >= self._first_view:
            self._waste.applied(applied, self._prices.now_ms())
        cycles_done = self._state.cycles_done
        self._ignores_vetoes |= self._vetoes.applied(applied, cycles_done)
        self._own_budget.applied(applied, cycles_done)

    def on_restore(self) -> None:
        self._steps.start_over()
        self._vetoes = VetoBudget()
        self._audits_to_skip = 0

    async def run(self) -> None:
        self._steps.start_over()
        while True:
            await QUIET.sleep(self._interval_s)
            self._follow_leader()
            obstacles = self._obstacles.check(self._leader, self._interval_s)
            if self._leader is None:
                continue
            if not self._is_byzantine:
                self._check_trusted_leader(obstacles)
            elif not self._agreement.leads():
                self._check(obstacles)
            self._has_traded = False

    @property
    def _faults(self) -> int:
        return byzantine_faults(len(self._state.membership.voters))

    @property
    def _grace(self) -> int:
        instruments = len(self._state.spec.instruments)
        return grace_checks(self._state.toggles, instruments, self._steps.workload.slow_strategies_s)

    def _follow_leader(self) -> None:
        leader = self._replica.leader
        if leader == self._leader and self._is_byzantine == self._was_byzantine:
            return
        if self._leader is not None:
            for record in (self._debts, self._steps.debt, self._waste):
                record.replaced(self._leader, self._faults)
        self._leader = leader
        self._first_view = self._agreement.place()
        self._was_byzantine = self._is_byzantine
        self._vetoes = VetoBudget()
        self._ignores_vetoes = False
        self._reported.clear()

    def _check_trusted_leader(self, obstacles: Obstacles) -> None:
        """Resign if this node leads and is overdue. Followers count too, to learn when the grace is too short."""
        leads = self._agreement.leads()
        awaits_orders = bool(self._orders.open_orders) if leads else has_open_orders(self._state)
        is_overdue = self._steps.check(self._grace, obstacles, awaits_venue=awaits_orders and not self._has_traded)
        if is_overdue and leads:
            self._steps.debt.cancel()  # If this node stays leader, its next attempt gets the whole grace.
            self._resign()

    def _check(self, obstacles: Obstacles) -> None:
        grace = self._grace
        result = self._gateways.take_audit()
        is_busy = self._expects_audit if result is None else bool(result.working) or not result.is_ready
        self._busy_checks = self._busy_checks + 1 if is_busy else 0
        lapse = self._debts.begin_check(
            has_traded=self._has_traded, awaits_appointment=self._gateways.awaits_appointment(), grace=GRACE_CHECKS
        )
        lapse = self._audit(result, grace, awaits_fit=obstacles.awaits_fit) or lapse
        if self._steps.check(grace, obstacles, awaits_venue=is_busy and not self._has_traded):
            lapse = lapse or Lapse.STEPS
        if self._waste.check(self._prices.now_ms(), self._lost_s(obstacles)):
            lapse = lapse or Lapse.WASTE
        if self._ignores_vetoes:
            lapse = Lapse.VETOES
        self._ignores_vetoes = False
        self._checked_index = self._state.applied_index
        if lapse is not None:
            self._give_up_view(lapse)

    def _lost_s(self, obstacles: Obstacles) -> float:
        """Return the time that any leader would have lost since the previous check."""
        is_venue_slow = self._busy_checks > 1  # One audit can meet an order at a fast venue too.
        return self._interval_s if obstacles.is_interrupted or is_venue_slow else obstacles.stalled_s

    def _audit(self, result: AuditResult | None, grace: int, *, awaits_fit: bool) -> Lapse | None:
        """Count the response to the previous check's audit, and request the next one if anything is outstanding."""
        state = self._state
        self._expects_audit = False
        in_doubt = state.generations.in_doubt
        exits = [each.instrument for each in self._due.allowed() if not awaits_doubt(each, state)]
        names = open_ids_up_to(state, self._checked_index)
        if awaits_fit and not self._prices.is_live:  # A recording's orders leave only once their whole step is decided.
            unsent = {each.client_order_id for each in orders_of_step(state, state.cycles_done)}
            names = [name for name in names if name not in unsent]
        lapse = None
        if result is not None:
            lapse = self._debts.audited(result, last_report=state.last_report, exits=exits, grace=grace)
            if self._debts.is_clear and state.applied_index == self._checked_index and not self._busy_checks:
                self._audits_to_skip = SKIPPED_AUDITS
        are_stops_due = self._stops.is_work_due
        if not (names or exits or are_stops_due):
            self._debts.settled()
        elif self._audits_to_skip and not are_stops_due:
            self._audits_to_skip -= 1
        else:
            sendable = (name for name in names if name not in in_doubt)
            self._gateways.request_audit(Audit(list(islice(sendable, AUDITED_MAX))))
            self._expects_audit = True
        return lapse

    def _give_up_view(self, lapse: Lapse) -> None:
        if lapse not in self._reported:
            self._reported.add(lapse)
            text = f"voting to replace the leader, node {self._leader}: {lapse.value}; check that node and its host"
            self._events.add(Severity.WARNING, text)
        self._agreement.shell.give_up_view()
