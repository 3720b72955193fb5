"""The interleaved experiment: blocks of cycles under each setting in turn, until the interval is tight.

A before/after comparison cannot distinguish a toggle's effect from drift in the machine's speed. Here the settings
alternate in blocks of a few cycles, randomly A B B A or B A A B, and each replicate gives one log ratio in which linear
drift cancels. The stopping rule uses the interval's width, never which side of 1 it lies on, so frequent checks do not
bias the verdict (a fixed-width sequential interval, Chow and Robbins 1965).

While the experiment runs, the user sees different intervals, which stay valid however often they are checked
(`core.observe.analysis.confidence_sequence`). The user may therefore stop as soon as one setting is significantly
faster.

This module does no I/O: it takes cycle records and says which setting is needed next.
`core.observe.analysis.experiment_run` connects it to a swarm.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import lru_cache
from math import ceil, inf
from statistics import geometric_mean

import numpy as np
from numpy.typing import NDArray

from core.model.conditions import Condition
from core.model.loop import SWARM_SPANS, UNTIMED, SpanTree
from core.model.records import CycleRecord
from core.model.spans import INDEX
from core.model.toggles import Toggles
from core.observe.analysis.bootstrap import REPLICATES_MIN as ANALYSED_MIN
from core.observe.analysis.bootstrap import PairedRatio, p99_ratio
from core.observe.analysis.designs import Contrast, Design
from core.observe.analysis.experiments.estimator import Estimator, occurs_often_enough
from core.observe.analysis.experiments.fills import FillEffect, FillLog
from core.observe.analysis.overload import OtherLoad, ProcessorLog, ProcessorUse
from core.observe.analysis.statistics import OWN_PARENT, own_span_names, own_span_times, span_columns, tree_of

BLOCK_CYCLES = 8
"""On recorded noise, blocks of 8 to 10 cycles gave the narrowest interval per cycle spent, including switches."""
WARM_UP_CYCLES = 2
"""Cycles discarded at the start of a block, because they pay for the switch."""
REPLICATES_MIN = 12
REPLICATES_MAX = 300
HALF_WIDTH_MAX = 0.025
"""An interval is tight if its half-width on the log scale is at most this: about ±2.5 %."""
HALF_WIDTH_OF_EFFECT = 0.15
"""An interval is also tight within this fraction of the log effect: a factor of three need not be known to 2 %."""
LOOKS_APART = 1.04
"""Factor by which the replicate count grows between checks; checking after every replicate would gain nothing."""
UNCOMPILED_CYCLES_MAX = 5_000
"""Consecutive cycles with uncompiled kernels before the experiment gives up. Compiling normally takes a minute."""
P99_LOOKS = (12, 24, 48, 96, 192)
P99_CONFIDENCE = 0.99
"""Confidence of the p99 comparison made at each of `P99_LOOKS` replicates. Five checks at 99 % give 95 % overall."""
CARRY_OVER_FACTOR = 3.0
"""The key `c` moves a wait into the next cycle. That is negligible only if the next cycle is this much longer."""
SURE_SHARE = 0.5
"""A cycle can be relied on to take this share of the previous cycle's time."""
STRAY_CYCLES_MAX = 400
"""Limit on consecutive cycles that run with other toggles than the requested ones. Beyond it, the experiment fails."""


@lru_cache(maxsize=2)
def _nested(tree: SpanTree) -> NDArray[np.float64]:
    """Return a (spans, spans) matrix in which [i, j] is 1 if span i is span j or is nested in it, and 0 otherwise."""
    matrix = np.eye(len(tree))
    for row, name in zip(matrix, tree.names, strict=True):
        row[[tree.index[outer] for outer in tree.ancestors(name)]] = 1.0
    return matrix


class SpeedVerdict(StrEnum):
    FASTER = "faster"
    SLOWER = "slower"
    NO_DIFFERENCE = "no difference"
    """The interval is tight and contains 1."""
    CANNOT_TELL = "cannot tell"
    """The interval contains 1, and the replicates ran out before it was tight."""


