"""Turns the probe's cycles into the records and the span tree that the screens read. It does no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.loop import SPANS_MAX, UNTIMED, Span, SpanTree, span_name
from core.model.records import CycleRecord, program_cycle
from core.model.toggles import SWITCH_OF_KEY, Toggles
from core.observe.program import messages
from core.observe.program.replay.savings import Savings, has_overlap
from core.timing.cycle_trace import CycleTrace
from core.timing.probe.agent.spans import Role
from kernels.timeline import span_times

OTHERS: Final = "other stages"
"""The name of the catch-all span for stages that do not fit into a full tree."""
TRACED_CALLS_MAX: Final = 2_000
FILE_CHARACTERS_MAX: Final = 1_000
MEANING_OF_ROLE: Final = {
    Role.CYCLE: "one pass of the loop",
    Role.NAMED: "a function named by a flag or a recipe",
    Role.FOUND: "a function that was found automatically",
    Role.MARKED: "a block that the program marks with span()",
    Role.JOB: "a job for a pool's worker process, from its submission until its result",
}

_TOGGLES: Final = tuple(
    replace(Toggles(), **{name: bool(mask >> bit & 1) for bit, name in enumerate(SWITCH_OF_KEY.values())})  # type: ignore[arg-type]
    for mask in range(1 << len(SWITCH_OF_KEY))
)


def toggles_of(mask: int) -> Toggles:
    return _TOGGLES[mask % len(_TOGGLES)]


def mask_of(toggles: Toggles) -> int:
    return sum(getattr(toggles, name) << bit for bit, name in enumerate(SWITCH_OF_KEY.values()))


def described(span: messages.Span, parent: str = "") -> Span:
    """Convert a span that the probe reported into an entry of the span tree."""
    meaning = MEANING_OF_ROLE.get(span.role, "")
    return Span(span_name(span.name), parent, meaning, span.file[:FILE_CHARACTERS_MAX], span.line)


class CycleBuilder:
    """Builds the cycle records of one loop.

    If several functions begin cycles, as in backtrader, each appears as a stage below `root`.
    """

    def __init__(self, root: Span) -> None:
        self.tree = SpanTree((root,))
        self._last_number = 0
        self._background_ms = np.zeros(SPANS_MAX)
        self._savings = Savings()
        self._callers: dict[int, set[int]] = {}
        """For each span, the spans that have called it directly since the set of timed functions last changed."""

    def index_of(self, span: messages.Span) -> int:
        """Return a span's index in the tree. A new span is added below the root."""
        name = span_name(span.name)
        if name not in self.tree:
            entry = described(span, self.tree.root)
            if len(self.tree) >= SPANS_MAX - 1:
                name = OTHERS
                entry = Span(OTHERS, self.tree.root, f"all stages beyond the first {SPANS_MAX - 2}")
            self.tree = self.tree if name in self.tree else self.tree.with_span(entry)
        return self.tree.index[name]

    def rename_root(self, root: Span) -> None:
        """Give the root another name. The tree keeps its other spans, because the recording refers to them."""
        old, stages = self.tree.root, self.tree.spans[1:]
        if root.name not in self.tree:
            self.tree = SpanTree(
                (root, *(replace(each, parent=root.name) if each.parent == old else each for each in stages))
            )
        self.forget_callers()

    def forget_callers(self) -> None:
        """Forget the known callers, so that spans can move in the tree after the set of timed functions changed."""
        self._callers.clear()

    def shared_helpers(self) -> set[str]:
        """Return the spans that several stages call, and that their parent in the tree does not call itself."""
        tree = self.tree
        shared = ((tree.spans[span], callers) for span, callers in self._callers.items() if len(callers) > 1)
        return {span.name for span, callers in shared if tree.index[span.parent] not in callers}

    def add_background(self, span: messages.Span, time_ns: int) -> None:
        """Add time that `span` ran outside cycles to the next record."""
        if span.role != Role.FOUND or span_name(span.name) in self.tree:
            self._background_ms[self.index_of(span)] += time_ns / 1e6

    def take_background_ms(self) -> NDArray[np.float64]:
        """Return and reset each span's time outside cycles since the last record."""
        taken = self._background_ms[: len(self.tree)].copy()
        self._background_ms[:] = 0.0
        return taken

    def build(
        self, cycle: messages.Cycle, spans: Mapping[int, messages.Span], number: int
    ) -> tuple[CycleRecord, NDArray[np.int64]]:
        """Return the cycle's record, and an array with one row per call: span, parent, depth, start and end.

        Record numbers always rise. Overlapping cycles end out of order, so a record's number may exceed `number`.
        """
        calls, folded = self._in_tree(cycle, spans)
        size = len(self.tree)
        count = np.bincount(calls[:, 0], minlength=size)
        if len(folded):
            np.add.at(count, folded[:, 0], folded[:, 3])
            exclusive_ns, inclusive_ns = _summed_times_ns(calls, folded, size, cycle.wall_ns)
        else:
            exclusive_ns, inclusive_ns = _times_ns(calls, size)
        count[0], inclusive_ns[0], exclusive_ns[0] = 1, cycle.wall_ns, 0
        self._last_number = max(self._last_number + 1, number)
        record = program_cycle(
            self.tree,
            self._last_number,
            cycle.started_ns,
            cycle.wall_ns / 1e6,
            (cycle.wall_ns - int(exclusive_ns.sum())) / 1e6,
            toggles_of(cycle.switches),
            count,
            inclusive_ns / 1e6,
            exclusive_ns / 1e6,
            self.take_background_ms(),
            cpu_ms=None if cycle.cpu_ns is None else cycle.cpu_ns / 1e6,
            run_queue_ms=None if cycle.run_queue_ns is None else cycle.run_queue_ns / 1e6,
        )
        if has_overlap(cycle):
            record = replace(record, savings_ms=self._savings.of(cycle, record, self._names(spans)))
        return record, calls

    def _names(self, spans: Mapping[int, messages.Span]) -> dict[int, str]:
        """Return the row that has each span's own time, by the span's id."""
        names = {number: span_name(span.name) for number, span in spans.items()}
        return {number: UNTIMED if name == self.tree.root else name for number, name in names.items()}

    def _in_tree(
        self, cycle: messages.Cycle, spans: Mapping[int, messages.Span]
    ) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """Return `cycle.intervals` and `cycle.folded` with tree indices in place of the probe's span ids.

        Spans that are not in the tree yet are added to it.
        """
        rows = np.concatenate((cycle.intervals, cycle.folded))
        entry = self.index_of(spans[cycle.span])
        edges = sorted(set(map(tuple, rows[:, 2::-1].tolist())))  # depth, parent, span: callers come first
        indices = np.full(max(spans) + 2, entry)  # Index -1, the cycle as parent, maps to the last element.
        for _, parent, span in edges:
            indices[span] = self.index_of(spans[span])
            indices[parent] = self.index_of(spans[parent]) if parent >= 0 else entry
            self._add_caller(int(indices[span]), int(indices[parent]))
        rows[:, :2] = indices[rows[:, :2]]
        calls, folded = rows[: len(cycle.intervals)], rows[len(cycle.intervals) :]
        self._mark_overlaps(calls)
        if entry:
            self._add_caller(entry, 0)
            calls = np.concatenate((calls, [[entry, 0, 0, 0, cycle.wall_ns]]))
        return calls, folded

    def _add_caller(self, span: int, caller: int) -> None:
        """Record a caller, and move `span` below the innermost span that contains all of its callers.

        This keeps a span's time from exceeding its parent's.
        """
        callers = self._callers.setdefault(span, set())
        if span in (0, caller) or caller in callers:
            return
        callers.add(caller)
        tree, name = self.tree, self.tree.names[span]
        lines = [(tree.names[each], *tree.ancestors(tree.names[each])) for each in callers]
        common = [each for each in lines[0] if each != name and all(each in line for line in lines)]
        with suppress(ValueError):  # Functions that call each other keep their places.
            self.tree = tree.with_span(replace(tree[name], parent=common[0]))

    def _mark_overlaps(self, calls: NDArray[np.int64]) -> None:
        """Mark the spans that ran at the same time as another span of the same depth, and all spans inside them."""
        ordered = calls[np.lexsort((calls[:, 3], calls[:, 2]))]
        if not ((ordered[1:, 2] == ordered[:-1, 2]) & (ordered[1:, 3] < ordered[:-1, 4])).any():
            return
        overlapping: set[int] = set()
        open_span = open_depth = open_until = -1
        for span, _, depth, start, end in ordered.tolist():
            if depth == open_depth and start < open_until and span != open_span:
                overlapping |= {span, open_span}
            if depth != open_depth or end > open_until:
                open_span, open_depth, open_until = span, depth, end
        for span in overlapping - {0}:
            for name in self.tree.family(self.tree.names[span]):
                if not self.tree[name].overlaps:
                    self.tree = self.tree.with_span(replace(self.tree[name], overlaps=True))


