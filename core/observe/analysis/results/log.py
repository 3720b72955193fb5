"""Splits a stream of cycles into runs of one setting, and keeps the comparison of each two neighbouring runs.

A machine's speed drifts, so only neighbours in time are compared: the last `CYCLES_KEPT` cycles before a change with
the first `CYCLES_FINAL` after its warm-up. A new leader, a pause, an experiment or another `Context` between two runs
prevents their comparison. If a change is repeated or undone, the comparison with the most cycles stays, whatever it
found.

The results depend only on the cycles near a change, and not on how they are batched. A monitor that watched and one
that reads the recording (`core.observe.recorder.results`) therefore agree.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from core.model.records import CycleRecord
from core.model.toggles import Toggles
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.results.change import (
    CYCLES_FINAL,
    CYCLES_KEPT,
    CYCLES_NEEDED,
    EARLY_CYCLES,
    UNDISTURBED,
    WARM_UP_CYCLES,
    Change,
    Context,
)
from core.observe.analysis.results.measures import Figures, Gain, Pair, adjacent_gain

SETTINGS_MAX: Final = 64
CONTEXTS_MAX: Final = 16
SAMPLES_MAX: Final = 4
"""A context keeps the cycles of its first and its latest setting, and of both sides of an experiment."""
PASSED_CYCLES_MAX: Final = 30
"""Two runs are still neighbours if quick presses put this many cycles of other settings between them."""
BRIDGED_GAP_NS: Final = 10_000_000_000
"""The longest gap in the cycles, such as a profile leaves, across which a change is still measured."""
PAUSE_FACTOR: Final = 3
"""On long bars, a pause is a wait of this many times the previous distance between two cycles."""
REDUCING: Final = "trading only reduces"


def disturbances_of(captions: Iterable[str], trading: str) -> tuple[str, ...]:
    """Return the injected links and faults among `captions`, and a trading state in which cycles do less work."""
    injected = sorted(each for each in captions if CaptionKind.of(each) in (CaptionKind.LINK, CaptionKind.FAULT))
    return (*injected, REDUCING) if trading == "reducing" else tuple(injected)


class Comparison(NamedTuple):
    pair: Pair
    gain: Gain

    @property
    def weight(self) -> int:
        """The number of cycles on the shorter side; 0 if the gain has no interval."""
        if self.gain.interval is None:
            return 0
        return min(self.gain.before.cycles or 0, self.gain.after.cycles or 0)


class Sample(NamedTuple):
    """Some cycles of one setting, oldest first."""

    cycles: Sequence[CycleRecord]
    is_brief: bool = False
    """True if the setting ran too briefly to leave out its warm-up."""
    head: Sequence[CycleRecord] = ()
    """The first cycles of the same run, which its row shows; empty if the cycles are not from a run."""

    @property
    def toggles(self) -> Toggles:
        return self.cycles[0].toggles

    @property
    def is_rough(self) -> bool:
        """Whether the cycles give a time, but no interval."""
        return self.is_brief or bool(self.cycles[0].numpy_kernels)

    @property
    def quality(self) -> tuple[bool, int]:
        return not self.is_rough, min(len(self.cycles), CYCLES_NEEDED)


@dataclass(slots=True)
class Measured:
    """The results in one context. The dictionaries are in order of first appearance."""

    settings: dict[Toggles, Figures] = field(default_factory=dict)
    """The end of each setting's latest run outside experiments."""
    began_ns: dict[Toggles, int] = field(default_factory=dict)
    """When each of `settings` first ran long enough to be measured."""
    comparisons: dict[frozenset[Toggles], Comparison] = field(default_factory=dict)
    in_experiments: dict[Toggles, Figures] = field(default_factory=dict)
    experiments_ns: deque[int] = field(default_factory=lambda: deque(maxlen=SETTINGS_MAX))
    """When the latest experiments that had cycles in this context began."""
    brief: deque[Toggles] = field(default_factory=lambda: deque(maxlen=SETTINGS_MAX))
    """The settings that never ran long enough to be compared."""
    samples: dict[Toggles, Sample] = field(default_factory=dict)
    """The cycles from which a conclusion can compare two settings that were never neighbours."""
    first: Toggles | None = None
    latest: Toggles | None = None
    """The latest setting outside experiments whose sample is not brief."""

    def keep_sample(self, sample: Sample) -> None:
        """Keep `sample`, unless its setting already has a better one."""
        self.first = self.first or sample.toggles
        kept = self.samples.pop(sample.toggles, sample)
        self.samples[sample.toggles] = sample if sample.quality >= kept.quality else kept
        if len(self.samples) > SAMPLES_MAX:
            del self.samples[next(each for each in self.samples if each not in (self.first, self.latest))]

    def keep(self, comparison: Comparison) -> None:
        """Keep `comparison`, unless its two settings already have one with more cycles."""
        sides = frozenset(comparison.pair)
        if comparison.weight >= self.comparisons.get(sides, comparison).weight:
            self.comparisons[sides] = comparison


