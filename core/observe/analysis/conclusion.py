"""A session's conclusion: the total gain, the keys that gave it, the bottleneck now, and the next step.

The total compares the first setting with the last directly, and never multiplies the keys' gains.
`core.observe.report.results.conclusion` puts it into words for screen 2, the report and the terminal.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Final, NamedTuple

from core.model.loop import SpanTree
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import Toggles, changed_keys
from core.observe.analysis.adviser import CYCLES_MIN, Suggestion, advise, unrefuted
from core.observe.analysis.key_conditions import crowding, overload_share
from core.observe.analysis.prediction.gains import LazyGains, Prediction
from core.observe.analysis.results.change import CYCLES_KEPT, SAME_LOAD_RATIO
from core.observe.analysis.results.log import Sample
from core.observe.analysis.results.measures import Basis, Gain, adjacent_gain, stage_shares
from core.observe.analysis.results.table import ResultRow, Results, ResultTable
from core.observe.analysis.stages import mean_stage_times_ms
from core.observe.analysis.statistics import span_table, under

LOAD_NOTED: Final = 1.5
"""A change of load is worth a warning if it could account for this factor of the total."""


class Bottleneck(NamedTuple):
    span: str
    share: float


class Halving(NamedTuple):
    """The span whose own work is most worth optimising, and the predicted gain of halving it."""

    span: str
    gain: Prediction


@dataclass(frozen=True, slots=True, kw_only=True)
class Conclusion:
    table: ResultTable
    """The results in the context that the conclusion is about."""
    first: Toggles
    last: Toggles
    cycles: Sequence[CycleRecord] = ()
    """The latest cycles of the last setting; empty if no cycle has run."""
    cycle_ms: float = 0.0
    """The mean time of those cycles."""
    total: Gain | None = None
    """The gain of the last setting over the first; None if they are the same."""
    keys: tuple[ResultRow, ...] = ()
    """The parts of that change which clearly helped, the largest gain first. No key is in two of them."""
    bottleneck: Bottleneck | None = None
    next_step: ResultRow | Suggestion | Halving | None = None
    """A measured gain that the last setting forgoes, or else the adviser's best key, or else a change of the code."""
    is_overloaded: bool = False

    @property
    def has_drifted(self) -> bool:
        """Whether the latest cycles no longer take the time that the total states."""
        if self.total is None:
            return False
        times_ms = (self.cycle_ms, self.total.after.cycle_ms)
        return max(times_ms) > SAME_LOAD_RATIO * min(times_ms)

    @property
    def has_load_changed(self) -> bool:
        """Whether a change of the machine's load may be part of the total. An experiment cancels it out."""
        if self.total is None or self.total.basis is not Basis.ADJACENT:
            return False
        return self.total.load_factor >= LOAD_NOTED or any(self.table.load_changes())


def conclude(
    results: Results,
    snapshot: SwarmSnapshot,
    *,
    advice: Sequence[Suggestion] | None = None,
    gains: LazyGains | None = None,
    cycles: Sequence[CycleRecord] = (),
) -> Conclusion:
    """Return the conclusion of the session up to `snapshot`.

    `advice` and `gains` are a monitor's for the running setting, so that its screens agree. `cycles` share one setting
    and condition; if they are given, the conclusion ends with them instead of the last setting.
    """
    table = _table_under(results, cycles[-1]) if cycles else _latest_table(results)
    last = Sample(cycles) if cycles else table.last or Sample(under(snapshot.cycles, snapshot.toggles, CYCLES_KEPT))
    if not last.cycles:
        return Conclusion(table=table, first=snapshot.toggles, last=snapshot.toggles)
    first = table.first or last
    if advice is None:
        advice = _advice(last, snapshot)
    elif (table.context, last.toggles) != (results.context, snapshot.toggles):
        advice = None
    predicted = next(iter(unrefuted(advice or (), last.toggles, table)), None)
    next_step: ResultRow | Suggestion | Halving | None = _forgone_gain(table, last.toggles) or predicted
    if next_step is None and advice is not None and snapshot.program is None:
        next_step = _best_halving(gains or LazyGains(last.cycles, snapshot.settings))
    crowded = crowding(snapshot)
    total = None if first.toggles == last.toggles else _total(table, first, last, crowded)
    return Conclusion(
        table=table,
        first=first.toggles,
        last=last.toggles,
        cycles=last.cycles,
        cycle_ms=fmean(record.wall_ms for record in last.cycles),
        total=total,
        keys=_helpful_keys(table, first.toggles, last.toggles),
        bottleneck=_bottleneck(last.cycles, snapshot.loop.spans),
        next_step=next_step,
        is_overloaded=bool(overload_share(last.cycles, crowded)) or (total is not None and total.is_overloaded),
    )


