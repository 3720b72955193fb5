"""The figures of one setting, and the gain of one setting over another. Every view of a gain reads a `Gain`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from statistics import fmean, median_low

from core.model.records import CycleRecord
from core.model.toggles import Toggles, changed_keys
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.designs import sides_of
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.experiments.fills import FillEffect, OrderTotals
from core.observe.analysis.interleaved import Result
from core.observe.analysis.key_conditions import overload_share
from core.observe.analysis.promptness import Fills
from core.observe.analysis.stages import WHOLE, Stage, group_shares, stage_of_keys
from core.observe.analysis.statistics import span_columns
from core.observe.analysis.verdict.means import Timing, fill_timing, stage_timing

Pair = tuple[Toggles, Toggles]
"""The settings before and after a change."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """The mean times and the median counts of some cycles under one setting.

    A stored experiment has only the times, so the other figures are None if its cycles were not seen.
    """

    cycle_ms: float
    orders: OrderTotals | None = None
    """None if the orders' times were not recorded."""
    first_cycle: int | None = None
    last_cycle: int | None = None
    cycles: int | None = None
    rounds: int | None = None
    messages: int | None = None
    bytes_on_wire: int | None = None
    """The leader's, in both directions, like `messages`."""
    shares: Mapping[str, float] = field(default_factory=dict)
    """The share of the cycle that each `Group` of a swarm takes, or each stage of a program by its own time."""
    is_compiling: bool = False
    is_overloaded: bool = False

    @classmethod
    def of(cls, cycles: Sequence[CycleRecord], crowded: float) -> Figures:
        """Summarise at least one cycle, oldest first. `crowded` is the swarm's `crowding`."""
        return cls(
            cycle_ms=fmean(record.wall_ms for record in cycles),
            orders=Fills.of(cycles).totals,
            first_cycle=cycles[0].cycle,
            last_cycle=cycles[-1].cycle,
            cycles=len(cycles),
            rounds=median_low(record.rounds for record in cycles),
            messages=median_low(record.messages for record in cycles),
            bytes_on_wire=median_low(record.bytes_on_wire for record in cycles),
            shares=stage_shares(cycles),
            is_compiling=bool(cycles[0].numpy_kernels),
            is_overloaded=overload_share(cycles, crowded) is not None,
        )


def stage_shares(cycles: Sequence[CycleRecord]) -> dict[str, float]:
    """Return `Figures.shares` of at least one cycle."""
    tree = cycles[-1].tree
    if tree.is_swarm:
        return {group.value: share for group, share in group_shares(cycles).items()}
    total_ms = sum(record.wall_ms for record in cycles) or 1.0
    own_ms = span_columns(cycles, "exclusive_ms", tree).sum(axis=0).tolist()
    return {name: ms / total_ms for name, ms in zip(tree.names, own_ms, strict=True) if ms}


class Basis(StrEnum):
    """How a gain was measured."""

    ADJACENT = "before/after"
    """The two settings ran next to each other in time."""
    EXPERIMENT = "experiment"
    FACTORIAL = "factorial"
    """An experiment on several toggles gave this toggle's effect, averaged over the values of the others."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Gain:
    """What a change did to the cycle and to the fills."""

    basis: Basis
    before: Figures
    after: Figures
    cycles: int
    started_ns: int
    """When the change was made, or the experiment began."""
    interval: PairedRatio | None = None
    """`before.cycle_ms / after.cycle_ms` with its 95 % interval; None with too few cycles, or while kernels compile."""
    is_tight: bool = False
    """True if an experiment's interval is so narrow that containing 1 means "no difference"."""
    is_final: bool = False
    """True if an experiment ran to its own end."""
    fills: FillEffect | None = None
    """None if the orders cannot be judged."""
    stage: Stage | None = None
    """The stage that the change acts on. It is None, like `stage_time`, for a program or a factorial experiment."""
    stage_time: Timing | None = None
    load_factor: float = 1.0
    """The factor of the gain, or of the loss, that a change of the machine's load could account for."""

    @property
    def cycle_time(self) -> Timing:
        return Timing(self.before.cycle_ms, self.after.cycle_ms, self.interval)

    @property
    def is_clear(self) -> bool:
        return self.cycle_time.is_sure

    @property
    def is_settled(self) -> bool:
        """Whether the effect on the cycle is known, even if it is none."""
        return self.is_clear or self.is_tight

    @property
    def is_compiling(self) -> bool:
        return self.before.is_compiling or self.after.is_compiling

    @property
    def is_overloaded(self) -> bool:
        return self.before.is_overloaded or self.after.is_overloaded

    @property
    def harm(self) -> str:
        """A clause that says how the change delayed or lost fills; empty if there is no sign of that."""
        return "" if self.fills is None else self.fills.harm

    @property
    def are_fills_sooner(self) -> bool:
        return self.fills is not None and self.fills.turned().is_later

    def turned(self) -> Gain:
        """Return the gain of the opposite change."""
        return replace(
            self,
            before=self.after,
            after=self.before,
            interval=self.interval and self.interval.inverse(),
            fills=self.fills and self.fills.turned(),
            stage_time=self.stage_time and self.stage_time.turned(),
        )