@dataclass(frozen=True, slots=True)
class Plan:
    """An experiment's block sizes and stopping rule. `half_width_max` is on the log scale."""

    block_cycles: int = BLOCK_CYCLES
    warm_up_cycles: int = WARM_UP_CYCLES
    replicates_min: int = REPLICATES_MIN
    replicates_max: int = REPLICATES_MAX
    half_width_max: float = HALF_WIDTH_MAX
    by_means: bool = False
    """Compare the means of all cycles instead of the blocks' medians, so that rare heavy cycles count."""
    stray_cycles_max: int | None = None
    """Overrides `STRAY_CYCLES_MAX` if set."""
    block_s: float = 0.0
    """A block grows by `block_cycles` until it lasts this long, so a fast setting runs more cycles than a slow one."""
    long_cycle_s: float = inf
    """Cycles of this length are too expensive to waste: they need no warm-up, and a switch is requested early."""

    def __post_init__(self) -> None:
        if (
            self.block_cycles < 1
            or self.warm_up_cycles < 0
            or not ANALYSED_MIN <= self.replicates_min <= self.replicates_max
        ):
            raise ValueError(
                f"invalid experiment plan {self}: it needs blocks of at least 1 cycle, and at least 6 replicates"
            )


@dataclass(frozen=True, slots=True)
class ContrastResult:
    """The estimate of a main effect or an interaction. A `ratio` above 1 means that changing the toggle is faster."""

    contrast: Contrast
    ratio: PairedRatio
    tight: bool
    fills: FillEffect | None = None
    """The effect on the orders; None if their times were not recorded, as for a program."""

    @property
    def verdict(self) -> SpeedVerdict:
        if self.ratio.excludes_one:
            return SpeedVerdict.FASTER if self.ratio.low > 1.0 else SpeedVerdict.SLOWER
        return SpeedVerdict.NO_DIFFERENCE if self.tight else SpeedVerdict.CANNOT_TELL


@dataclass(frozen=True, slots=True)
class SpanResult:
    """One span's times under two settings, in ms per cycle, and their ratio if the span ran under both.

    `first_ms` and `second_ms` are inclusive times, and `own` times are exclusive. `whole` times are the sum of the
    exclusive times of the span and its nested spans: its part of the cycle's critical path, which differs from
    inclusive time if calls overlap.

    Times with a ratio are geometric means of the block medians over all replicates, so that first / second equals the
    ratio. Exclusive times, and times without a ratio, are medians over the replicates. With `Plan.by_means`, all times
    are means.
    """

    name: str
    first_ms: float
    second_ms: float
    first_own_ms: float
    second_own_ms: float
    ratio: PairedRatio | None
    first_whole_ms: float
    second_whole_ms: float
    whole_ratio: PairedRatio | None


@dataclass(frozen=True, slots=True)
class Result:
    """An experiment's interim or final result.

    `cell_ms` is the cycle time under each setting: the geometric mean of the block medians over all replicates or,
    with `by_means`, the mean. The ratios are quotients of these times.
    """

    design: Design
    contrasts: tuple[ContrastResult, ...]
    spans: tuple[SpanResult, ...]
    """Results per span when two settings are compared; empty for a factorial design. Order: the root, the spans of a
    cycle, `untimed`, then the spans of the user's strategy.
    """
    cell_ms: tuple[float, ...]
    replicates: int
    cycles: int
    """Number of cycles included in the result."""
    p99_ms: tuple[float, ...] = ()
    """The p99 cycle time under each of two settings; empty for a factorial design and before the first of `P99_LOOKS`.
    """
    p99_ratio: PairedRatio | None = None
    processor: ProcessorUse | None = None
    """None if the cycles reported neither their processor time nor their run-queue wait."""
    by_means: bool = False
    """True if all times are means."""
    medians: Result | None = None
    """For a swarm that is compared by means, the same cycles summarised by medians, without contrasts."""

    @property
    def main(self) -> ContrastResult:
        return self.contrasts[0]

    @property
    def main_effects(self) -> tuple[ContrastResult, ...]:
        """The estimated effect of each toggle alone. An experiment with only two settings has a single effect."""
        return self.contrasts[:1] if len(self.design.cells) == 2 else self.contrasts[: len(self.design.keys)]

    def side_times_ms(self, effect: ContrastResult) -> tuple[float, ...]:
        """Return the two cycle times whose quotient is the ratio of a main effect."""
        if len(self.cell_ms) == 2:
            return self.cell_ms
        weighted = list(zip(effect.contrast.weights, self.cell_ms, strict=True))
        before_ms = geometric_mean(ms for weight, ms in weighted if weight > 0.0)
        after_ms = geometric_mean(ms for weight, ms in weighted if weight < 0.0)
        return before_ms, after_ms