@dataclass(slots=True)
class _Run:
    toggles: Toggles
    reference: list[CycleRecord]
    """The cycles before the change that began this run; empty if there is nothing to compare with."""
    is_reference_measured: bool = False
    cycles: int = 0
    warm_up: list[CycleRecord] = field(default_factory=list)
    head: list[CycleRecord] = field(default_factory=list)
    tail: deque[CycleRecord] = field(default_factory=lambda: deque(maxlen=CYCLES_KEPT))
    summarised_cycles: int = 0
    """The value of `cycles` when the run was last summarised and compared."""
    comparison: Comparison | None = None

    def add(self, record: CycleRecord) -> None:
        self.cycles += 1
        if self.cycles > WARM_UP_CYCLES:
            self.tail.append(record)
            if len(self.head) < CYCLES_FINAL:
                self.head.append(record)
        else:
            self.warm_up.append(record)

    @property
    def is_measured(self) -> bool:
        return len(self.head) >= EARLY_CYCLES

    @property
    def first_cycles(self) -> list[CycleRecord]:
        """The cycles to compare with the previous run. A run that is too brief has little more than its warm-up."""
        return self.head if self.is_measured else self.warm_up + self.head

    @property
    def last_cycles(self) -> list[CycleRecord]:
        return list(self.tail) if self.is_measured else self.first_cycles