def adjacent_gain(
    before: Sequence[CycleRecord], after: Sequence[CycleRecord], *, crowded: float, started_ns: int, is_rough: bool
) -> Gain:
    """Compare the cycles on the two sides of a change. With `is_rough`, state their figures but no verdict."""
    gain = Gain(
        basis=Basis.ADJACENT,
        before=Figures.of(before, crowded),
        after=Figures.of(after, crowded),
        cycles=len(before) + len(after),
        started_ns=started_ns,
    )
    if after[-1].tree.is_swarm:
        stage = stage_of_keys(changed_keys(before[0].toggles, after[0].toggles), before)
        found = stage_timing(stage, before, after)
        gain = replace(gain, stage=stage, stage_time=replace(found, interval=None) if is_rough else found)
    if is_rough:
        return gain
    fills = None
    if gain.before.orders is not None and gain.after.orders is not None:
        fill_time = fill_timing(before, after)
        fills = FillEffect(gain.before.orders, gain.after.orders, None if fill_time is None else fill_time.interval)
    cycle_time = stage_timing(WHOLE, before, after)
    return replace(gain, interval=cycle_time.interval, fills=fills, load_factor=cycle_time.load_factor)


def experiment_gains(state: ExperimentState, seen: Mapping[Toggles, Figures]) -> Iterator[tuple[Pair, Gain]]:
    """Yield the gain of each toggle of an experiment. `seen` supplies the counts, which experiments do not store."""
    result = state.result
    if result is None or not state.keys:
        return
    cells = result.design.cells
    is_pair = len(cells) == 2
    for effect in result.main_effects:
        pair = (cells[0], cells[1]) if is_pair else sides_of(cells, effect.contrast.name)
        orders = (None, None) if effect.fills is None else (effect.fills.first, effect.fills.second)
        before, after = (
            replace(
                seen.get(toggles) or Figures(cycle_ms=cycle_ms),
                cycle_ms=cycle_ms,
                orders=totals,
                is_overloaded=bool(state.overload_warning),
            )
            for toggles, cycle_ms, totals in zip(pair, result.side_times_ms(effect), orders, strict=True)
        )
        stage, stage_time = _changed_stage(state.keys, result)
        gain = Gain(
            basis=Basis.EXPERIMENT if is_pair else Basis.FACTORIAL,
            before=before,
            after=after,
            cycles=result.cycles,
            started_ns=state.started_ns,
            interval=effect.ratio,
            is_tight=effect.tight,
            is_final=not state.failure and state.accepted is None,
            fills=effect.fills,
            stage=stage,
            stage_time=stage_time,
        )
        yield pair, gain


def _changed_stage(keys: Sequence[str], result: Result) -> tuple[Stage, Timing] | tuple[None, None]:
    """Return the longest of the stages that `keys` act on, with its times in an experiment."""
    stages = {stage.span: stage for stage in (stage_of_keys(key, ()) for key in keys)}
    span = max((each for each in result.spans if each.name in stages), key=lambda each: each.first_ms, default=None)
    if span is None:
        return None, None
    return stages[span.name], Timing(span.first_ms, span.second_ms, span.ratio)
