"""Computes a follower's own plans, and compares another node's plan with them."""

from __future__ import annotations

import asyncio
import zlib
from collections import deque
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.instrument_state import Cause
from core.model.node_status import FitState
from core.model.orders.weights import REBALANCE_REASONS
from core.model.proposals import STOP_REASONS
from core.model.state.machine import SwarmState
from core.model.state.plan_messages import Poll, Stance, StepPlan
from core.node.agreement import Agreement
from core.node.orders.backlog import hold_entries
from core.node.plans.bases import RecentBases
from core.node.plans.numbers import numbers_of, remembers_alike, with_numbers
from core.node.prices import Prices, StepBars
from core.strategy.computation import Computation, StepInputs
from core.strategy.plan.missed_bars import extremes_of
from core.strategy.plan.orders import Plan
from core.strategy.trader import Trader
from net.frozen import dataclass

PLANS_KEPT: Final = 4
"""A node plans a step again when a late bar or a fill arrives, which the leader may or may not have seen."""
_STATES: Final = {cause.value: cause.state.value for cause in Cause}


def history_checksum(inputs: StepInputs) -> int:
    if not inputs.basis.is_live:
        return 0
    return zlib.crc32(repr(inputs.books.missed).encode(), zlib.crc32(inputs.prices.closes.data))


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnPlan:
    computation: Computation
    bars: StepBars
    plan: Plan
    rows: NDArray[np.void]
    """The plan's proposals, with HOLD for each instrument that is not traded, PROPOSAL_DTYPE[n]."""

    @property
    def has_failed(self) -> bool:
        """Whether the strategy was called, but gave no result."""
        return self.computation.said.is_silent and not self.computation.is_held

    def has_basis_of(self, other: StepPlan) -> bool:
        """Return whether both plans start from the same entry, and either both or neither do without the model."""
        is_same_entry = self.computation.inputs.basis.index == other.index
        return self.plan.step == other.step and is_same_entry and self.computation.is_held == other.is_held

    def message(self) -> StepPlan:
        inputs = self.computation.inputs
        return StepPlan(
            step=self.plan.step,
            index=inputs.basis.index,
            rows=self.rows.tobytes(),
            bars=self.bars.rows.tobytes(),
            missed=extremes_of(inputs.books.missed, self.rows),
            numbers=numbers_of(self.computation.said),
            history_checksum=history_checksum(inputs),
            distances=self.computation.changed_distances(self.rows),
            last_report=inputs.basis.last_report,
            is_held=self.computation.is_held,
            own_limits=self.computation.own_limits(self.rows),
            remembered=self.computation.remembered,
        )


@dataclass(frozen=True, slots=True)
class Comparison:
    own: OwnPlan
    is_same: bool


