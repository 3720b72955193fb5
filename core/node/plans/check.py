"""A follower's decision whether to give its opinions on a batch: it does so only for a part of its own plan."""

from __future__ import annotations

import asyncio
from contextlib import AbstractContextManager
from enum import Enum, auto

import numpy as np
from numpy.typing import NDArray

from core.model.market.spec import MarketSpec
from core.model.proposals import PROPOSAL_DTYPE, ProposalRow, unpack_proposals, veto_quorum
from core.model.records import Severity
from core.model.state.plan_messages import Claim, Objection, Poll, Refusal, StepPlan
from core.model.text.formats import format_amount
from core.model.toggles import Consensus
from core.model.verification import Verification, refusal_prefix
from core.node.context import NodeContext
from core.node.faults import Wire
from core.node.opinions import bars_in, bars_of
from core.node.optimistic.notices import Notices
from core.node.plans.bases import RecentBases
from core.node.plans.erratic import ErraticResults
from core.node.plans.numbers import remembers_alike
from core.node.plans.own_plans import OwnPlan, OwnPlans
from core.node.plans.poll import Outcome
from core.node.plans.polling import Polling
from core.node.plans.standing import Standing
from core.node.trading_parts import TradingParts
from core.strategy.trader import Trader
from net.messages import Application

_OUTVOTED = "this node's plan differs from the other nodes', so it follows theirs; check its strategy, files and prices"
_DIVERGENT = "the nodes' plans differ, so this node checks only the limits of the leader's orders"
_FAILED = "this node's strategy failed, so it checks only the limits of the leader's orders"
_NEEDLESS_HOLD = "the leader holds for lack of a model that the other nodes have; check that node's fit"
_OTHER_HISTORY = "the leader has another plan, and names other past prices; if this recurs, check its feed"


class Verdict(Enum):
    """What a follower does with a request that it does not refuse."""

    SIGN = auto()
    WAIT = auto()
    """Send nothing. The leader repeats its request."""


