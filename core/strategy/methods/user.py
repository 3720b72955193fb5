"""Trading a user's strategies, so that every node that has the same inputs makes the same plan."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from time import perf_counter_ns
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.model.instrument_state import InstrumentState
from core.model.state.limits import Limits
from core.model.state.machine import SwarmState
from core.model.stops import Distances
from core.model.verification import Verification
from core.session.settings import Settings
from core.strategy.computation import Computation, StepInputs
from core.strategy.ensemble import Ensemble, Said
from core.strategy.market_view import market_at, recorded_book
from core.strategy.memory.bank import Trajectories, verdict
from core.strategy.methods.interface import DayAccount, LiveSources
from core.strategy.pattern_stage import PatternStage
from core.strategy.patterns.library import PatternForecast
from core.strategy.plan.basis import Basis
from core.strategy.plan.books import Books
from core.strategy.plan.orders import Plan
from core.strategy.planner import Planner, Wishes
from core.strategy.runner import Question
from core.strategy.step_feed import StepFeed
from core.timing.tracer import CycleTracer


class ScaledWishes(NamedTuple):
    wishes: Wishes
    var_scale: float
    """The factor that brings the wishes within the value-at-risk limit."""


class UserMethod:
    """The `Method` of a user's strategies. A step's inputs are fixed once, and stay the same while the log moves on."""

    def __init__(
        self,
        *,
        settings: Settings,
        state: SwarmState,
        steps: StepFeed,
        planner: Planner,
        live: LiveSources,
        ensemble: Ensemble,
        patterns: PatternStage,
    ) -> None:
        self._settings = settings
        self._state = state
        self._steps = steps
        self._planner = planner
        self._live = live
        self._ensemble = ensemble
        self._patterns = patterns
        self._inputs: StepInputs | None = None
        self.computed: Computation | None = None
        """The latest result that was computed with all inputs."""
        self._reproduced: tuple[StepInputs, Plan] | None = None
        """The latest result of `plan_of`."""
        self._signals: Said | None = None
        """The strategies' result at step `_asked_at`."""
        self._asked_at = -1
        self.failed_step = -1
        """See `Trader.failed_step`."""
        self._asking = asyncio.Lock()

    @property
    def captions(self) -> tuple[str, ...]:
        ensemble = self._ensemble
        parameters = (each for status in ensemble.status for each in status.parameters)
        captions = [", ".join(f"{each.name} {each.value:.10g}" for each in parameters)]
        if ensemble.needs("news") and self._settings.headlines == "sample":
            captions.append("sample headlines")
        if ensemble.needs("book"):
            captions.append("order books read: other nodes check limits only")
        return tuple(filter(None, captions))

    @property
    def weighs_by_memory(self) -> bool:
        return self._signals is not None and len(self._signals.weights) > 1

    @property
    def vetoes_by_memory(self) -> bool:
        return self._settings.memory_veto

    @property
    def names_prices(self) -> bool:
        return self._signals is not None and self._signals.limit_prices is not None

    def inputs(self) -> StepInputs:
        """Return the strategies' inputs at the current step."""
        if self._inputs is None or self._inputs.prices is not self._steps.prices():
            step = self._steps.number
            missed = self._live.missed(step) if self._live.missed else {}
            self._inputs = self._inputs_from(Basis.of(self._state), missed, self._live.states_at(step))
        return self._inputs

    def _inputs_from(self, basis: Basis, missed: Mapping[int, list[int]], states: Sequence[str]) -> StepInputs:
        step = self._steps.number
        return StepInputs(
            basis=basis,
            books=basis.books(step, self._steps.marks.tolist(), missed),
            prices=self._steps.prices(),
            states=states,
            repeats_recording=step > 0 and self._steps.begins_lap(step),
        )

    # What the leader does.

    async def consult(
        self, patterns: PatternForecast | None, news: NDArray[np.float64], tracer: CycleTracer, *, held: bool
    ) -> Said:
        async with self._asking:
            self._steps.reach(self._steps.number)
            self._inputs = None
            if await self._compute(self.inputs(), patterns=patterns, news=news, held=held, repeats_failure=True):
                tracer.add_own(self._ensemble.parts)
        return self._current_signals()

    async def _compute(
        self,
        inputs: StepInputs,
        *,
        patterns: PatternForecast | None,
        news: NDArray[np.float64] | None,
        held: bool,
        repeats_failure: bool,
    ) -> bool:
        """Get the strategies' result for `inputs`, and return whether they had to be called. Only a leader has `news`.

        A needless second call would put a strategy that keeps state out of step with the other nodes.
        """
        last = self.computed
        compares_plans = self._ensemble.verification is Verification.PLANS
        may_reuse = compares_plans and last is not None and not (held or last.is_held)
        if (
            last is not None
            and may_reuse
            and inputs.looks_like(last.inputs)
            and not (repeats_failure and last.said.is_silent)
        ):
            said = last.said
            is_held = False
        else:
            said = await self._ask(self.question(inputs, patterns, news), inputs.books.step, held=held)
            is_held = self._ensemble.is_held
            if is_held:  # Only the log's stops apply, not those that this node remembers.
                said = replace(said, options=None)
        self.computed = Computation(inputs, said, is_held)
        self._signals = said
        self._asked_at = inputs.books.step
        return last is None or said is not last.said

    async def _ask(self, question: Question, step: int, *, held: bool = False) -> Said:
        said = await self._ensemble.ask(question, held=held)
        if said.is_silent and self._ensemble.has_failed:
            self.failed_step = step
        return said

    def _current_signals(self) -> Said:
        """Return the strategies' signals, which are all 0 unless they have been called for the current step."""
        if self._signals is None or self._asked_at != self._steps.number:
            return self._ensemble.no_opinion(len(self._steps.marks))
        return self._signals

    def question(
        self, given: StepInputs, patterns: PatternForecast | None = None, news: NDArray[np.float64] | None = None
    ) -> Question:
        """Build the strategies' view of the current step."""
        steps = self._steps
        assert steps.current is not None
        book = None
        if self._ensemble.needs("book"):
            book = self._live.books or partial(recorded_book, steps.feed)
        market = market_at(
            steps.data,
            steps.bars,
            steps.current,
            given.prices.closes,
            given.prices.inputs,
            given.books,
            patterns=patterns,
            news=news,
            book=book,
            states=given.states,
        )
        leads = news is not None
        return Question(market, given.basis.toggles, given.basis.parameters, leads, given.remembered)

    def vote(self, signals: Said, memory: Trajectories | None) -> Wishes:
        trust = None
        if memory is not None and self.weighs_by_memory:
            trust = verdict(memory)[:, : len(signals.weights)]
        inputs = self.inputs()
        self._update_planner(inputs)
        return self._planner.wishes(inputs.books, signals, inputs.prices.closes, trust)

    def limit_risk(self, voted: Wishes, tracer: CycleTracer) -> ScaledWishes:
        closes = self._steps.prices().closes
        start_ns = perf_counter_ns()
        var_scale = self._planner.var_scale(voted, closes)
        tracer.timed("risk_var_calculation", start_ns)
        return ScaledWishes(voted, var_scale)

    def plan(self, sized: ScaledWishes, *, last_of_lap: bool) -> Plan:
        inputs = self.inputs()
        self._update_planner(inputs)
        limits = inputs.basis.limits
        return self._planner.orders(inputs.books, sized.wishes, sized.var_scale, limits, last_of_lap=last_of_lap)

    def _update_planner(self, inputs: StepInputs) -> None:
        states = inputs.states
        self._planner.delisted = ()
        is_live = self._steps.data.spec.is_live
        if not is_live and InstrumentState.DELISTED in states:  # A live exchange would accept no order.
            self._planner.delisted = [at for at, state in enumerate(states) if state == InstrumentState.DELISTED]
            states = [InstrumentState.TRADING if state == InstrumentState.DELISTED else state for state in states]
        self._planner.grids = self._steps.grids(inputs.books.step, inputs.basis.grids, states)
        self._planner.flattened = inputs.basis.closing

    def account_of(self, plan: Plan) -> tuple[Books, Limits]:
        inputs = self.inputs()
        return inputs.books, inputs.basis.limits

    def explained(self, sized: ScaledWishes) -> Wishes:
        return sized.wishes

    def day_account(self) -> DayAccount:
        basis = self.inputs().basis
        return DayAccount(basis, basis.lost_within_bar(self._steps.number))

    def logged_cuts(self, plan: Plan) -> dict[int, int]:
        return plan.cut_masks(None)

    def logged_distances(self, proposals: NDArray[np.void]) -> tuple[Distances, ...]:
        return () if self.computed is None else self.computed.changed_distances(proposals)

    # What a follower does.

    async def foresee(self, step: int) -> None:
        """Call the strategies once for `step`, without patterns and news."""
        async with self._asking:
            if self._steps.reach(step) == step and step != self._asked_at:
                self._signals = await self._ask(self.question(self.inputs()), step)
                self._asked_at = step

    def follower_signals(self) -> Said:
        if self._ensemble.needs("book"):
            return self._ensemble.no_opinion(len(self._steps.marks))
        return self._current_signals()

    def forget_signals(self) -> None:
        self._asked_at = -1

    async def match_ahead(self, step: int) -> None:
        """Match the patterns that `compute` will need at `step`, while the leader does."""
        async with self._asking:
            if self._steps.reach(step) == step:
                await self._patterns.match_once(self._state.toggles.dtw_kernel)

    async def compute(
        self,
        step: int,
        basis: Basis,
        *,
        states: Sequence[str] | None,
        missed: Mapping[int, list[int]],
        held: bool,
        repeats_failure: bool,
    ) -> Computation | None:
        """Call the strategies as a leader would on `basis`. Return None if the feed is past `step`.

        `states` replaces this node's own view of the instruments, and `missed` is `Books.missed`. With `held`, the
        strategies are not called, and keep their positions. A failed call is only made again with `repeats_failure`.
        """
        async with self._asking:
            if self._steps.reach(step) != step:
                return None
            patterns = await self._patterns.match_once(basis.toggles.dtw_kernel)
            if self._steps.number != step:
                return None
            self._inputs = self._inputs_from(basis, missed, self._live.states_at(step) if states is None else states)
            await self._compute(self._inputs, patterns=patterns, news=None, held=held, repeats_failure=repeats_failure)
            return self.computed

    def plan_of(self, computation: Computation) -> Plan:
        """Return what a leader plans from this result, before it cuts any reversal to its closing part."""
        inputs = computation.inputs
        books = inputs.books
        limits = inputs.basis.limits
        self._update_planner(inputs)
        is_last = self._steps.begins_lap(books.step + 1)
        plan = self._planner.plan(books, computation.said, limits, inputs.prices.closes, last_of_lap=is_last)
        plan = self._planner.flatten(plan, books, limits, inputs.basis.closing)
        self._reproduced = (inputs, plan)
        return plan

    def lockstep_vetoes(self, proposals: NDArray[np.void], signals: Said) -> NDArray[np.uint8]:
        """Return the risk vetoes on a recording, where they depend only on the step's opening books."""
        assert self._steps.current is not None
        inputs = self.inputs()
        self._update_planner(inputs)
        plan = self._reproduced[1] if self._reproduced and self._reproduced[0] is inputs else None
        return self._planner.batch_vetoes(
            proposals,
            inputs.books,
            signals,
            self._state.limits,
            inputs.prices.closes,
            self._steps.times_ns(),
            last_of_lap=self._steps.current.last_of_lap,
            plan=plan,
        )