def load_kernel() -> None:
    """Load the compiled timeline kernel now; loading it at the first cycle would delay the stage finder by a second."""
    _times_ns(np.zeros((1, 5), np.int64), 1)


def _times_ns(calls: NDArray[np.int64], size: int) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the exclusive and the inclusive time of each of `size` spans."""
    spans, depths, starts, ends = calls[:, 0], calls[:, 2], calls[:, 3], calls[:, 4]
    depth_of_span = np.zeros(size, np.int64)
    depth_of_span[spans] = depths
    exclusive, inclusive = span_times(starts, ends, spans, depth_of_span)
    if (depth_of_span[spans] != depths).any():  # A function with several callers ranks by the depth of each call.
        by_call = span_times(starts, ends, np.arange(len(calls)), depths)[0]
        exclusive = np.zeros(size, np.int64)
        np.add.at(exclusive, spans, by_call)
    return exclusive, inclusive


def _summed_times_ns(
    calls: NDArray[np.int64], folded: NDArray[np.int64], size: int, wall_ns: int
) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return each span's exclusive and inclusive time, computed from the durations of its calls.

    This is needed if there are `folded` calls, which have no start or end. Times are reduced to fit into `wall_ns`,
    which concurrent calls could exceed.
    """
    rows = np.concatenate((calls, folded))
    durations = np.concatenate((calls[:, 4] - calls[:, 3], folded[:, 4]))
    inclusive = np.bincount(rows[:, 0], durations, size)
    exclusive = np.maximum(inclusive - np.bincount(rows[:, 1], durations, size), 0.0)
    exclusive[0] = 0.0
    exclusive *= min(1.0, wall_ns / max(exclusive.sum(), 1.0))
    return exclusive.astype(np.int64), np.minimum(inclusive, wall_ns).astype(np.int64)


def timeline(record: CycleRecord, calls: NDArray[np.int64]) -> CycleTrace:
    """Return the timeline of a cycle, with only its longest calls if there are very many."""
    longest = calls[(calls[:, 3] - calls[:, 4]).argsort(kind="stable")[:TRACED_CALLS_MAX]]
    start_ns = record.started_ns
    rows = longest[longest[:, 4].argsort(kind="stable")].tolist()
    intervals = tuple((span, start_ns + start, start_ns + end) for span, _, _, start, end in rows)
    return CycleTrace(record.cycle, 0, start_ns, start_ns + round(record.wall_ms * 1e6), intervals)