class PlanCheck:
    def __init__(self, context: NodeContext, parts: TradingParts, *, trader: Trader, wire: Wire) -> None:
        self._state = context.state
        self._agreement = parts.agreement
        self._fits = parts.fits
        self._trader = trader
        self._events = context.events
        self._notices = Notices(context.events)
        self.bases = RecentBases(context.state, parts.prices, trader)
        self._own = OwnPlans(context.state, trader, parts.prices, self.bases, agreement=parts.agreement)
        self.polling = Polling(context, plans=self._own, wire=wire)
        self._erratic = ErraticResults()
        self.standing = Standing(context.state, trader, self._erratic)
        self._offered: dict[int, StepPlan] = {}
        """The latest plan that each node has sent as leader."""
        self._last_verdict: tuple[object, Verdict | Refusal] | None = None
        """The latest verdict that a repeated check would not change, after its term and plan."""
        self._leaders_with_other_prices: set[int] = set()
        """The leaders under which the nodes' prices have all differed, since this node last found a shared plan."""
        self._leaders_without_plan: set[int] = set()
        """The leaders that have proposed a step without a plan, while this node had no strategy."""
        self._checking = asyncio.Lock()
        self._opposed_place: tuple[int, int] | None = None
        """The epoch and term in which this node last reported a leader's plan."""

    @property
    def is_on(self) -> bool:
        return self._trader.verification is Verification.PLANS

    def follows(self, node: int) -> bool:
        return self._agreement.leader == node

    def is_next(self, step: int) -> bool:
        """Return whether `step` is the first undecided step of a recording."""
        return step == self._state.cycles_done

    def keeping_model(self, step: int) -> AbstractContextManager[None]:
        return self._fits.keeping_model(step)

    async def prepare(self, step: int, index: int) -> None:
        """Compute a step from log entry `index` while the leader does. This node must have the step's bars."""
        if self.is_on:
            await self._own.prepare(step, index)
        else:
            await self._trader.foresee(step)

    def plan_behind(self, sender: int, step: int, claim: Claim) -> StepPlan | None:
        """Return the plan that a request carries or refers to. Call it as soon as the request arrives."""
        if claim.plan is not None and claim.plan.is_well_formed(len(self._state.spec.instruments)):
            self._offered[sender] = claim.plan
        plan = self._offered.get(sender)
        return plan if plan is not None and (plan.step, plan.index) == (step, claim.index) else None

    def is_logged(self, request: Application, claim: Claim | None) -> bool:
        """Return whether a request is for a committed batch with open orders, which a successor has judged again."""
        if self._state.spec.is_live or (claim is not None and claim.plan is not None):
            return False
        batches = (each.batch() for each in self._state.open_decisions.values() if each.step == request.step)
        return any(batch.proposals.tobytes() == request.records for batch in batches)

    async def check(
        self, sender: int, request: Application, claim: Claim | None, plan: StepPlan | None
    ) -> Verdict | Refusal:
        """Check a request whose step's bars and log entry this node has. `plan` comes from `plan_behind`."""
        if claim is None and not (self._trader.is_loaded or self._trader.is_starting):
            return self._check_without_strategy(sender, request.step)
        bars = bars_in(request)
        if claim is None or bars is None:
            return Refusal(Objection.UNCHECKED)
        if plan is None:
            return Verdict.WAIT
        verdict = await self._check_plan(sender, plan)
        if verdict is not Verdict.SIGN:
            return verdict
        proposals = np.frombuffer(request.records, PROPOSAL_DTYPE)
        if plan.contains(proposals, bars_of(proposals, bars), claim):
            return Verdict.SIGN
        return Verdict.WAIT if claim.plan is None else Refusal(Objection.UNCHECKED)

    def _check_without_strategy(self, leader: int, step: int) -> Verdict | Refusal:
        """Check a request that has no plan. Only the strategy's code, which this node lacks, says if it needs one."""
        if self._state.toggles.consensus is not Consensus.BFT:
            return Verdict.SIGN
        if not self._state.is_decided(step):  # A decided step may date from rules without plans.
            self._leaders_without_plan.add(leader)
        voters = self._state.membership.voters
        # Of f + 1 leaders, one was honest, so no node checks more than the limits of this strategy's orders.
        if len(self._leaders_without_plan.intersection(voters)) >= veto_quorum(len(voters)):
            return Verdict.SIGN
        return Refusal(Objection.NO_STRATEGY)

    async def _check_plan(self, leader: int, plan: StepPlan) -> Verdict | Refusal:
        async with self._checking:
            if not self.follows(leader):
                return Verdict.WAIT
            subject = (self._agreement.place(), plan)
            if self._last_verdict is not None and self._last_verdict[0] == subject:
                return self._last_verdict[1]
            if plan.is_held and (refusal := self._check_hold(leader, plan.step)):
                return refusal
            comparison = await self._own.compare(plan)
            if comparison is None:
                return Refusal(Objection.UNCHECKED)
            verdict: Verdict | Refusal = Verdict.SIGN
            if comparison.is_same:
                self._leaders_with_other_prices.clear()
            else:
                verdict = await self._settle_difference(leader, plan, comparison.own)
            if verdict in (Verdict.SIGN, Refusal(Objection.OTHER_PLAN)):
                self._last_verdict = (subject, verdict)
            return verdict

    def _check_hold(self, leader: int, step: int) -> Refusal | None:
        objection = self._fits.check_hold(step)
        if objection is Objection.OTHER_PLAN:
            self._oppose(leader, step, _NEEDLESS_HOLD)
        return None if objection is None else Refusal(objection)

    async def _settle_difference(self, leader: int, plan: StepPlan, own: OwnPlan) -> Verdict | Refusal:
        if own.has_failed and self._state.toggles.consensus is not Consensus.BFT:
            # These modes trust the leader not to lie, and a failure here is no sign that its result is wrong.
            return self._sign_as(Verification.DIVERGENT, plan.step, _FAILED)
        if self._offered.get(leader) != plan:
            return Verdict.WAIT  # The leader has moved on, and a poll would put this node further behind.
        message = own.message()
        outcome = await self.polling.run(Poll(leaders=plan, own=message), leader)
        if outcome is not None and plan.has_prices_of(message) and not own.computation.said.is_silent:
            self._erratic.note(plan.step, outcome)
            if self._erratic.holds_at(plan.step):
                outcome = Outcome.DIVERGENT
        match outcome:
            case None:
                return Verdict.WAIT
            case Outcome.OUTVOTED:
                self._leaders_with_other_prices.clear()
                if not plan.has_prices_of(message):
                    return Verdict.SIGN  # Late and differing prices have warnings of their own.
                return self._sign_as(Verification.OUTVOTED, plan.step, _OUTVOTED)
            case Outcome.LEADER_DIFFERS:
                if not plan.has_prices_of(message):
                    return self._refuse_prices(plan, message)
                self._oppose(leader, plan.step, self._describe(plan, own))
                return Refusal(Objection.OTHER_PLAN)
            case Outcome.DIVERGENT if own.has_failed:
                # This node's failure explains the difference, which is thus no sign that honest results diverge.
                return Refusal(Objection.UNCHECKED)
            case Outcome.PRICES_DIFFER:
                # One leader can time its request to a late bar. Of f + 1, one was honest, so the difference lasts.
                self._leaders_with_other_prices.add(leader)
                if len(self._leaders_with_other_prices) < veto_quorum(len(self._state.membership.voters)):
                    return self._refuse_prices(plan, message)
        return self._sign_as(Verification.DIVERGENT, plan.step, _DIVERGENT)

    def _sign_as(self, standing: Verification, step: int, warning: str) -> Verdict:
        self.standing.note(standing, step)
        self._notices.report(Severity.WARNING, step, warning)
        return Verdict.SIGN

    def _refuse_prices(self, plan: StepPlan, own: StepPlan) -> Refusal:
        """Return a refusal after which an honest leader adopts this node's bars, or receives its late one."""
        if own.bars != plan.bars:
            return Refusal(Objection.OTHER_PRICES, own.bars)
        if own.history_checksum != plan.history_checksum:
            self._notices.report(Severity.WARNING, plan.step, _OTHER_HISTORY)
        return Refusal(Objection.OTHER_PRICES)

    def _describe(self, plan: StepPlan, own: OwnPlan) -> str:
        difference = describe_difference(plan.proposals, own.rows, self._state.spec)
        if own.has_failed:
            difference += f"; this node's strategy failed: {self._trader.strategies[0].fault}"
        elif not remembers_alike(own.computation, plan.remembered):
            other_values = "the leader's remembered values are not the strategy's"
            return other_values if plan.rows == own.rows.tobytes() else f"{difference}; {other_values}"
        return difference

    def _oppose(self, leader: int, step: int, difference: str) -> None:
        """Report the leader's plan once per term, and in Byzantine mode vote to replace the leader."""
        if not self.follows(leader) or self._opposed_place == self._agreement.place():
            return
        self._opposed_place = self._agreement.place()
        self._events.add(Severity.WARNING, refusal_prefix(step, leader) + difference)
        if self._state.toggles.consensus is Consensus.BFT:
            self._agreement.shell.give_up_view()


def describe_difference(proposed: NDArray[np.void], own: NDArray[np.void], spec: MarketSpec) -> str:
    """Name the first order in which a leader's rows differ from this node's, PROPOSAL_DTYPE[n]."""
    for theirs in unpack_proposals(proposed).rows:
        ours = unpack_proposals(own).rows[theirs.instrument]
        if _action(theirs, spec) != _action(ours, spec):
            return f"the leader would {_action(theirs, spec)}, but the strategy says to {_action(ours, spec)}"
    return "the leader's signals, targets, prices or stops are not the strategy's"


def _action(row: ProposalRow, spec: MarketSpec) -> str:
    at = row.instrument
    if not row.side:
        return f"leave {spec.symbols[at]} alone"
    return f"{'buy' if row.side > 0 else 'sell'} {format_amount(row.quantity * spec.lot_sizes[at])} {spec.symbols[at]}"
