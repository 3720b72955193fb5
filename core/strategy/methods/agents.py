"""The demonstration's way to trade: the built-in agents vote, and their past trades weight the votes."""

from __future__ import annotations

from time import perf_counter_ns
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.cuts import Cut
from core.model.state.limits import Limits
from core.model.state.machine import SwarmState
from core.model.stops import NO_DISTANCES, Distances
from core.strategy.agents import AGENTS, all_votes
from core.strategy.decide import Combined, DecisionConfig, combine, plan_of_agents, target_weights
from core.strategy.ensemble import Said
from core.strategy.memory.bank import Trajectories, verdict
from core.strategy.methods.interface import DayAccount, LiveSources
from core.strategy.patterns.library import PatternForecast
from core.strategy.plan.basis import Basis
from core.strategy.plan.books import Books, books_at
from core.strategy.plan.orders import Plan
from core.strategy.planner import Planner
from core.strategy.risk import Sizing, position_sizing, value_at_risk, within_value_at_risk
from core.strategy.step_feed import StepFeed
from core.strategy.user.answers import constant
from core.timing.tracer import CycleTracer


class AgentMethod:
    """The `Method` of the built-in agents. They plan from the replicated state as it is at that moment."""

    captions: Final = ()
    weighs_by_memory: Final = False
    vetoes_by_memory: Final = True

    def __init__(
        self,
        *,
        state: SwarmState,
        steps: StepFeed,
        planner: Planner,
        live: LiveSources,
        decision: DecisionConfig,
        var_max: float,
    ) -> None:
        self._state = state
        self._steps = steps
        self._planner = planner
        self._live = live
        self._decision = decision
        self._var_max = var_max
        self._signals: Said | None = None
        """The votes at step `_voted_at`."""
        self._voted_at = -1

    async def consult(
        self, patterns: PatternForecast | None, news: NDArray[np.float64], tracer: CycleTracer, *, held: bool
    ) -> Said:
        start_ns = perf_counter_ns()
        self._steps.reach(self._steps.number)
        signals = self._ask(patterns, news)
        tracer.timed("strategy_pattern_signals", start_ns)
        return signals

    def _ask(self, patterns: PatternForecast | None, news: NDArray[np.float64] | None) -> Said:
        votes = all_votes(self._steps.prices().inputs, patterns, news)
        self._signals = Said(votes, constant(len(AGENTS), 1.0), None, None, is_silent=False)
        self._voted_at = self._steps.number
        return self._signals

    def vote(self, signals: Said, memory: Trajectories | None) -> Combined:
        assert memory is not None
        return combine(signals.votes, verdict(memory), self._decision)

    def limit_risk(self, voted: Combined, tracer: CycleTracer) -> tuple[Combined, Sizing]:
        inputs = self._steps.prices().inputs
        start_ns = perf_counter_ns()
        sizing = position_sizing(inputs)
        start_ns = tracer.timed("risk_position_sizing", start_ns)
        wanted = value_at_risk(inputs.returns, target_weights(voted, sizing, self._decision))
        sizing = within_value_at_risk(sizing, wanted, self._var_max)
        tracer.timed("risk_var_calculation", start_ns)
        return voted, sizing

    def plan(self, sized: tuple[Combined, Sizing], *, last_of_lap: bool) -> Plan:
        combined, sizing = sized
        state = self._state
        step = self._steps.number
        self._planner.grids = self._steps.grids(step, state.venue_rules.grids, self._live.states_at(step))
        self._planner.flattened = state.trading_change.closing if state.trading_change else ()
        return plan_of_agents(
            step=step,
            marks=self._steps.marks,
            combined=combined,
            sizing=sizing,
            portfolio=state.portfolio,
            limits=state.limits,
            last_of_lap=last_of_lap,
            config=self._decision,
            order_lots=self._steps.data.spec.order_lots,
            grids=self._planner.grids,
            shortfalls=state.shortfalls.by_instrument,
        )

    def account_of(self, plan: Plan) -> tuple[Books, Limits]:
        state = self._state
        order_lots = state.spec.order_lots
        books = books_at(self._steps.number, plan.closes, state.portfolio, with_history=False, order_lots=order_lots)
        return books, state.limits

    def explained(self, sized: tuple[Combined, Sizing]) -> tuple[Combined, Sizing]:
        return sized

    def day_account(self) -> DayAccount:
        if not self._state.stops.losses:
            return DayAccount(self._state.portfolio, 0)
        basis = Basis.of(self._state)
        return DayAccount(basis, basis.lost_within_bar(self._steps.number))

    def logged_cuts(self, plan: Plan) -> dict[int, int]:
        return plan.cut_masks(Cut.BAND)  # The no-trade band is part of the agents' own logic, so it is no cut.

    def logged_distances(self, proposals: NDArray[np.void]) -> tuple[Distances, ...]:
        # The agents set no stops, so they end those that the session has inherited.
        has_inherited = self._signals is not None and any(map(any, self._state.tracks.latest.distances))
        return (NO_DISTANCES,) * len(proposals) if has_inherited else ()

    async def foresee(self, step: int) -> None:
        if self._steps.reach(step) == step:
            self.follower_signals()

    def follower_signals(self) -> Said:
        if self._signals is None or self._voted_at != self._steps.number:
            return self._ask(patterns=None, news=None)
        return self._signals

    def forget_signals(self) -> None:
        self._voted_at = -1
