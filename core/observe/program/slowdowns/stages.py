"""Names the stages whose own time has grown, although the set of timed stages changes during a run. It does no I/O."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

import numpy as np

from core.model.loop import SpanTree
from core.model.program import Slowdown
from core.model.records import CycleRecord
from core.model.toggles import BASELINE
from core.observe.program.slowdowns.gauges import Gauges
from core.observe.program.slowdowns.growth import (
    Growth,
    computes_more,
    find_growth,
    is_beyond_doubt,
    may_be_machine,
    may_hide_in_queueing,
    slows_cycle,
)
from core.observe.program.slowdowns.history import History, Sum
from core.observe.program.slowdowns.own_times import IDLE_MS_MAX, Floats

RUN_MS_MIN: Final = 4_000.0
CYCLES_MIN: Final = 12
WARM_UP_SHARE: Final = 0.15
WARM_UP_MS_MAX: Final = 600_000.0
RECENT_BLOCKS: Final = 8
SIMILAR_SHARE: Final = 0.75
QUEUE_SHARE_MIN: Final = 0.1
SLOWDOWNS_MAX: Final = 5
LARGEST_SHARE_MIN: Final = 0.15
"""A stage that grew by less than this share of the larger growths is left out: colder caches can explain it."""


class SlowdownWatch:
    """Follows the cycles of one process."""

    def __init__(self) -> None:
        self.gauges: Gauges | None = None
        """The latest gauges, which apply to the next cycles."""
        self.unclear: Slowdown | None = None
        """The largest growth that the machine may have caused, as of the last call of `slowdowns`."""
        self._history = History()
        self._timed_from: dict[str, int] = {}
        self._removed_at: dict[str, int] = {}
        self._found: tuple[Slowdown, ...] = ()
        self._has_new_block = False

    def note_timed(self, stage: str, first_cycle: int) -> None:
        """Note that the time of `stage` counted as its caller's before `first_cycle`."""
        self._timed_from.setdefault(stage, first_cycle)
        self._removed_at.pop(stage, None)

    def note_removed(self, stage: str, first_cycle: int) -> None:
        """Note that the time of `stage` counts as its caller's from `first_cycle` on."""
        self._removed_at.setdefault(stage, first_cycle)

    def add(self, record: CycleRecord) -> None:
        # A switch changes the code on purpose.
        if record.toggles == BASELINE and self._history.add(record, self.gauges):
            self._has_new_block = True

    def slowdowns(self, tree: SpanTree, helpers: Collection[str] = ()) -> tuple[Slowdown, ...]:
        """Return the stages that are lastingly slower than they were, the largest growth first.

        `helpers` are the stages that several others call. Their time also counts as the own time of those callers.
        """
        if self._history.elapsed_ms < RUN_MS_MIN or len(self._history.blocks) < CYCLES_MIN:
            return ()
        if self._has_new_block:
            self._has_new_block = False
            search = _Search(
                self._history, tree, helpers=helpers, timed_from=self._timed_from, removed_at=self._removed_at
            )
            found = {each.stage: each for each in search.run()}
            # After weeks, the hours before an early step are too small a part of the history to be found again.
            is_warm_up_final = WARM_UP_SHARE * self._history.elapsed_ms > WARM_UP_MS_MAX
            for each in self._found if is_warm_up_final else ():
                if search.has_lasted(each):
                    found.setdefault(each.stage, each)
            self._found = tuple(found.values())[:SLOWDOWNS_MAX]
            self.unclear = search.unclear_growth(self._found)
        return self._found


class _Finding(NamedTuple):
    slowdown: Slowdown
    growth: Growth
    frequency: float = 1.0
    """The share of the cycles that the figures apply to."""

    @property
    def cost_ms(self) -> float:
        """The growth, averaged over all cycles."""
        return self.frequency * self.growth.of(Sum.OWN_MS)


