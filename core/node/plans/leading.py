"""The leader's side: sends its plan with its requests, and steps back when the other nodes refuse it."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import dataclass, field
from typing import Final, NoReturn

import numpy as np
from numpy.typing import NDArray

from core.model.instrument_state import Cause
from core.model.proposals import BAR_DTYPE, veto_quorum
from core.model.state.entries import DecisionBatch, Withdrawal, encode_withdrawal
from core.model.state.open_orders import orders_of_step
from core.model.state.plan_messages import Objection, PlanRefusedError, StepPlan
from core.model.toggles import Consensus
from core.model.verification import Verification
from core.node.agreement import RefusedError
from core.node.context import NodeContext
from core.node.execution import Fence
from core.node.faults import Wire
from core.node.opinions import OpinionKind, Opinions, OtherBarsError
from core.node.plans.numbers import numbers_of
from core.node.plans.own_plans import history_checksum
from core.node.plans.standing import Standing
from core.node.resignation import Resigner
from core.node.trading_parts import TradingParts
from core.strategy.guarded import QUICK_S
from core.strategy.trader import Trader
from net.messages import Application, Channel

FIRST_PAUSE_S: Final = 0.1
PAUSE_MAX_S: Final = 3.0
"""The pause before a refused step is planned again doubles up to this. A resignation takes effect sooner."""


@dataclass(kw_only=True)
class LeaderPlans:
    context: NodeContext
    parts: TradingParts
    trader: Trader
    opinions: Opinions
    standing: Standing
    wire: Wire
    resigner: Resigner
    _pause_s: float = field(default=FIRST_PAUSE_S, init=False)
    _paused_cycle: int = field(default=-1, init=False)

    @property
    def is_on(self) -> bool:
        return self.trader.verification is Verification.PLANS

    @property
    def planned_index(self) -> int | None:
        plan = self.opinions.plan
        return None if plan is None else plan.index

    def announce(self, step: int) -> None:
        """Let the followers compute a recording's step while this node does. A quick step is not worth the message."""
        if self.trader.is_slow:
            self._announce(OpinionKind.PLANNING, step)

    def announce_matching(self, step: int, expected_s: float) -> None:
        """Let the followers match a recording's patterns while this node does, if they need them and it takes long."""
        if self.is_on and self.trader.matched_patterns and expected_s > QUICK_S:
            self._announce(OpinionKind.MATCHING, step)

    def _announce(self, kind: OpinionKind, step: int) -> None:
        self.parts.single_round.pause()  # The followers need the commit index now.
        peers = self.context.other_voters()
        index = self.context.state.applied_index
        self.wire.broadcast(peers, Application(Channel.OPINION, kind, index, step, 0, b"", b""))
        self.wire.flush()

    def may_hold_entries(self, step: int) -> bool:
        """Return whether the followers can see from the log that the gateway may have a backlog."""
        return not self.is_on or self.trader.computation.inputs.basis.awaits_orders_before(step)

    def offer(self, step: int, proposals: NDArray[np.void], *, holds_entries: bool) -> None:
        """Make the following requests for opinions refer to these proposals as the step's plan."""
        if not self.is_on or not proposals.size:
            self.opinions.offer(None)
            return
        prices = self.parts.prices
        computation = self.trader.computation
        plan = StepPlan(
            step=step,
            index=computation.inputs.basis.index,
            rows=proposals.tobytes(),
            bars=prices.all_bars(step).tobytes(),
            missed=prices.missed_extremes(step, proposals),
            numbers=numbers_of(computation.said),
            history_checksum=history_checksum(computation.inputs),
            holds_entries=holds_entries,
            distances=computation.changed_distances(proposals),
            last_report=computation.inputs.basis.last_report,
            is_held=computation.is_held,
            own_limits=computation.own_limits(proposals),
            remembered=computation.remembered,
            follows_failure=self.trader.failed_step == step and not computation.said.is_silent,
        )
        self.opinions.offer(plan)

    def expects_agreement(self) -> bool:
        """Return whether to risk one round. Peers may have a working strategy, or a late bar, that this node lacks."""
        plan = self.opinions.plan
        if plan is None:
            return True
        if plan.follows_failure or not self.parts.fits.allows_one_round(plan.step):
            return False
        agreed = self.context.state.live_bars
        has_late_bar = agreed is not None and (
            Cause.NO_BAR in agreed.causes or -Cause.NO_BAR in plan.bar_rows["volume"].tolist()
        )
        return not (has_late_bar or self.trader.computation.said.is_silent)

    async def withdraw(self, batch: DecisionBatch) -> None:
        """Reopen the step of a batch that Raft committed before the peers refused it, and have its orders denied."""
        state = self.context.state
        agreement = self.parts.agreement
        instruments = tuple(batch.proposals["instrument"].tolist())
        epoch, term = agreement.place()
        await agreement.commit(encode_withdrawal(Withdrawal(epoch, term, batch.step, instruments)))
        orders = [each for each in orders_of_step(state, batch.step) if each.instrument in instruments]
        # Only the gateway's report closes an order. It denies these, because a node vetoes what it has not signed.
        await self.parts.orders.execute(orders, state.toggles, in_flight=1, fence=Fence(epoch, term))
        await self.parts.orders.journalled()

    async def give_way(self, step: int, error: PlanRefusedError) -> NoReturn:
        """End a refused cycle with OtherBarsError or RefusedError. Resign if f + 1 peers agree on another plan."""
        enough = veto_quorum(len(self.context.state.membership.voters))
        returned = Counter(each.bars for each in error.refusals.values() if each.bars)
        for bars, peers in returned.most_common(1):
            if peers >= enough:
                raise OtherBarsError(np.frombuffer(bars, BAR_DTYPE))
        opponents = sorted(peer for peer, each in error.refusals.items() if each.objection is Objection.OTHER_PLAN)
        if self._paused_cycle != self.context.state.cycles_done:
            self._paused_cycle = self.context.state.cycles_done
            self._pause_s = FIRST_PAUSE_S
        if len(opponents) >= enough:
            self.standing.note(Verification.OUTVOTED, step)
            self._resign_as_outvoted(step, opponents)
            self._pause_s = PAUSE_MAX_S
        elif not self.is_on:
            self._resign_if_unconfirmed(error)
        await asyncio.sleep(self._pause_s)
        self._pause_s = min(2 * self._pause_s, PAUSE_MAX_S)
        raise RefusedError(f"{error} for step {step}")

    def _resign_if_unconfirmed(self, error: PlanRefusedError) -> None:
        """Let the next leader confirm to the nodes without a strategy that its plans are not compared."""
        peers = sorted(peer for peer, each in error.refusals.items() if each.objection is Objection.NO_STRATEGY)
        if peers:
            names = ", ".join(f"node {peer}" for peer in peers)
            self.resigner.resign(peers, f"the strategy did not start on {names}, so this node's orders lack a quorum")

    def _resign_as_outvoted(self, step: int, opponents: list[int]) -> None:
        if self.context.state.toggles.consensus is Consensus.BFT:
            return  # The opponents have given up the view.
        names = ", ".join(map(str, opponents))
        text = f"nodes {names} agree on another plan for step {step}; check this node's strategy and its files"
        self.resigner.resign(opponents, text)
