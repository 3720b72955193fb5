"""Exact statistics over cycle records: percentiles per span, and the three ways to account for time.

*Exclusive* times and `untimed` add up to wall time, so base decisions on them. *Inclusive* time counts a span with its
children. *Flat-sum share* divides a span's inclusive total by the sum of all inclusive totals, as the reference profile
does; it counts nested time more than once, and exists only for comparison. Callers must not mix cycles of different
toggles or injected conditions: select them with `under`, or with `in_condition` and `by_toggles`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.conditions import Condition
from core.model.loop import SWARM_SPANS, UNTIMED, SpanTree
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.spans import DEPTH, INDEX
from core.model.toggles import Toggles

PERCENTILES = (50.0, 95.0, 99.0)
RECENT_CYCLES: Final = 200
"""The stages' times on screen 1 and in a profile are those of this many cycles."""

_AGENT_SPANS: Final = frozenset(SWARM_SPANS.names[1:]) - {
    *SWARM_SPANS.family("quic_coordination"),
    *SWARM_SPANS.family("order_execution"),
}


@dataclass(frozen=True, slots=True)
class SpanRow:
    """One span over a set of cycles. Percentiles are of its inclusive time per cycle; totals are over all cycles."""

    name: str
    depth: int
    count: int
    p50_ms: float
    p95_ms: float
    p99_ms: float
    inclusive_ms: float
    exclusive_ms: float
    background_ms: float
    exclusive_share: float
    """Exclusive time as a share of wall time, 0 to 1; the shares of all rows of a table sum to 1."""
    flat_share: float
    """Inclusive time as a share of the sum of all inclusive totals, 0 to 1."""
    max_ms: float = 0.0
    cycles_run: int = 0
    """The number of cycles in which the span took any time."""


@dataclass(frozen=True, slots=True)
class SpanTable:
    """Statistics of all spans over a set of cycles. `rows` has the spans of `tree` in display order, then the spans of
    the user's strategy, and last `untimed`: the time that no span covers."""

    cycles: int
    wall_ms: float
    rows: tuple[SpanRow, ...]
    tree: SpanTree = SWARM_SPANS

    @property
    def root(self) -> SpanRow:
        return self.rows[0]

    @property
    def untimed(self) -> SpanRow:
        return self.rows[-1]

    def shares(self) -> dict[str, float]:
        """Return each span's share of wall time, summing the exclusive times of the span and its nested spans."""
        own = {row.name: row.exclusive_share for row in self.rows}
        return {name: sum(own[each] for each in self.tree.family(name)) for name in self.tree.names}

    @property
    def idle(self) -> frozenset[str]:
        """The optional spans that did not run: back-pressure, and the built-in agents if a user's strategy trades."""
        if not self.tree.is_swarm:
            return frozenset()
        optional = {"order_backpressure"}
        if len(self.rows) > len(self.tree) + 1:
            optional |= _AGENT_SPANS
        ran = {row.name for row in self.rows if row.count or row.inclusive_ms or row.background_ms}
        return frozenset(name for name in optional if ran.isdisjoint(SWARM_SPANS.family(name)))


def under(cycles: Sequence[CycleRecord], toggles: Toggles, limit: int) -> list[CycleRecord]:
    """Return the last `limit` records that ran under `toggles` and the last record's condition, oldest first.

    Cycles with uncompiled kernels are not representative, so they are returned only if there are no others.
    """
    found: list[CycleRecord] = []
    uncompiled: list[CycleRecord] = []
    condition = cycles[-1].condition if cycles else Condition.NONE
    for record in reversed(cycles):
        if len(found) == limit:
            break
        if record.condition is condition and record.toggles == toggles:
            (uncompiled if record.numpy_kernels else found).append(record)
    return (found or uncompiled[:limit])[::-1]


def in_condition(cycles: Sequence[CycleRecord], condition: Condition) -> list[CycleRecord]:
    """Return the records that ran under the injected `condition`, in their order."""
    return [record for record in cycles if record.condition is condition]


def is_current(record: CycleRecord, snapshot: SwarmSnapshot) -> bool:
    """Return whether a cycle ran under the toggles and the condition that are in force."""
    return record.condition is snapshot.condition and record.toggles == snapshot.toggles


def newer_than(cycles: Sequence[CycleRecord], cycle: int) -> list[CycleRecord]:
    """Return the records numbered above `cycle`, oldest first, in time proportional to the result's length."""
    found: list[CycleRecord] = []
    for record in reversed(cycles):
        if record.cycle <= cycle:
            break
        found.append(record)
    found.reverse()
    return found