@dataclass(frozen=True, slots=True)
class Place:
    """An experiment's progress through its current replicate: the order of the blocks, and which block is running."""

    visits: tuple[int, ...]
    """The setting of each block in running order, as an index into `Design.cells`."""
    block: int
    """Index of the running block in `visits`."""


@dataclass(slots=True)
class _Block:
    cell: int
    leader: int = -1
    warm_up: int = 0
    records: list[CycleRecord] = field(default_factory=list)


class InterleavedExperiment:
    """Measures one experiment from cycle records. After each `observe`, the caller sets the toggles to `wanted`."""

    def __init__(self, design: Design, plan: Plan = Plan(), seed: int = 0) -> None:
        self.design = design
        self.plan = plan
        self._seed = seed
        self._final = Estimator(seed=seed, is_watched=False)
        self._interim = Estimator(seed=seed, is_watched=True)
        self._random = np.random.default_rng(seed)
        self._visits = design.visits(self._random)
        self._block = _Block(self._visits[0])
        self._done: list[_Block] = []
        self._last_cycle = -1
        self._last_wall_ms = 0.0
        self._is_block_ending = False
        """True if the cycle that is running will complete the block."""
        self._cycles = 0
        self._reported = self._final
        """The estimator of `result`."""
        self._stray = 0
        self._answer = ""
        self._leader: int | None = None
        self._times = _TimeLog(design, by_means=plan.by_means)
        self._medians = _TimeLog(design, by_means=False)
        """Filled only for a swarm that is compared by means, whose stored results also have medians."""
        self._fills = FillLog(len(design.cells))
        self.condition = Condition.NONE
        """The injected condition under which all counted cycles ran."""
        self.started_again = 0
        """Number of replicates restarted because of a new leader, a foreign toggle change or uncompiled kernels."""
        self.discarded = 0
        """Number of unused cycles: warm-up cycles, cycles between blocks, and cycles of restarted replicates."""
        self._uncompiled = 0
        self._next_look = ANALYSED_MIN
        self._contrasts: tuple[ContrastResult, ...] = ()
        self._result: Result | None = None
        self._watched: Result | None = None
        self._cycle_ms: list[NDArray[np.float64]] = []
        """Cycle times when two settings are compared: one array of shape (2, cycles) per replicate."""
        self._p99: tuple[tuple[float, ...], PairedRatio | None] = (), None
        self.accepted: Toggles | None = None
        """The setting chosen by `accept`, if the experiment ended that way."""
        self.finished = False
        self.failure = ""

    @property
    def wanted(self) -> Toggles:
        """The settings that the swarm should run under now."""
        if self._is_block_ending:
            return self.design.cells[self._visits[len(self._done) + 1]]
        return self.design.cells[self._block.cell]

    @property
    def replicates(self) -> int:
        return self._times.replicates

    @property
    def place(self) -> Place:
        return Place(self._visits, len(self._done))

    @property
    def replicates_expected(self) -> int:
        """The estimated number of replicates needed for tight intervals, based on the spread so far."""
        least = min(max(self.plan.replicates_min, self.replicates + 1), self.plan.replicates_max)
        if self.replicates < 3:
            return least
        logs = self._times.log_ratios()
        allowed = np.maximum(self.plan.half_width_max, HALF_WIDTH_OF_EFFECT * np.abs(logs.mean(axis=0)))
        needed = float(np.max((2.0 * logs.std(axis=0, ddof=1) / allowed) ** 2))
        return max(least, ceil(min(needed, self.plan.replicates_max)))

    @property
    def result(self) -> Result | None:
        """The result as of the last check of the stopping rule; None before the sixth replicate.

        Its intervals are valid only if read once: at the end, or at a time chosen independently of the results.
        """
        if self._contrasts and (self._result is None or self._result.contrasts is not self._contrasts):
            self._result = self._analyse(self._contrasts, self._reported)
        return self._result

    @property
    def watched(self) -> Result | None:
        """The interim result; None before the first replicate. Its intervals stay valid however often they are read and
        whenever the experiment is stopped. Before the third replicate they range from 0 to infinity."""
        if self.replicates and (self._watched is None or self._watched.replicates != self.replicates):
            self._watched = self._analyse(self._judged(self._interim), self._interim)
        return self._watched

    @property
    def certain(self) -> Toggles | None:
        """The faster of two settings, once the interim result is significant; otherwise None."""
        watched = self.watched
        if watched is None or len(self.design.cells) != 2 or not watched.main.ratio.excludes_one:
            return None
        first, second = self.design.cells
        return second if watched.main.verdict is SpeedVerdict.FASTER else first

    def accept(self) -> bool:
        """End the experiment early and keep the significantly faster setting.

        Return False, and do nothing, if no setting is significantly faster or the experiment has already ended.
        """
        if self.finished or self.certain is None:
            return False
        self.finished, self.accepted = True, self.certain
        return True

    def end(self, *, is_planned: bool) -> None:
        """End with a result, after at least two replicates.

        `is_planned` says that this moment was chosen without regard to the results, which allows narrower intervals.
        """
        self._reported = self._final if is_planned else self._interim
        self._contrasts = self._judged(self._reported)
        self.finished = True

    @property
    def toggles_after(self) -> Toggles:
        """The toggles to set after the experiment: the accepted setting, otherwise the original one."""
        return self.accepted or self.design.restored

    def observe(self, record: CycleRecord) -> None:
        """Process the next cycle, ignoring a record that was already seen."""
        if self.finished or record.cycle <= self._last_cycle:
            return
        self._last_cycle = record.cycle
        self._is_block_ending = False
        may_inherit_wait = "c" in self.design.keys and record.wall_ms < CARRY_OVER_FACTOR * self._last_wall_ms
        self._last_wall_ms = record.wall_ms
        if record.condition != self.condition:
            if self.replicates:
                self.give_up(f"the condition changed from “{self.condition}” to “{record.condition}”")
                return
            self.condition = record.condition
            if self._block.records or self._done:
                self._start_replicate_again()
        if record.numpy_kernels:
            # Not comparable: the leader has just started, and its kernels are not compiled yet.
            self.discarded += 1
            self._uncompiled += 1
            if self._block.records or self._done:
                self._start_replicate_again()
            if self._uncompiled > UNCOMPILED_CYCLES_MAX:
                self.give_up(
                    f"{self._uncompiled:,} cycles ran on numpy: the kernels are not compiled; see the event log"
                )
            return
        self._uncompiled = 0
        if record.toggles != self.design.cells[self._block.cell]:
            self._strayed(record)
            return
        self._stray = 0
        block = self._block
        if self._leader is not None and record.leader != self._leader:
            # A new leader has another machine or position in the quorum, so do not pair its cycles with earlier ones.
            self._leader = record.leader
            self._start_replicate_again()
            return
        self._leader = record.leader
        is_long = record.wall_ms >= 1e3 * self.plan.long_cycle_s
        is_warm = block.warm_up >= self.plan.warm_up_cycles or bool(block.records)
        if not is_warm and (may_inherit_wait or not is_long):
            block.warm_up += 1
            self.discarded += 1
            return
        block.records.append(record)
        if self._completes(len(block.records), _duration_s(block.records)):
            self._finish_block()
        self._is_block_ending = is_long and self._is_completed_by_next_cycle(record)

    def _completes(self, cycles: int, duration_s: float) -> bool:
        return cycles % self.plan.block_cycles == 0 and duration_s >= self.plan.block_s

    def _is_completed_by_next_cycle(self, record: CycleRecord) -> bool:
        """Return whether the cycle after `record` has begun under the same setting, and will complete the block."""
        follows_at_once = record.late_ms is None and record.bars_ms is None and not self.started_again
        is_last_block = len(self._done) + 1 == len(self._visits)
        if not follows_at_once or is_last_block or record.toggles != self.design.cells[self._block.cell]:
            return False
        records = self._block.records
        return self._completes(len(records) + 1, _duration_s(records) + SURE_SHARE * record.wall_ms / 1e3)

    def observe_load(self, load: OtherLoad) -> None:
        """Store the load that other programs have caused since the experiment began."""
        self._times.processor.observe_load(load)
        self._medians.processor.observe_load(load)

    def answered(self, answer: str) -> None:
        """Store the swarm's response to the last toggle request, which may explain why the toggles did not change."""
        self._answer = answer

    def give_up(self, reason: str) -> None:
        """End without a verdict."""
        self.finished, self.failure = True, reason

    def _strayed(self, record: CycleRecord) -> None:
        self.discarded += 1
        self._stray += 1
        # A program's cycles may overlap, so one that began before the switch can end in the middle of a block.
        if record.tree.is_swarm and (self._block.records or self._block.warm_up):
            self._start_replicate_again()
        if self._stray > (self.plan.stray_cycles_max or STRAY_CYCLES_MAX):
            reason = f"{self._stray} cycles ran with toggles not set by the experiment: is somebody pressing keys?"
            noun = "swarm" if record.tree.is_swarm else "program"
            answer = f" The {noun}'s response to the last switch: {self._answer}" if self._answer else ""
            self.give_up(reason + answer)

    def _start_replicate_again(self) -> None:
        self.started_again += 1
        self.discarded += sum(len(block.records) for block in [*self._done, self._block])
        self._done.clear()
        self._block = _Block(self._visits[0])
        if self.started_again > self.plan.replicates_max:
            self.give_up(f"{self.started_again} replicates were disturbed: the leader or the toggles keep changing")

    def _finish_block(self) -> None:
        self._done.append(self._block)
        before = self._block.cell
        if len(self._done) == len(self._visits):
            self._finish_replicate()
        cell = self._visits[len(self._done)]
        # Repeating the same setting needs no switch, and therefore no warm-up.
        self._block = _Block(cell, warm_up=self.plan.warm_up_cycles if cell == before else 0)

    def _finish_replicate(self) -> None:
        cells = len(self.design.cells)
        blocks = [(block.cell, block.records) for block in self._done]
        self._times.add(blocks)
        self._fills.add(blocks)
        if self.plan.by_means and self._times.tree.is_swarm:
            self._medians.add(blocks)
        self._cycles += sum(len(records) for _, records in blocks)
        has_p99 = cells == 2 and not self.plan.block_s  # It needs equally many cycles in each block.
        if has_p99:
            times = [
                [r.wall_ms for block in self._done if block.cell == cell for r in block.records] for cell in (0, 1)
            ]
            self._cycle_ms.append(np.array(times))
        self._done.clear()
        self._visits = self.design.visits(self._random)
        if has_p99 and self.replicates in P99_LOOKS:
            self._p99 = p99_ratio(np.array(self._cycle_ms), self._seed, confidence=P99_CONFIDENCE)
        if self.replicates >= min(self._next_look, self.plan.replicates_max):
            self._next_look = ceil(self.replicates * LOOKS_APART)
            self._judge()

    def _judge(self) -> None:
        self._contrasts = self._judged(self._final)
        self.finished = self.replicates >= self.plan.replicates_max or (
            self.replicates >= self.plan.replicates_min and all(each.tight for each in self._contrasts)
        )
        if self.finished and self._cycle_ms and self.replicates >= P99_LOOKS[0]:
            self._p99 = p99_ratio(np.array(self._cycle_ms), self._seed)

    def _judged(self, estimator: Estimator) -> tuple[ContrastResult, ...]:
        return tuple(
            ContrastResult(contrast, ratio, self._is_tight(ratio), self._fills.effect(contrast, estimator))
            for contrast, ratio in zip(self.design.contrasts, self._times.ratios(estimator), strict=True)
        )

    def _analyse(self, contrasts: tuple[ContrastResult, ...], estimator: Estimator) -> Result:
        result = Result(
            design=self.design,
            contrasts=contrasts,
            spans=self._times.spans(estimator),
            cell_ms=self._times.cell_ms(),
            replicates=self.replicates,
            cycles=self._cycles,
            p99_ms=self._p99[0],
            p99_ratio=self._p99[1],
            processor=self._times.processor.result([each.ratio for each in contrasts], estimator),
            by_means=self.plan.by_means,
        )
        if not self._medians.replicates:
            return result
        medians = replace(
            result,
            contrasts=(),
            spans=self._medians.spans(estimator),
            cell_ms=self._medians.cell_ms(),
            processor=self._medians.processor.result([each.ratio for each in contrasts], estimator),
            by_means=False,
        )
        return replace(result, medians=medians)

    def _is_tight(self, ratio: PairedRatio) -> bool:
        effect = abs(float(np.log(ratio.ratio)))
        return ratio.half_width <= max(self.plan.half_width_max, HALF_WIDTH_OF_EFFECT * effect)


