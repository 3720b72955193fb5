"""Names the stages whose own time has grown, although the set of timed stages changes during a run. It does no I/O."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import numpy as np

from core.model.loop import SpanTree
from core.model.program import Slowdown
from core.model.records import CycleRecord
from core.model.toggles import BASELINE
from core.profiling.slowdowns.gauges import Gauges
from core.profiling.slowdowns.growth import Growth, find_growth, is_beyond_doubt, may_be_machine, slows_cycle
from core.profiling.slowdowns.history import Floats, History, Sum

RUN_MS_MIN: Final = 4_000.0
CYCLES_MIN: Final = 12
WARM_UP_SHARE: Final = 0.15
WARM_UP_MS_MAX: Final = 600_000.0
SLOWDOWNS_MAX: Final = 5
LARGEST_SHARE_MIN: Final = 0.15
"""A stage that grew by less than this share of the largest growth is left out: colder caches can explain it."""


class SlowdownWatch:
    """Follows the cycles of one process."""

    def __init__(self) -> None:
        self.gauges: Gauges | None = None
        """The latest gauges, which apply to the next cycles."""
        self._history = History()
        self._timed_from: dict[str, int] = {}
        self._removed_at: dict[str, int] = {}
        self._found: tuple[Slowdown, ...] | None = ()
        """None if a block has been completed since the last search."""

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
            self._found = None

    def slowdowns(self, tree: SpanTree) -> tuple[Slowdown, ...]:
        """Return the stages that are lastingly slower than they were, the largest growth first."""
        if self._history.elapsed_ms < RUN_MS_MIN or len(self._history.blocks) < CYCLES_MIN:
            return ()
        if self._found is None:
            self._found = _Search(self._history, tree, timed_from=self._timed_from, removed_at=self._removed_at).run()
        return self._found


class _Search:
    """One search through a history. Spans are indices into the tree."""

    def __init__(
        self, history: History, tree: SpanTree, timed_from: dict[str, int], removed_at: dict[str, int]
    ) -> None:
        self._tree = tree
        self._blocks = np.pad(history.blocks, ((0, 0), (0, 0), (0, len(tree) - history.blocks.shape[2])))
        self._first_blocks = [bisect_left(history.first_cycles, timed_from.get(name, 0)) for name in tree.names]
        self._warm_up_blocks = _warm_up_blocks(self._blocks[:, :, 0])
        self._last_removal = max(removed_at.values(), default=0)
        for span in reversed(tree.order[1:]):
            if tree.names[span] in removed_at:
                parent = tree.index[tree.spans[span].parent]
                self._blocks[:, Sum.OWN_MS :, parent] += self._blocks[:, Sum.OWN_MS :, span]
                self._blocks[:, Sum.OWN_MS :, span] = 0.0

    def run(self) -> tuple[Slowdown, ...]:
        spans = range(len(self._tree))
        found = {each.stage: each for each in map(self._of_stage, spans) if each is not None}
        for each in filter(None, map(self._of_late_stages, spans)):
            if each.stage not in found or found[each.stage].growth_ms < each.growth_ms / 2:
                found[each.stage] = each
        ranked = sorted(found.values(), key=lambda each: -each.growth_ms)[:SLOWDOWNS_MAX]
        return tuple(each for each in ranked if each.growth_ms >= LARGEST_SHARE_MIN * ranked[0].growth_ms)

    def _series(self, spans: list[int], cycles_of: int = 0) -> tuple[Floats, int]:
        """Return the own time of `spans` in the cycles in which `cycles_of` ran, and the number of warm-up blocks."""
        series = self._blocks[:, :, cycles_of].copy()
        series[:, Sum.OWN_MS :] = self._blocks[:, Sum.OWN_MS :, spans].sum(axis=2)
        is_kept = series[:, Sum.CYCLES] > 0
        is_kept[: self._first_blocks[spans[0]]] = False
        return series[is_kept], int(is_kept[: self._warm_up_blocks].sum())

    def _of_stage(self, span: int) -> Slowdown | None:
        """Look for growth in the cycles in which a stage ran, and then in all cycles, because it may run more often."""
        cycles = self._blocks[self._first_blocks[span] :, Sum.CYCLES].sum(axis=0)
        for cycles_of in (span, 0) if cycles[span] < cycles[0] else (0,):
            growth = find_growth(*self._series([span], cycles_of))
            if growth is None or may_be_machine(growth):
                continue
            has_same_callees = self._last_removal < growth.before[Sum.NUMBER]
            if slows_cycle(growth) or (has_same_callees and is_beyond_doubt(growth)):
                return _slowdown(self._tree.names[span], growth)
        return None

    def _late_below(self, span: int, after_block: int) -> Iterator[int]:
        """Yield the stages whose time still counted as that of `span` in `after_block`."""
        for name in self._tree.children[self._tree.names[span]]:
            child = self._tree.index[name]
            if self._first_blocks[child] > after_block:
                yield child
                yield from self._late_below(child, after_block)

    def _of_late_stages(self, span: int) -> Slowdown | None:
        """Look for growth of a stage together with the callees that were found later, perhaps because they grew."""
        family = [span, *self._late_below(span, max(self._first_blocks[span], self._warm_up_blocks))]
        growth = find_growth(*self._series(family)) if len(family) > 1 else None
        if growth is None or may_be_machine(growth) or not slows_cycle(growth):
            return None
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
        before_ms = min(whole.before_ms, float(first_ms[culprit]))
        after_ms = float(last_ms[culprit])
        if after_ms - before_ms < half_ms:  # The bound says too little, so give the figures of the whole caller.
            return replace(whole, stage=self._tree.names[span], mostly_in=whole.stage)
        return replace(whole, before_ms=before_ms, after_ms=after_ms, is_before_a_bound=True)


def _own_ms(blocks: Floats) -> Floats:
    """Return each span's own time per cycle."""
    own_ms: Floats = blocks[:, Sum.OWN_MS].sum(axis=0) / blocks[:, Sum.CYCLES, 0].sum()
    return own_ms


def _warm_up_blocks(series: Floats) -> int:
    """Return the number of initial blocks in which caches and rolling windows may still have been filling."""
    cycles = series[:, Sum.CYCLES].cumsum()
    elapsed_ms = series[:, Sum.ELAPSED_MS].cumsum()
    is_early = (cycles <= WARM_UP_SHARE * cycles[-1]) & (elapsed_ms <= WARM_UP_SHARE * elapsed_ms[-1])
    return int((is_early & (elapsed_ms <= WARM_UP_MS_MAX)).sum())


def _slowdown(stage: str, growth: Growth) -> Slowdown:
    return Slowdown(
        stage=stage,
        before_ms=growth.before.item(Sum.OWN_MS),
        after_ms=growth.after.item(Sum.OWN_MS),
        before_cycle=round(growth.before.item(Sum.NUMBER)),
        after_cycle=round(growth.after.item(Sum.NUMBER)),
        memory_before_bytes=round(growth.before.item(Sum.MEMORY_BYTES)) or None,
        memory_after_bytes=round(growth.after.item(Sum.MEMORY_BYTES)) or None,
    )