class _Search:
    """One search through a history. Spans are indices into the tree."""

    def __init__(
        self,
        history: History,
        tree: SpanTree,
        helpers: Collection[str],
        timed_from: dict[str, int],
        removed_at: dict[str, int],
    ) -> None:
        self._tree = tree
        self._helpers = helpers
        self._dismissed: list[Slowdown] = []
        self._blocks = np.pad(history.blocks, ((0, 0), (0, 0), (0, len(tree) - history.blocks.shape[2])))
        self._first_blocks = [bisect_left(history.first_cycles, timed_from.get(name, 0)) for name in tree.names]
        self._warm_up_blocks = _warm_up_blocks(self._blocks[:, :, 0])
        self._last_change = max([history.tree_changed_at, *removed_at.values()])
        for span in reversed(tree.order[1:]):
            if tree.names[span] in removed_at:
                parent = tree.index[tree.spans[span].parent]
                self._blocks[:, Sum.OWN_MS :, parent] += self._blocks[:, Sum.OWN_MS :, span]
                self._blocks[:, Sum.OWN_MS :, span] = 0.0

    def run(self) -> tuple[Slowdown, ...]:
        spans = range(len(self._tree))
        found = {each.slowdown.stage: each for each in map(self._of_stage, spans) if each is not None}
        for each in filter(None, map(self._of_late_stages, spans)):
            if all(other.cost_ms < each.cost_ms / 2 for other in found.values()):
                found[each.slowdown.stage] = each
        return tuple(_without_side_effects(_ranked(list(found.values()), self._helpers))) or self._of_cpu_time()

    def unclear_growth(self, named: Collection[Slowdown]) -> Slowdown | None:
        """Return the largest growth that `run` could not tell from a busy machine, if it exceeds those `named`."""
        found = list(self._dismissed)
        for span, name in enumerate(self._tree.names):
            # Deducting the wait for a processor can hide growth, because that wait may overlap an awaited one.
            growth = find_growth(*self._series([span]), figure=Sum.OWN_WALL_MS)
            if growth is not None and may_hide_in_queueing(growth):
                found.append(_slowdown(name, growth))
        stages = {each.stage for each in named}
        least_ms = max((each.growth_ms / SIMILAR_SHARE for each in named), default=0.0)
        others = (each for each in found if each.stage not in stages and each.growth_ms > least_ms)
        return max(others, key=lambda each: each.growth_ms, default=None)

    def has_lasted(self, slowdown: Slowdown) -> bool:
        """Return whether a stage has been slow for most of the run, and still is."""
        own_ms = self._blocks[:, Sum.OWN_WALL_MS, self._tree.index[slowdown.stage]] / self._blocks[:, Sum.CYCLES, 0]
        lasting_ms = min(np.quantile(own_ms, 0.25).item(), np.median(own_ms[-RECENT_BLOCKS:]).item())
        return bool(lasting_ms > slowdown.before_ms + slowdown.growth_ms / 2)

    def _of_cpu_time(self) -> tuple[Slowdown, ...]:
        """Look for growth in the cycle's CPU time, which stays smooth when a busy machine scatters all other times."""
        found = []
        for span, name in enumerate(self._tree.names):
            growth = find_growth(*self._series([span]), figure=Sum.CPU_MS)
            if growth is not None and computes_more(growth):
                found.append(_Finding(_slowdown(name, growth), growth))
        found.sort(key=lambda each: (each.slowdown.stage in self._helpers, -each.growth.ratio))
        return tuple(each.slowdown for each in found[:1])

    def _series(self, spans: list[int], cycles_of: int = 0) -> tuple[Floats, int]:
        """Return the own time of `spans` in the cycles in which `cycles_of` ran, and the number of warm-up blocks."""
        series = self._blocks[:, :, cycles_of].copy()
        series[:, Sum.OWN_MS :] = self._blocks[:, Sum.OWN_MS :, spans].sum(axis=2)
        is_kept = series[:, Sum.CYCLES] > 0
        is_kept[: self._first_blocks[spans[0]]] = False
        if cycles_of:
            # Before a stage's first real work, its idle calls could not be recognised, and were counted as runs.
            first_work = int(np.argmax(series[:, Sum.OWN_MS] > IDLE_MS_MAX * series[:, Sum.CYCLES]))
            if is_kept[:first_work].any():
                is_kept[: first_work + 1] = False
                is_kept &= series[:, Sum.OWN_MS] > IDLE_MS_MAX * series[:, Sum.CYCLES]
        return series[is_kept], int(is_kept[: self._warm_up_blocks].sum())

    def _of_stage(self, span: int) -> _Finding | None:
        """Look for growth in the cycles in which a stage ran, and then in all cycles, because it may run more often."""
        cycles = self._blocks[self._first_blocks[span] :, Sum.CYCLES].sum(axis=0)
        for cycles_of in (span, 0) if cycles[span] < cycles[0] else (0,):
            growth = find_growth(*self._series([span], cycles_of))
            if growth is None:
                continue
            has_same_callees = self._last_change < growth.before[Sum.NUMBER]
            if slows_cycle(growth) or (has_same_callees and is_beyond_doubt(growth)):
                slowdown = _slowdown(self._tree.names[span], growth)
                if not may_be_machine(growth):
                    return _Finding(slowdown, growth, cycles[cycles_of] / cycles[0])
                self._dismissed.append(slowdown)
        return None

    def _late_below(self, span: int, after_block: int) -> Iterator[int]:
        """Yield the stages whose time still counted as that of `span` in `after_block`."""
        for name in self._tree.children[self._tree.names[span]]:
            child = self._tree.index[name]
            if self._first_blocks[child] > after_block and name not in self._helpers:
                yield child
                yield from self._late_below(child, after_block)

    def _of_late_stages(self, span: int) -> _Finding | None:
        """Look for growth of a stage together with the callees that were found later, perhaps because they grew."""
        family = [span, *self._late_below(span, max(self._first_blocks[span], self._warm_up_blocks))]
        growth = find_growth(*self._series(family)) if len(family) > 1 else None
        if growth is None:
            return None
        if not computes_more(growth) and (may_be_machine(growth) or not slows_cycle(growth)):
            if slows_cycle(growth):
                self._dismissed.append(_slowdown(self._tree.names[span], growth))
            return None
        return _Finding(self._blamed(family, growth), growth)

    def _blamed(self, family: list[int], growth: Growth) -> Slowdown:
        """Attribute the joint growth of a stage, the first of `family`, and of its late callees to one of them."""
        span = family[0]
        all_timed = self._blocks[min(max(self._first_blocks[each] for each in family), len(self._blocks) - 1) :]
        part = max(len(all_timed) // 4, 1)
        first_ms = _own_ms(all_timed[:part])
        last_ms = _own_ms(all_timed[-part:])
        half_ms = growth.of(Sum.OWN_MS) / 2
        suspects = [each for each in family if last_ms[each] >= half_ms]
        # Unless a stage was seen to grow, the growth is what made the samples find the last one.
        seen = [each for each in suspects if last_ms[each] - first_ms[each] >= half_ms]
        culprit = max(seen or suspects, key=self._first_blocks.__getitem__, default=span)
        whole = _slowdown(self._tree.names[culprit], growth)
        if culprit == span:
            return whole
        after_ms = _own_ms(all_timed[-part:], Sum.OWN_WALL_MS).item(culprit)
        # A shared helper's earlier time lay in other stages, but it cannot have grown by more than the cycle.
        cycle_growth_ms = max(growth.of(Sum.CYCLE_MS) + growth.of(Sum.QUEUE_MS), growth.of(Sum.CPU_MS))
        bound_ms = max(whole.before_ms, after_ms - cycle_growth_ms)
        before_ms = min(bound_ms, _own_ms(all_timed[:part], Sum.OWN_WALL_MS).item(culprit))
        if after_ms - before_ms < half_ms:  # The bound says too little, so give the figures of the whole caller.
            return replace(whole, stage=self._tree.names[span], mostly_in=whole.stage)
        return replace(whole, before_ms=before_ms, after_ms=after_ms, is_before_a_bound=True)


def _ranked(findings: list[_Finding], helpers: Collection[str]) -> list[_Finding]:
    """Order findings by their cost. Of those that cost about the most, the one with the highest ratio comes first.

    If one caller gives a shared helper more work, both grow by the same time, so helpers come after the others.
    """
    ranked = sorted(findings, key=lambda each: -each.cost_ms)
    largest = [each for each in ranked if each.cost_ms >= SIMILAR_SHARE * ranked[0].cost_ms]
    largest.sort(key=lambda each: (each.slowdown.stage in helpers, -each.growth.ratio))
    return largest + ranked[len(largest) :]


def _without_side_effects(ranked: list[_Finding]) -> Iterator[Slowdown]:
    """Yield the largest slowdown, and each further one for which the growth of the cycle leaves room.

    A stage that blocks the event loop lengthens all that wait meanwhile, but the cycle grows only once.
    """
    explained_ms = 0.0
    for each in ranked:
        is_large = each.cost_ms >= LARGEST_SHARE_MIN * explained_ms
        has_room = each.growth.of(Sum.CYCLE_MS) - explained_ms >= each.growth.of(Sum.OWN_MS) / 2
        if not explained_ms or (is_large and has_room):
            explained_ms += each.cost_ms
            yield each.slowdown


def _own_ms(blocks: Floats, figure: Sum = Sum.OWN_MS) -> Floats:
    """Return each span's own time per cycle."""
    own_ms: Floats = blocks[:, figure].sum(axis=0) / blocks[:, Sum.CYCLES, 0].sum()
    return own_ms


def _warm_up_blocks(series: Floats) -> int:
    """Return the number of initial blocks in which caches and rolling windows may still have been filling."""
    cycles = series[:, Sum.CYCLES].cumsum()
    elapsed_ms = series[:, Sum.ELAPSED_MS].cumsum()
    is_early = (cycles <= WARM_UP_SHARE * cycles[-1]) & (elapsed_ms <= WARM_UP_MS_MAX)
    return int(is_early.sum())


def _slowdown(stage: str, growth: Growth) -> Slowdown:
    """Describe `growth` by measured times. Those without queueing are estimates, and far off under overload."""
    levels = growth.before, growth.after
    has_queued = any(each[Sum.QUEUE_MS] > QUEUE_SHARE_MIN * each[Sum.CYCLE_MS] for each in levels)
    return Slowdown(
        stage=stage,
        before_ms=growth.before.item(Sum.OWN_WALL_MS),
        after_ms=growth.after.item(Sum.OWN_WALL_MS),
        before_cycle=round(growth.before.item(Sum.NUMBER)),
        after_cycle=round(growth.after.item(Sum.NUMBER)),
        memory_before_bytes=round(growth.before.item(Sum.MEMORY_BYTES)) or None,
        memory_after_bytes=round(growth.after.item(Sum.MEMORY_BYTES)) or None,
        cpu_queue_before_ms=growth.before.item(Sum.QUEUE_MS) if has_queued else None,
        cpu_queue_after_ms=growth.after.item(Sum.QUEUE_MS) if has_queued else None,
    )
