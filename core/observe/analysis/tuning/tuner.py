"""The state machine of a tuning: takes cycle records, and says which setting is needed next. It does no I/O.

It watches the first setting, runs an interleaved experiment for each trial of `Search`, and then measures the first
setting against each answer. That last measurement is independent of the trials, so a lucky trial cannot inflate it.
The swarm ends in the best setting that has the first setting's consensus.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from math import ceil, nan
from typing import Final

from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import Consensus, Toggles
from core.observe.analysis.adviser import Goal, estimate_gains
from core.observe.analysis.bootstrap import REPLICATES_MIN as ANALYSED_MIN
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.designs import pair_design
from core.observe.analysis.experiment_log import ExperimentState, state_of, with_captions
from core.observe.analysis.interleaved import UNCOMPILED_CYCLES_MAX, InterleavedExperiment, Result
from core.observe.analysis.key_conditions import unmet_condition
from core.observe.analysis.overload import OtherLoad
from core.observe.analysis.statistics import span_table
from core.observe.analysis.tuning.schedule import REPLICATES_MIN, TOTAL_S, TRIAL_S, Schedule
from core.observe.analysis.tuning.search import GAIN_MIN, Outcome, Purpose, Search, Trial, switched
from core.observe.analysis.what_if import Projection

WATCH_S: Final = 2.0
WATCH_CYCLES: Final = 24
"""The first and the last setting run undisturbed for this time and this many cycles."""
SLOW_WATCH_S: Final = 4.0
SLOW_WATCH_CYCLES: Final = 2
"""These suffice if the cycles are slow."""
TOTAL_HALF_WIDTH: Final = 0.05
"""The final measurement ends early once its interval is this narrow, on the log scale."""
STRATEGY_SHARE_MAX: Final = 0.9
"""A strategy's switch is predicted to save the strategy's whole time, but at most this share of the cycle."""
LARGE_GAIN_MIN: Final = 3.0
"""A group of keys with this predicted gain is tried even if no time is then left for the final measurement."""
NO_GAIN: Final = PairedRatio(1.0, 1.0, 1.0)


class Phase(Enum):
    WATCHING = auto()
    SEARCHING = auto()
    MEASURING = auto()
    SETTLING = auto()


@dataclass(frozen=True, slots=True)
class Answer:
    """A setting, and how it compares with the first one."""

    toggles: Toggles
    gain: PairedRatio | None
    """The first setting's time ÷ this setting's; None if the tuning ended before that was measured."""
    goal: Goal = Goal.CYCLE
    experiment: ExperimentState | None = None


class Tuner:
    """One tuning. After each `observe`, the caller sets the toggles to `wanted`, as for an experiment."""

    def __init__(
        self, snapshot: SwarmSnapshot, *, step_s: float = 0.0, seed: int = 0, tries_switches: bool = True
    ) -> None:
        """`snapshot` has the first setting. `step_s` is the time between the steps of a paced or live market."""
        self.first = snapshot.toggles
        self.switches = snapshot.loop.switches
        self.tries_switches = tries_switches
        self.schedule = Schedule(self.first, step_s)
        self.phase = Phase.WATCHING
        self.trial: Trial | None = None
        self.experiments: list[ExperimentState] = []
        """The experiments that have ended, oldest first. The caller stores them in the session."""
        self.skipped: list[Trial] = []
        """The trials for which there was no time."""
        self.finished = False
        self.failure = ""
        self._snapshot = snapshot
        self._is_paced = step_s > 0.0
        self._seed = seed
        self._captions = snapshot.captions
        self._load: OtherLoad | None = None
        self._uncompiled = 0
        self._running: list[InterleavedExperiment] = []
        self._since_ns = 0
        """When the running experiments, or the undisturbed cycles, began."""
        self._due_s = 0.0
        """The planned duration of the running experiments."""
        self._undisturbed = 0
        self._totals: dict[Toggles, ExperimentState] = {}
        own_keys = [switch.key for switch in self.switches if tries_switches]
        keys = [*_built_in_keys(snapshot), *own_keys]
        self._search = Search(self.first, keys=keys, switches=own_keys, predictor=self)
        self._trials = self._search.trials()

    # The interface of an experiment, for `run_experiment`

    @property
    def wanted(self) -> Toggles:
        if not self._running:
            return self.toggles_after
        # The final experiments take turns, and share the first setting's cycles, which take most of the time.
        return next((each.wanted for each in self._running if each.wanted != self.first), self.first)

    @property
    def toggles_after(self) -> Toggles:
        return self._answer(self._search.best[self.first.consensus]).toggles

    def observe(self, record: CycleRecord) -> None:
        if self.finished:
            return
        if record.condition is not self._snapshot.condition:
            self.give_up(f"the condition changed to “{record.condition}”")
        elif record.numpy_kernels and self.phase is Phase.WATCHING:
            self._uncompiled += 1
            if self._uncompiled > UNCOMPILED_CYCLES_MAX:
                self.give_up("the kernels are not compiled; see the event log")
        else:
            self.schedule.observe(record)
            if self._running:
                self._measure(record)
            else:
                self._watch(record)
            if self.schedule.is_over:
                self.give_up("its time was up; start from faster toggles, or on an idle machine")

    def observe_load(self, load: OtherLoad) -> None:
        self._load = load
        for experiment in self._running:
            experiment.observe_load(load)

    def observe_captions(self, captions: tuple[str, ...]) -> None:
        self._captions = with_captions(self._captions, captions)

    def answered(self, answer: str) -> None:
        for experiment in self._running:
            experiment.answered(answer)

    def give_up(self, reason: str) -> None:
        """End with the settings that have been confirmed so far."""
        if self.finished:
            return
        self.finished = True
        if self.phase is not Phase.SETTLING:
            self.failure = reason
        for experiment in self._running:
            experiment.give_up(reason)
        self._end_experiments()

    # Results

    @property
    def has_result(self) -> bool:
        return any(state.result is not None for state in self.experiments)

    @property
    def best_byzantine(self) -> Answer:
        unmeasured = replace(self.toggles_after, consensus=Consensus.BFT)
        return self._answer(self._search.best.get(Consensus.BFT, unmeasured))

    @property
    def best(self) -> Answer:
        found = self._search.best
        answers = [self._answer(toggles) for toggles in found.values()]
        if all(each.gain is not None for each in answers):
            return max(answers, key=lambda each: (each.gain or NO_GAIN).ratio)
        return self._answer(found.get(Consensus.RAFT, self.toggles_after))

    @property
    def running(self) -> ExperimentState | None:
        """The experiment under way. Of the final ones, it is the first."""
        if not self._running or self.trial is None:
            return None
        state = self._state(self._running[0], ended_ns=0)
        share = self.schedule.since_s(self._since_ns) / self._due_s
        expected = ceil(state.replicates / share) if share else 0
        return replace(state, replicates_expected=max(expected, state.replicates + 1, ANALYSED_MIN))

    def outcome_of(self, result: Result) -> Outcome:
        """Judge an experiment by the time that the tuning shortens."""
        fills = result.main.fills
        gain = result.main.ratio
        if fills is not None and fills.ratio is not None and self.goal_of(result) is Goal.FILL:
            gain = fills.ratio
        elif self._is_paced and result.design.keys == ("c",):  # Only this key shortens a cycle, but not its fills.
            gain = NO_GAIN
        return Outcome(gain, loses_orders=fills is not None and fills.loses_orders)

    def goal_of(self, result: Result) -> Goal:
        """Return the time that decides. If the market sets the rate, a shorter cycle alone gains nothing."""
        fills = result.main.fills
        has_fills = fills is not None and fills.ratio is not None
        return Goal.FILL if self._is_paced and has_fills else Goal.CYCLE

    def _answer(self, toggles: Toggles) -> Answer:
        """Return the answer `toggles`, or the first setting if the final measurement has refuted its gain."""
        if toggles == self.first:
            return Answer(toggles, NO_GAIN)
        total = self._totals.get(toggles)
        if total is None or total.result is None:
            return Answer(toggles, None)
        outcome = self.outcome_of(total.result)
        buys_safety = toggles.consensus is Consensus.BFT and self.first.consensus is not Consensus.BFT
        is_too_brief = bool(total.failure) or total.replicates < ANALYSED_MIN
        is_unrefuted = is_too_brief and outcome.gain.ratio >= GAIN_MIN and not outcome.harms
        if outcome.pays or is_unrefuted or buys_safety:
            return Answer(toggles, outcome.gain, self.goal_of(total.result), total)
        return Answer(self.first, NO_GAIN)

    # The search

    def predicted_gains(self, toggles: Toggles) -> Mapping[str, float]:
        cycles = self.schedule.cycles_under(toggles)
        if not cycles:
            return {}
        table = span_table(cycles)
        goal = Goal.FILL if self._is_paced and any(each.orders_sent for each in cycles) else Goal.CYCLE
        estimates = estimate_gains(cycles, table, replace(self._snapshot, toggles=toggles))
        gains = {key: gain[goal] for key, gain in estimates.items()}
        strategy_ms = sum(span.exclusive_ms for each in cycles for span in each.own_spans)
        share = min(STRATEGY_SHARE_MAX, strategy_ms / table.wall_ms)
        return {switch.key: 1.0 / (1.0 - share) for switch in self.switches} | gains

    def _watch(self, record: CycleRecord) -> None:
        self._since_ns = self._since_ns or record.started_ns
        self._undisturbed += record.toggles == self.wanted
        elapsed_s = self.schedule.since_s(self._since_ns)
        has_seen_enough = elapsed_s >= WATCH_S and self._undisturbed >= WATCH_CYCLES
        has_waited_enough = elapsed_s >= SLOW_WATCH_S and self._undisturbed >= SLOW_WATCH_CYCLES
        if not (has_seen_enough or has_waited_enough):
            return
        if self.phase is Phase.SETTLING:
            self.finished = True
        else:
            self.phase = Phase.SEARCHING
            self._start_next(None)

    def _start_next(self, outcome: Outcome | None) -> None:
        """Tell the search the last `outcome`, and start its next trial or else the final measurement."""
        try:
            trial = self._trials.send(outcome)
            while not (self._is_indispensable(trial) or self.schedule.has_time_for(trial)):
                self.skipped.append(trial)
                trial = self._trials.send(None)
        except StopIteration:
            self.phase = Phase.MEASURING
            # The setting in which the swarm ends comes last, because screens show the last experiment.
            answers = [each for each in reversed(self._search.best.values()) if each != self.first]
            self._start([Trial(before=self.first, after=each, purpose=Purpose.TOTAL) for each in answers])
        else:
            self._start([trial])

    def _is_indispensable(self, trial: Trial) -> bool:
        """Return whether `trial` runs even without the time for it, because most of the gain may be in it."""
        is_large = not self.has_result or trial.predicted_gain >= LARGE_GAIN_MIN
        return trial.purpose is Purpose.TOTAL or (trial.purpose is Purpose.GROUP and is_large)

    def _start(self, trials: list[Trial]) -> None:
        self._since_ns = self.schedule.now_ns
        self._undisturbed = 0
        if not trials:
            self.phase = Phase.SETTLING
            return
        self.trial = trials[0]
        self._due_s = TOTAL_S if self.phase is Phase.MEASURING else TRIAL_S
        plan = self.schedule.plan(self.trial)
        seed = self._seed + len(self.experiments)  # With one seed, the final experiments want `first` together.
        self._running = [InterleavedExperiment(pair_design(each.before, each.after), plan, seed) for each in trials]
        if self._load is not None:
            self.observe_load(self._load)

    # The experiments

    def _measure(self, record: CycleRecord) -> None:
        replicates = min(each.replicates for each in self._running)
        owners = [each for each in self._running if record.toggles in each.design.cells]
        for experiment in owners or self._running:
            experiment.observe(record)
        if failure := next((each.failure for each in self._running if each.failure), ""):
            self.give_up(failure)
        elif min(each.replicates for each in self._running) > replicates:
            self._look()

    def _look(self) -> None:
        """After a replicate, end the running experiments if their results are clear or their time is up."""
        assert self.trial is not None
        experiment = self._running[0]
        replicates = min(each.replicates for each in self._running)
        elapsed_s = self.schedule.since_s(self._since_ns)
        needed_s = max(1, REPLICATES_MIN - replicates) * elapsed_s / replicates
        is_out_of_time = self.schedule.spare_s(self.trial) < needed_s
        if replicates < REPLICATES_MIN:
            if is_out_of_time and not self._is_indispensable(self.trial):
                self.skipped.append(self.trial)
                experiment.give_up("it would take too long")
                self._end_experiments()
                self._start_next(None)
            return
        is_due = replicates >= ANALYSED_MIN and elapsed_s >= self._due_s
        if is_due and self._deserves_second_look(experiment):
            self._due_s = elapsed_s + TRIAL_S
            is_due = False
        is_planned = is_due or is_out_of_time or experiment.finished
        if not is_planned and not all(self._is_decided(each, elapsed_s) for each in self._running):
            return
        for each in self._running:
            each.end(is_planned=is_planned)
        self._end_experiments()
        if self.phase is Phase.MEASURING:
            self._start([])
        else:
            assert experiment.result is not None
            self._start_next(self.outcome_of(experiment.result))

    def _deserves_second_look(self, experiment: InterleavedExperiment) -> bool:
        """Return whether a trial is extended. That happens only once, since each look can take noise for a gain."""
        is_first_look = self.phase is Phase.SEARCHING and self._due_s == TRIAL_S
        return is_first_look and experiment.result is not None and self.outcome_of(experiment.result).is_promising

    def _is_decided(self, experiment: InterleavedExperiment, elapsed_s: float) -> bool:
        assert experiment.watched is not None
        outcome = self.outcome_of(experiment.watched)
        if self.phase is Phase.MEASURING:
            return experiment.replicates >= ANALYSED_MIN and outcome.gain.half_width <= TOTAL_HALF_WIDTH
        # Giving up on a trial that looks bad can miss a small gain, but cannot invent one.
        has_had_its_chance = experiment.replicates >= ANALYSED_MIN or elapsed_s >= TRIAL_S
        is_futile = outcome.gain.high < GAIN_MIN or (has_had_its_chance and outcome.gain.ratio < 1.0)
        return outcome.pays or is_futile

    def _end_experiments(self) -> None:
        for experiment in self._running:
            state = self._state(experiment, ended_ns=self.schedule.now_ns)
            self.experiments.append(state)
            if self.phase is Phase.MEASURING:
                self._totals[experiment.design.cells[1]] = state
        self._running = []
        self.trial = None

    def _state(self, experiment: InterleavedExperiment, ended_ns: int) -> ExperimentState:
        return state_of(experiment, Projection(nan, ""), self._captions, self._since_ns, ended_ns, self.switches)


def _built_in_keys(snapshot: SwarmSnapshot) -> list[str]:
    """Return the keys that can change this swarm's speed, except `m`. `z` acts only when a node reconnects."""
    keys = list("bpcos")
    if not unmet_condition("x", snapshot):
        keys.append("x")
    toggles = snapshot.toggles
    if not unmet_condition("d", replace(snapshot, toggles=switched(toggles, "d"))):
        keys.append("d")
    return keys