class OwnPlans:
    def __init__(
        self, state: SwarmState, trader: Trader, prices: Prices, bases: RecentBases, *, agreement: Agreement
    ) -> None:
        self._agreement = agreement
        self._state = state
        self._trader = trader
        self._prices = prices
        self._bases = bases
        self._kept: deque[OwnPlan] = deque(maxlen=PLANS_KEPT)
        self._repeated_for: StepPlan | None = None
        """The latest plan for which this node has repeated a failed call. The leader sends each plan many times."""
        self._planning = asyncio.Lock()
        self._has_planned = asyncio.Event()

    async def prepare(self, step: int, index: int) -> None:
        """Plan a step while the leader does. This node must have the step's bars."""
        async with self._planning:
            await self._plan(step, index, proposed_bars=None, held=self._lacks_model(step))

    async def compare(self, other: StepPlan) -> Comparison | None:
        """Compare a well-formed plan with this node's own. Return None if this node cannot plan that step."""
        async with self._planning:
            basis = self._bases.find(other.step, other.index)
            if basis is None or basis.last_report != other.last_report:
                return None
            repeats_failure = other.follows_failure and other != self._repeated_for
            if repeats_failure:
                self._repeated_for = other
                self._forget_failures()
            for kept in reversed(self._kept):
                if self._matches(kept, other):
                    return Comparison(kept, is_same=True)
            if not other.is_held and self._lacks_model(other.step):
                return None
            own = await self._plan(
                other.step, other.index, other.bar_rows, held=other.is_held, repeats_failure=repeats_failure
            )
            return None if own is None else Comparison(own, self._matches(own, other))

    async def stance_on(self, poll: Poll) -> Stance | None:
        """Wait for this node's plan of the polled step and basis, and compare. Return None if it is forgotten."""
        while not (plans := [each for each in self._kept if each.has_basis_of(poll.own)]):
            if self._trader.step > poll.own.step:
                return None
            self._has_planned.clear()
            await self._has_planned.wait()
        with_leaders_prices = [each for each in plans if each.message().has_prices_of(poll.leaders)]
        return Stance(
            shares_leaders=any(self._matches(each, poll.leaders) for each in with_leaders_prices),
            shares_pollers=any(self._matches(each, poll.own) for each in plans),
            has_pollers_prices=any(each.message().has_prices_of(poll.own) for each in plans),
        )

    def _forget_failures(self) -> None:
        """Drop the plans of failed calls, so that a poll waits for the repetition."""
        self._kept = deque((each for each in self._kept if not each.has_failed), maxlen=PLANS_KEPT)

    def _lacks_model(self, step: int) -> bool:
        models = self._trader.models
        return self._trader.is_starting or (bool(models) and models.state(step) is not FitState.READY)

    async def _plan(
        self,
        step: int,
        index: int,
        proposed_bars: NDArray[np.void] | None,
        *,
        held: bool,
        repeats_failure: bool = False,
    ) -> OwnPlan | None:
        basis = self._bases.find(step, index)
        # A node with a slow strategy would never catch up if it planned the steps that the others have left behind.
        is_left_behind = self._trader.is_slow and self._state.is_decided(step + 1)
        if basis is None or is_left_behind or step < self._trader.step or self._agreement.leads():
            return None
        bars = await self._prices.step_bars(step, basis, proposed_bars)
        if self._agreement.leads():  # The trader now belongs to this node's own cycle.
            return None
        states = [_STATES[cause] for cause in bars.causes] if basis.is_live else None
        computation = await self._trader.compute(
            step, basis, states=states, missed=bars.missed, held=held, repeats_failure=repeats_failure
        )
        if computation is None:
            return None
        if not held and computation.said.is_silent and (computation.is_held or self._lacks_model(step)):
            return None  # The model was lost or replaced during the call, which is no result of the strategy.
        if held:  # A strategy that did not load gives the same plan, without knowing that it is fitted.
            computation = replace(computation, is_held=True)
        own = self._planned(computation, bars)
        self._kept.append(own)
        self._has_planned.set()
        return own

    def _planned(self, computation: Computation, bars: StepBars) -> OwnPlan:
        plan = self._trader.plan_of(computation)
        rows = self._prices.held(plan.proposals, causes=bars.causes, books=computation.inputs.books)
        return OwnPlan(computation=computation, bars=bars, plan=plan, rows=rows)

    def _matches(self, own: OwnPlan, other: StepPlan) -> bool:
        inputs = own.computation.inputs
        if not own.has_basis_of(other) or own.bars.rows.tobytes() != other.bars:
            return False
        if other.missed != extremes_of(inputs.books.missed, other.proposals):
            return False
        if other.holds_entries and not (inputs.basis.is_live and inputs.basis.awaits_orders_before(other.step)):
            return False
        if not remembers_alike(own.computation, other.remembered):
            return False
        if self._has_rows(own, other):
            return True
        said = with_numbers(own.computation.said, other.numbers)
        if said is None:
            return False
        rounded = self._planned(Computation(inputs, said), own.bars)
        return _only_resizes(own.plan, rounded.plan) and self._has_rows(rounded, other)

    def _has_rows(self, own: OwnPlan, other: StepPlan) -> bool:
        inputs = own.computation.inputs
        proposals = other.proposals
        if other.distances != own.computation.changed_distances(proposals):
            return False
        if other.own_limits != own.computation.own_limits(proposals):
            return False
        if own.rows.tobytes() == other.rows:
            return True
        rows = own.rows.take(proposals["instrument"])
        if other.holds_entries:
            rows, _ = hold_entries(rows, inputs.books.account)
        # A leader cuts a reversal to its closing part if it expects a refusal, which depends on what it has seen.
        closing_lots = self._trader.closing_lots(own.plan, inputs)
        for row, (at, lots) in enumerate(proposals[["instrument", "quantity"]].tolist()):
            if rows["side"][row] and closing_lots.get(at) == lots:
                rows["quantity"][row] = lots
        return rows.tobytes() == other.rows


def _only_resizes(own: Plan, rounded: Plan) -> bool:
    """Return whether another node's last digits neither add an order or a rebalance, nor add or remove a stop."""
    adds_order = any(side not in (0, own_side) for own_side, side in zip(own.sides, rounded.sides, strict=True))
    reasons = zip(own.reasons, rounded.reasons, strict=True)
    changes_stop = any((own_reason in STOP_REASONS) != (reason in STOP_REASONS) for own_reason, reason in reasons)
    adds_rebalance = REBALANCE_REASONS.isdisjoint(own.reasons) and not REBALANCE_REASONS.isdisjoint(rounded.reasons)
    return not (adds_order or adds_rebalance or changes_stop)