class ResultLog:
    """Collects what `core.observe.analysis.results.table.build_results` needs, in bounded memory."""

    def __init__(self, crowded: float = 1.0) -> None:
        """`crowded` is the swarm's `crowding`."""
        self.first: CycleRecord | None = None
        self.last: CycleRecord | None = None
        self.context = UNDISTURBED
        self.has_dropped = False
        """Whether a limit has removed the oldest results."""
        self._crowded = crowded
        self._measured: dict[Context, Measured] = {}
        self._run: _Run | None = None
        self._previous: _Run | None = None
        """The latest run that was long enough to compare with, if it is still a neighbour."""
        self._passed_cycles = 0
        self._spacing_ns: int | None = None
        self._change: Change | None = None
        self._lasting_change: Change | None = None
        """The change that is the last one again if the keys after it are undone at once."""
        self._experiment_ns: int | None = None
        """When the experiment that ran the last cycle began; None outside experiments."""
        self._blocks: dict[Toggles, list[CycleRecord]] = {}
        """The first cycles of each setting of that experiment."""

    def add(
        self, cycles: Sequence[CycleRecord], experiments: Sequence[ExperimentState], disturbances: tuple[str, ...] = ()
    ) -> None:
        """Add `cycles`, which follow those added before. `experiments` are the session's, including a running one."""
        for record in cycles:
            context = Context(record.condition, disturbances)
            experiment_ns = next((each.started_ns for each in experiments if _ran_during(record, each)), None)
            reason = self._interruption(record, context)
            if experiment_ns != self._experiment_ns:
                self.interrupt("an experiment began")
            elif reason:
                self.interrupt(reason)
                if experiment_ns is None:
                    self._note_unmeasured_change(record, context, reason)
            self.context = context
            self._experiment_ns = experiment_ns
            if experiment_ns is None:
                self._add_to_run(record)
            else:
                self._add_to_block(record)
            if self.last is None:
                self.first = record
            else:
                self._spacing_ns = record.started_ns - self.last.started_ns
            self.last = record

    def interrupt(self, reason: str) -> None:
        """End the present run or experiment, because later cycles are not comparable with earlier ones."""
        self._end_run(reason)
        self.measure_blocks()
        self._blocks = {}
        self._previous = None

    def last_change(self) -> Change | None:
        """Return the last change by a key, with the gain of the cycles around it."""
        self._measure_run()
        return self._change

    def measured(self) -> dict[Context, Measured]:
        """Return the results in each context, including the last change's, which may be provisional."""
        change = self.last_change()
        found = dict(self._measured)
        if change is not None and change.gain is not None and change.context in found:
            kept = found[change.context]
            found[change.context] = replace(kept, comparisons=dict(kept.comparisons))
            found[change.context].keep(Comparison((change.before, change.after), change.gain))
        return found

    def measure_blocks(self) -> None:
        """Summarise the cycles of the latest experiment. Call this if it has ended and no cycle has followed."""
        if self._experiment_ns is None:
            return
        measured = self._present()
        if self._experiment_ns not in measured.experiments_ns:
            measured.experiments_ns.append(self._experiment_ns)
        for toggles, cycles in self._blocks.items():
            if cycles:
                measured.keep_sample(Sample(tuple(cycles), is_brief=len(cycles) < EARLY_CYCLES))
                measured.in_experiments[toggles] = Figures.of(cycles, self._crowded)
                if len(measured.in_experiments) > SETTINGS_MAX:
                    del measured.in_experiments[next(iter(measured.in_experiments))]

    def _interruption(self, record: CycleRecord, context: Context) -> str:
        """Return why `record` is not comparable with the cycle before it; empty if it is."""
        last = self.last
        if last is None:
            return ""
        if context.condition is not self.context.condition:
            return "the condition changed"
        if (REDUCING in context.disturbances) != (REDUCING in self.context.disturbances):
            return "the trading state changed"
        if context != self.context:
            return "the faults changed"
        if not record.tree.is_swarm:  # a program may idle for any time
            return ""
        # Switching the consensus elects a leader, which is part of that key's effect.
        if record.leader != last.leader and record.toggles.consensus is last.toggles.consensus:
            return "the lead changed"
        if bool(record.numpy_kernels) != bool(last.numpy_kernels):
            return "the kernels changed"
        idle_ns = record.started_ns - last.started_ns - last.wall_ms * 1e6
        is_pause = self._spacing_ns is not None and idle_ns > max(BRIDGED_GAP_NS, PAUSE_FACTOR * self._spacing_ns)
        return "a gap in the cycles" if is_pause else ""

    def _note_unmeasured_change(self, record: CycleRecord, context: Context, reason: str) -> None:
        if self.last is not None and self.last.toggles != record.toggles:
            change = Change.between(self.last.toggles, record.toggles, context, record.started_ns)
            self._change = replace(change, ended=reason)

    def _add_to_run(self, record: CycleRecord) -> None:
        if self._run is None:
            self._run = _Run(record.toggles, [])
        elif self._run.toggles != record.toggles:
            self._run = self._next_run(self._run, record)
        self._run.add(record)

    def _next_run(self, ended: _Run, record: CycleRecord) -> _Run:
        """End a run because the toggles have changed, and return the run that `record` begins."""
        if not ended.is_measured:
            self._note_brief(ended)
        self._end_run("another key was pressed")
        before = self._previous or ended
        if before.toggles == record.toggles:
            self._change = self._lasting_change and replace(self._lasting_change, undone=ended.toggles)
            return _Run(record.toggles, [])
        self._change = replace(
            Change.between(before.toggles, record.toggles, self.context, record.started_ns),
            before_cycles=0 if record.numpy_kernels else len(before.tail),
            passed_over=None if before.toggles == ended.toggles else ended.toggles,
        )
        return _Run(record.toggles, before.last_cycles, before.is_measured)

    def _note_brief(self, run: _Run) -> None:
        measured = self._present()
        if run.toggles in (*measured.settings, *measured.in_experiments, *measured.brief):
            return
        measured.brief.append(run.toggles)
        if not measured.settings:  # Without this row, the first key would have no reference.
            measured.settings[run.toggles] = Figures.of(run.last_cycles, self._crowded)

    def _add_to_block(self, record: CycleRecord) -> None:
        block = self._blocks.setdefault(record.toggles, [])
        pays_for_switch = self.last is None or self.last.toggles != record.toggles
        if not pays_for_switch and not record.numpy_kernels and len(block) < CYCLES_FINAL:
            block.append(record)

    def _end_run(self, reason: str) -> None:
        run = self._run
        if run is None:
            return
        self._measure_run()
        if self._change is not None and not self._change.ended:
            self._change = replace(self._change, ended=reason)
        if run.is_measured:
            if run.comparison is not None:
                self._present().keep(run.comparison)
            self._lasting_change = self._change
            self._previous = run
            self._passed_cycles = 0
        else:
            self._passed_cycles += run.cycles
            if self._passed_cycles > PASSED_CYCLES_MAX:
                self._previous = None
        self._run = None

    def _present(self) -> Measured:
        """Return the results in the present context. Beyond the limit, forget the oldest of the most disturbed."""
        if self.context not in self._measured and len(self._measured) >= CONTEXTS_MAX:
            del self._measured[max(self._measured, key=lambda each: len(each.disturbances))]
            self.has_dropped = True
        return self._measured.setdefault(self.context, Measured())

    def _measure_run(self) -> None:
        run = self._run
        if run is None or run.summarised_cycles == run.cycles:
            return
        if run.reference and run.summarised_cycles < WARM_UP_CYCLES + CYCLES_FINAL:
            self._compare(run)
        run.summarised_cycles = run.cycles
        measured = self._present()
        measured.keep_sample(Sample(run.last_cycles, is_brief=not run.is_measured, head=tuple(run.first_cycles)))
        if not measured.samples[run.toggles].is_brief:
            measured.latest = run.toggles
        if not run.is_measured:
            return
        if run.comparison is not None:  # a reference that ran only briefly needs a row too
            measured.settings.setdefault(run.comparison.pair[0], run.comparison.gain.before)
        measured.settings[run.toggles] = Figures.of(run.last_cycles, self._crowded)
        measured.began_ns.setdefault(run.toggles, run.warm_up[0].started_ns)
        if run.toggles in measured.brief:
            measured.brief.remove(run.toggles)
        while len(measured.settings) > SETTINGS_MAX:
            oldest = next(iter(measured.settings))
            del measured.settings[oldest]
            measured.began_ns.pop(oldest, None)
            measured.comparisons = {sides: each for sides, each in measured.comparisons.items() if oldest not in sides}
            self.has_dropped = True

    def _compare(self, run: _Run) -> None:
        change = self._change
        assert change is not None
        cycles = run.first_cycles
        is_compiling = bool(cycles[0].numpy_kernels)
        is_rough = is_compiling or not (run.is_measured and run.is_reference_measured)
        gain = adjacent_gain(
            run.reference, cycles, crowded=self._crowded, started_ns=change.started_ns, is_rough=is_rough
        )
        run.comparison = Comparison((change.before, change.after), gain)
        self._change = replace(change, measured_cycles=0 if is_compiling else len(run.head), gain=gain)


def _ran_during(record: CycleRecord, experiment: ExperimentState) -> bool:
    has_ended = not experiment.running and experiment.ended_ns <= record.started_ns
    return experiment.started_ns <= record.started_ns and not has_ended