def stage_times_ms(cycles: Sequence[CycleRecord], tree: SpanTree) -> dict[str, float]:
    """Return the mean time of each stage by span: a swarm's in their order, a program's own times largest first."""
    if tree.is_swarm:
        return mean_stage_times_ms(cycles)
    rows = sorted(span_table(cycles, tree).rows, key=lambda row: -row.exclusive_ms)
    return {row.name: row.exclusive_ms / len(cycles) for row in rows if row.exclusive_ms}


def _latest_table(results: Results) -> ResultTable:
    """Return the present context's table or, if no key was tried there, that of the newest result."""
    if len(results.present.rows) > 1 or results.change is None:
        return results.present
    newest = results.table_of(results.change.context)
    return newest if newest.last is not None else results.present


def _table_under(results: Results, record: CycleRecord) -> ResultTable:
    """Return the least disturbed table under the condition of `record`."""
    tables = (table for table in results.tables if table.context.condition is record.condition)
    return min(tables, key=lambda table: len(table.context.disturbances), default=ResultTable())


def _total(table: ResultTable, first: Sample, last: Sample, crowded: float) -> Gain:
    """Compare two settings. The stages are those of the latest cycles, so that they show the bottleneck now."""
    gain = _direct_gain(table, first.toggles, last.toggles)
    if gain is None:
        # These are the cycles that the first and the last key's rows compare, so that the times agree.
        after = last.head or last.cycles
        is_rough = first.is_rough or last.is_rough
        gain = adjacent_gain(first.cycles, after, crowded=crowded, started_ns=after[0].started_ns, is_rough=is_rough)
    return replace(
        gain,
        before=replace(gain.before, shares=stage_shares(first.cycles)),
        after=replace(gain.after, shares=stage_shares(last.cycles)),
    )


def _direct_gain(table: ResultTable, first: Toggles, last: Toggles) -> Gain | None:
    """Return the table's own comparison of two settings. A factorial experiment only has averages of settings."""
    gains = (row.gain for row in _measured_rows(table) if (row.reference, row.toggles) == (first, last))
    return next((gain for gain in gains if gain is not None and gain.basis is not Basis.FACTORIAL), None)


def _measured_rows(table: ResultTable) -> Iterator[ResultRow]:
    """Yield each row that has an interval, in both directions."""
    for row in table.rows:
        if row.interval is not None:
            yield row
            yield row.turned()


def _helpful_keys(table: ResultTable, first: Toggles, last: Toggles) -> tuple[ResultRow, ...]:
    def is_part_of_total(row: ResultRow) -> bool:
        assert row.reference is not None
        unlike_the_ends = {*changed_keys(row.reference, first), *changed_keys(row.toggles, last)}
        return unlike_the_ends.isdisjoint(row.keys)

    parts = [row for row in _measured_rows(table) if row.clear_ratio > 1.0 and is_part_of_total(row)]
    found: list[ResultRow] = []
    for row in sorted(parts, key=lambda row: (len(row.keys), -row.clear_ratio)):
        if all(set(row.keys).isdisjoint(other.keys) for other in found):
            found.append(row)
    return tuple(sorted(found, key=lambda row: -row.clear_ratio))


def _bottleneck(cycles: Sequence[CycleRecord], tree: SpanTree) -> Bottleneck | None:
    times_ms = stage_times_ms(cycles, tree)
    cycle_ms = fmean(record.wall_ms for record in cycles)
    if not times_ms or not cycle_ms:
        return None
    span = max(times_ms, key=times_ms.__getitem__)
    return Bottleneck(span, times_ms[span] / cycle_ms)


def _forgone_gain(table: ResultTable, last: Toggles) -> ResultRow | None:
    """Return the largest clear gain that was measured from the setting `last`, and does not harm the fills."""
    rows = (row for row in _measured_rows(table) if row.reference == last and row.clear_ratio > 1.0)
    harmless = (row for row in rows if row.gain is not None and not row.gain.harm)
    return max(harmless, key=lambda row: row.clear_ratio, default=None)


def _best_halving(gains: LazyGains) -> Halving | None:
    spans = (row.name for row in span_table(gains.cycles).rows if row.exclusive_ms)
    return max((Halving(span, gains[span].halved) for span in spans), key=lambda each: each.gain.cycle, default=None)


def _advice(last: Sample, snapshot: SwarmSnapshot) -> Sequence[Suggestion] | None:
    """Return the adviser's keys for a sample; None if its cycles are too few."""
    if last.is_rough or len(last.cycles) < CYCLES_MIN:
        return None
    ending = replace(snapshot, toggles=last.toggles, condition=last.cycles[-1].condition, cycles=tuple(last.cycles))
    return advise(last.cycles, span_table(last.cycles), ending)