def _duration_s(records: list[CycleRecord]) -> float:
    if not records:
        return 0.0
    return max(0, records[-1].started_ns - records[0].started_ns) / 1e9 + records[-1].wall_ms / 1e3


class _TimeLog:
    """Collects the times of the cycle and its spans, replicate by replicate, by means or by medians."""

    def __init__(self, design: Design, *, by_means: bool) -> None:
        self._cells = len(design.cells)
        self._weights = np.array([contrast.weights for contrast in design.contrasts])
        self._by_means = by_means
        self._ms: list[NDArray[np.float64]] = []
        """Per replicate, the times from `_block_times`, shape (cells, blocks of a cell, columns)."""
        self._own_ms: list[NDArray[np.float64]] = []
        self._own_names: tuple[str, ...] = ()
        """The spans of the user's strategy, fixed by the first replicate."""
        self.tree = SWARM_SPANS
        """The loop's spans, fixed by the first replicate."""
        self.processor = ProcessorLog(design, by_means)

    @property
    def replicates(self) -> int:
        return len(self._ms)

    def add(self, blocks: list[tuple[int, list[CycleRecord]]]) -> None:
        """Add one replicate. Each of `blocks` is a pair: the index of its toggle setting, and its cycles."""
        if not self._ms:
            self._own_names = own_span_names([record for _, records in blocks for record in records])
            self.tree = tree_of(blocks[-1][1])
        times: list[list[NDArray[np.float64]]] = [[] for _ in range(self._cells)]
        own: list[list[NDArray[np.float64]]] = [[] for _ in range(self._cells)]
        for cell, records in blocks:
            block_ms, block_own_ms = _block_times(records, self.tree, self._own_names, by_means=self._by_means)
            times[cell].append(block_ms)
            own[cell].append(block_own_ms)
        self._ms.append(np.array(times))
        self._own_ms.append(np.mean(own, axis=1))
        self.processor.add(blocks)

    def _cycle_ms(self) -> NDArray[np.float64]:
        """Return the cycle times, shape (replicates, cells)."""
        return self._average(np.array([replicate[:, :, 0] for replicate in self._ms]), axis=2)

    def _average(self, times_ms: NDArray[np.float64], axis: int) -> NDArray[np.float64]:
        """Average means arithmetically, and medians geometrically."""
        if self._by_means:
            return np.asarray(times_ms.mean(axis=axis))
        with np.errstate(divide="ignore"):
            return np.asarray(np.exp(np.log(times_ms).mean(axis=axis)))

    def cell_ms(self) -> tuple[float, ...]:
        return tuple(self._average(self._cycle_ms(), axis=0).tolist())

    def log_ratios(self) -> NDArray[np.float64]:
        """Return the log ratios of the cycle times, shape (replicates, contrasts)."""
        return np.asarray(np.log(self._cycle_ms()) @ self._weights.T)

    def ratios(self, estimator: Estimator) -> list[PairedRatio]:
        """Return the ratio of cycle times for each contrast."""
        if not self._by_means:
            return estimator.of_logs(self.log_ratios())
        cycle_ms = self._cycle_ms()
        return [estimator.of_means(cycle_ms, weights) for weights in self._weights]

    def spans(self, estimator: Estimator) -> tuple[SpanResult, ...]:
        """Compare each span's times under two settings. Return nothing for a factorial design."""
        if self._cells != 2:
            return ()
        table = self._average(np.array(self._ms)[..., 1:], axis=2)
        times_ms = self._average(table, axis=0)
        if self._by_means:
            measured = occurs_often_enough(table)
            found = [estimator.of_means(table[:, :, column], (1.0, -1.0)) for column in np.flatnonzero(measured)]
            first_own, second_own = np.mean(self._own_ms, axis=0).tolist()
        else:
            measured = np.asarray((table > 0.0).all(axis=(0, 1)))
            found = estimator.of_logs(np.log(table[:, 0, measured] / table[:, 1, measured]))
            times_ms = np.where(measured, times_ms, np.median(table, axis=0))
            first_own, second_own = np.median(self._own_ms, axis=0).tolist()
        ratios = [found.pop(0) if each else None for each in measured]
        first_ms, second_ms = times_ms.tolist()
        own = self._own_names
        spans = len(self.tree)
        names = (*self.tree.names, UNTIMED, *own)
        # `untimed` has no nested spans, and a strategy span's inclusive time already covers its nested spans.
        first = table.shape[2] - len(own)
        places = [*range(spans + 1), *range(first, table.shape[2])]
        whole = [*range(spans + 1, first), *places[spans:]]
        return tuple(
            SpanResult(
                name=name,
                first_ms=first_ms[places[k]],
                second_ms=second_ms[places[k]],
                first_own_ms=first_own[k],
                second_own_ms=second_own[k],
                ratio=ratios[places[k]],
                first_whole_ms=first_ms[whole[k]],
                second_whole_ms=second_ms[whole[k]],
                whole_ratio=ratios[whole[k]],
            )
            for k, name in enumerate(names)
        )


def _block_times(
    records: list[CycleRecord], tree: SpanTree, own_names: tuple[str, ...], *, by_means: bool
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Summarise one block of cycles by medians or means, and return two 1-D arrays.

    The first array has these times in ms: the cycle, each span (inclusive), `untimed`, each span with
    its nested spans, and each strategy span in `own_names` (inclusive). The second has the exclusive ms of each span,
    of `untimed` and of each strategy span.
    """
    wall, untimed = np.array([(record.wall_ms, record.untimed_ms) for record in records]).T
    own = span_columns(records, "exclusive_ms", tree)
    strategy = own_span_times(records, own_names)
    inclusive = span_columns(records, "inclusive_ms", tree)
    times = np.column_stack([wall, inclusive, untimed, own @ _nested(tree), strategy[:, :, 1]])
    if own_names:
        own[:, INDEX[OWN_PARENT]] -= strategy[:, :, 2].sum(axis=1)
    own = np.column_stack([own, untimed, strategy[:, :, 2]])
    middle, own_middle = (each.mean(axis=0) if by_means else np.median(each, axis=0) for each in (times, own))
    return np.maximum(middle, 0.0), own_middle