def by_toggles(cycles: Sequence[CycleRecord]) -> dict[Toggles, list[CycleRecord]]:
    """Group the records by their toggles, keeping their order. Groups are ordered by first appearance."""
    groups: dict[Toggles, list[CycleRecord]] = {}
    for record in cycles:
        groups.setdefault(record.toggles, []).append(record)
    return groups


def percentiles(values: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return p50, p95 and p99 along axis 0 of `values`, float64 (n, ...); zeros if n is 0.

    The result is exact, with linear interpolation between order statistics (Hyndman and Fan 1996, definition 7).
    """
    if values.shape[0] == 0:
        return np.zeros((len(PERCENTILES), *values.shape[1:]))
    ordered = np.sort(values, axis=0)
    position = np.asarray(PERCENTILES) / 100.0 * (values.shape[0] - 1)
    below = position.astype(np.int64)
    above = np.minimum(below + 1, values.shape[0] - 1)
    weight = (position - below).reshape(-1, *([1] * (values.ndim - 1)))
    return np.asarray(ordered[below] * (1.0 - weight) + ordered[above] * weight)


def tree_of(cycles: Sequence[CycleRecord]) -> SpanTree:
    """Return the span tree of the last cycle, which also covers earlier cycles. Default to a swarm's span tree."""
    return cycles[-1].tree if cycles else SWARM_SPANS


def span_columns(cycles: Sequence[CycleRecord], array: str, tree: SpanTree) -> NDArray[np.float64]:
    """Stack the per-span array named `array` of each record into float64 (cycles, spans).

    Columns are in the order of `tree`. Spans that a record lacks are 0.
    """
    rows = [getattr(record, array) for record in cycles]
    if rows and len(rows[0]) == len(rows[-1]) == len(tree):
        return np.concatenate(rows, dtype=np.float64).reshape(len(rows), -1)
    table = np.zeros((len(rows), len(tree)))
    for row, values in zip(table, rows, strict=True):
        row[: len(values)] = values[: len(tree)]
    return table


def _table(cycles: Sequence[CycleRecord], array: str, tree: SpanTree) -> NDArray[np.float64]:
    """Return `span_columns` in display order."""
    table = span_columns(cycles, array, tree)
    return table if tree.is_swarm else table[:, tree.order]


OWN_PARENT: Final = "strategy_signal_generation"
"""The span that the user's own strategy runs in."""


def own_span_names(cycles: Sequence[CycleRecord]) -> tuple[str, ...]:
    """Return the names of the user's strategy spans that ran in `cycles`, each followed by its nested spans."""
    names = dict.fromkeys(span.name for record in cycles for span in record.own_spans)
    wholes = dict.fromkeys(name.partition("/")[0] for name in names)
    return tuple(name for whole in wholes for name in names if name.partition("/")[0] == whole)


def own_span_times(cycles: Sequence[CycleRecord], names: Sequence[str]) -> NDArray[np.float64]:
    """Return float64 (cycles, names, 3) for the strategy spans `names`; the last axis is count, inclusive and exclusive
    ms."""
    place = {name: k for k, name in enumerate(names)}
    table = np.zeros((len(cycles), len(names), 3))
    for row, record in zip(table, cycles, strict=True):
        for span in record.own_spans:
            if span.name in place:
                row[place[span.name]] = span.count, span.inclusive_ms, span.exclusive_ms
    return table


def exclusive_times(
    cycles: Sequence[CycleRecord], names: Sequence[str], tree: SpanTree | None = None
) -> NDArray[np.float64]:
    """Return exclusive ms as float64 (cycles, rows of `span_table`). `names` is the result of `own_span_names`."""
    spans, own = _table(cycles, "exclusive_ms", tree or tree_of(cycles)), own_span_times(cycles, names)[:, :, 2]
    if names:
        spans[:, INDEX[OWN_PARENT]] -= own.sum(axis=1)
    return np.column_stack([spans, own, [record.untimed_ms for record in cycles]])


def span_table(cycles: Sequence[CycleRecord], tree: SpanTree | None = None) -> SpanTable:
    """Return statistics in ms for every span and `untimed` over `cycles`; all zeros if there are no cycles.

    A cycle in which a span did not run counts as 0 ms for its percentiles. `tree` defaults to that of the last cycle.
    """
    tree = tree or tree_of(cycles)
    inclusive = _table(cycles, "inclusive_ms", tree)
    wall_ms = float(sum(record.wall_ms for record in cycles))
    untimed = np.array([record.untimed_ms for record in cycles], dtype=np.float64)
    names = own_span_names(cycles)
    own = own_span_times(cycles, names)
    per_cycle = np.column_stack([inclusive, own[:, :, 1], untimed])
    p50, p95, p99 = percentiles(per_cycle).tolist()
    totals = per_cycle.sum(axis=0).tolist()
    longest, cycles_run = per_cycle.max(axis=0, initial=0.0).tolist(), np.count_nonzero(per_cycle, axis=0).tolist()
    exclusive = exclusive_times(cycles, names, tree).sum(axis=0).tolist()
    background = [*_table(cycles, "background_ms", tree).sum(axis=0).tolist(), *[0.0] * (len(names) + 1)]
    calls = _table(cycles, "count", tree).sum(axis=0).tolist()
    count = [*calls, *own[:, :, 0].sum(axis=0).tolist(), float(len(cycles))]
    flat_sum = float(np.sum(totals[:-1]))
    spans = [(tree.names[at], tree.depths[at]) for at in tree.order]
    spans += [(name, DEPTH[INDEX[OWN_PARENT]] + 1 + name.count("/")) for name in names]
    rows = tuple(
        SpanRow(
            name=name,
            depth=depth,
            count=int(count[i]),
            p50_ms=p50[i],
            p95_ms=p95[i],
            p99_ms=p99[i],
            inclusive_ms=totals[i],
            exclusive_ms=exclusive[i],
            background_ms=background[i],
            exclusive_share=exclusive[i] / wall_ms if wall_ms else 0.0,
            flat_share=totals[i] / flat_sum if flat_sum and i < len(totals) - 1 else 0.0,
            max_ms=longest[i],
            cycles_run=cycles_run[i],
        )
        for i, (name, depth) in enumerate((*spans, (UNTIMED, 1)))
    )
    return SpanTable(cycles=len(cycles), wall_ms=wall_ms, rows=rows, tree=tree)


def span_time_ms(record: CycleRecord, name: str) -> float:
    """Return a span's inclusive time in one cycle; `name` may also be `untimed` or a span of the user's strategy."""
    if name in record.tree:
        at = record.tree.index[name]
        return float(record.inclusive_ms[at]) if at < len(record.inclusive_ms) else 0.0
    if name == UNTIMED:
        return record.untimed_ms
    return next((span.inclusive_ms for span in record.own_spans if span.name == name), 0.0)


def cycle_parts(record: CycleRecord) -> list[tuple[str, float]]:
    """Return (name, exclusive ms) for each span that ran in the cycle and for `untimed`, longest first."""
    times = [*zip(record.tree.names, record.exclusive_ms.tolist(), strict=False), (UNTIMED, record.untimed_ms)]
    return sorted((each for each in times if each[1] > 0.0), key=lambda each: -each[1])


def span_summary(cycles: Sequence[CycleRecord], tree: SpanTree | None = None) -> dict[str, dict[str, float]]:
    """Return the `spans` object of `tradetui run --json`: figures by span name, including the user's strategy spans.

    `total_ms` is an alias of `inclusive_ms`, the inclusive time over all calls and cycles. Percentiles are of inclusive
    time per cycle. `untimed` is omitted; it is reported as `untimed_ms`.
    """
    return {
        row.name: {
            "count": row.count,
            "total_ms": row.inclusive_ms,
            "p50_ms": row.p50_ms,
            "p95_ms": row.p95_ms,
            "p99_ms": row.p99_ms,
            "inclusive_ms": row.inclusive_ms,
            "exclusive_ms": row.exclusive_ms,
            "background_ms": row.background_ms,
        }
        for row in span_table(cycles, tree).rows[:-1]
    }


def round_latency_ms(cycles: Sequence[CycleRecord], consensus_index: int) -> tuple[float, float]:
    """Return p50 and p99 of the time per consensus round, in ms. Concurrent rounds are timed until the last one ends.

    `consensus_index` is `core.model.spans.INDEX["quic_consensus"]`. Cycles without a round are ignored; if no cycle has
    one, the result is (0, 0).
    """
    means = [
        # batches are voted on concurrently, single decisions one after another
        record.inclusive_ms.item(consensus_index) / (1 if record.toggles.batching else rounds)
        for record in cycles
        if (rounds := record.count.item(consensus_index))
    ]
    p50, _, p99 = percentiles(np.array(means, dtype=np.float64))
    return float(p50), float(p99)
