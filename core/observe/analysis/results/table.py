"""Arranges measured settings and experiments as the results of a session: one table for each context.

Each setting has one row, in the order in which the settings first ran, and is compared with an earlier row. If it was
compared with several, the further comparisons continue its row. An experiment on the same two settings replaces a
before/after comparison. It runs from off to on, like its own verdict, even if the setting that is off has a later row.
Gains are never multiplied, and never derived from the times of two rows.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from math import inf, log

from core.model.conditions import Condition
from core.model.records import SwarmSnapshot
from core.model.toggles import Toggles, changed_keys, word_of
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.direction import goes_back
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.results.change import SAME_LOAD_RATIO, UNDISTURBED, Change, Context
from core.observe.analysis.results.log import REDUCING, Measured, ResultLog, Sample, disturbances_of
from core.observe.analysis.results.measures import Basis, Figures, Gain, Pair, experiment_gains


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultRow:
    number: int
    toggles: Toggles
    context: Context
    figures: Figures | None
    """The gain's second side, if there is a gain; None until the setting has enough cycles."""
    reference: Toggles | None
    """The setting with which this one is compared, or could be; None in a row that only serves as a reference."""
    reference_number: int | None
    gain: Gain | None
    is_continuation: bool
    """True for a further comparison of the row above, which has the same number."""
    is_brief: bool
    """True if the setting ended too soon to be compared."""
    is_measuring: bool
    """True while further cycles will give the row its first interval."""
    is_measured_elsewhere: bool
    """True if the row has no gain, but the same change has one in another context."""

    @property
    def keys(self) -> tuple[str, ...]:
        return () if self.reference is None else changed_keys(self.reference, self.toggles)

    @property
    def interval(self) -> PairedRatio | None:
        return None if self.gain is None else self.gain.interval

    @property
    def clear_ratio(self) -> float:
        """The gain if it is clear, and otherwise 1."""
        if self.interval is None or not self.interval.excludes_one:
            return 1.0
        return self.interval.ratio

    @property
    def is_unclear(self) -> bool:
        return self.gain is not None and not self.gain.is_settled and not self.is_measuring

    @property
    def is_uncompared(self) -> bool:
        """Whether the row should have a gain, but did not run undisturbed next to its reference."""
        is_excused = self.is_measuring or self.is_measured_elsewhere
        return self.gain is None and self.reference is not None and not is_excused

    def turned(self) -> ResultRow:
        """Return the opposite change. It keeps the numbers of this row, which must have a gain."""
        assert self.reference is not None
        assert self.gain is not None
        gain = self.gain.turned()
        return replace(self, toggles=self.reference, reference=self.toggles, figures=gain.after, gain=gain)


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultTable:
    """The results in one context."""

    rows: tuple[ResultRow, ...] = ()
    context: Context = UNDISTURBED
    passed_settings: int = 0
    """The number of settings that ran too briefly to get a row."""
    first: Sample | None = field(default=None, compare=False, repr=False)
    """Cycles of the setting with which the context began; None if no cycle has run in it."""
    last: Sample | None = field(default=None, compare=False, repr=False)
    """Cycles of the latest setting that was chosen outside an experiment, and has run long enough."""

    def row_between(self, first: Toggles, second: Toggles) -> ResultRow | None:
        """Return the row that compares two settings, in either direction."""
        return next((row for row in self.rows if {row.reference, row.toggles} == {first, second}), None)

    def measurement_of(self, before: Toggles, after: Toggles) -> ResultRow | None:
        """Return the row that measured the same change of values, restated from `before`'s values to `after`'s.

        Other toggles may differ. Of several rows, the one that started nearest to `before` counts.
        """
        keys = changed_keys(before, after)

        def values(toggles: Toggles | None) -> list[str]:
            return [] if toggles is None else [word_of(toggles, key) for key in keys]

        def is_same_change(row: ResultRow) -> bool:
            return row.keys == keys and (values(row.reference), values(row.toggles)) == (values(before), values(after))

        measured = (each for row in self.rows if row.interval is not None for each in (row, row.turned()))
        found = (row for row in measured if is_same_change(row))
        return min(found, key=lambda row: len(changed_keys(row.toggles, after)), default=None)

    def load_changes(self) -> Iterator[tuple[Toggles, float, float]]:
        """Yield each setting whose times in the table differ too much for one load, with its shortest and longest."""
        shown_ms: dict[Toggles, list[float]] = {}
        for row in self.rows:
            if row.gain is not None and row.gain.basis is Basis.FACTORIAL:  # its times are averages of settings
                continue
            if row.gain is not None and row.reference is not None:
                shown_ms.setdefault(row.reference, []).append(row.gain.before.cycle_ms)
            if row.figures is not None:
                shown_ms.setdefault(row.toggles, []).append(row.figures.cycle_ms)
        for toggles, times_ms in shown_ms.items():
            if max(times_ms) > SAME_LOAD_RATIO * min(times_ms):
                yield toggles, min(times_ms), max(times_ms)


@dataclass(frozen=True, slots=True, kw_only=True)
class Results:
    """What each key did in a session."""

    tables: tuple[ResultTable, ...] = ()
    """The present context's table, and each other one that has at least two settings; the oldest first."""
    context: Context = UNDISTURBED
    toggles: Toggles | None = None
    change: Change | None = None
    """The newest change, with the gain of its row."""
    omissions: tuple[str, ...] = ()
    """Sentences that say what the tables leave out."""

    @property
    def rows(self) -> tuple[ResultRow, ...]:
        return tuple(row for table in self.tables for row in table.rows)

    @property
    def present(self) -> ResultTable:
        return self.table_of(self.context)

    @property
    def present_row(self) -> ResultRow | None:
        return next((row for row in self.present.rows if row.toggles == self.toggles), None)

    @property
    def newest_row(self) -> ResultRow | None:
        change = self.change
        return None if change is None else self.table_of(change.context).row_between(change.before, change.after)

    def conditions_tried(self, key: str) -> frozenset[Condition]:
        """Return the conditions under which the toggle of `key` has a result of its own."""
        rows = (row for row in self.rows if row.keys == (key,) and row.interval)
        return frozenset(row.context.condition for row in rows)

    def table_of(self, context: Context) -> ResultTable:
        return next((table for table in self.tables if table.context == context), ResultTable(context=context))


def former_cycles(snapshot: SwarmSnapshot) -> int:
    """Return the number of a program's cycles that do not count, because another function was the cycle."""
    return 0 if snapshot.program is None else snapshot.program.former_cycles


def build_results(log: ResultLog, experiments: Sequence[ExperimentState], snapshot: SwarmSnapshot) -> Results:
    """Return the results up to `snapshot`. `experiments` are the session's, oldest first."""
    present = Context(snapshot.condition, log.context.disturbances)
    is_experimenting = any(each.running for each in experiments)
    if not is_experimenting:
        log.measure_blocks()
    if former_cycles(snapshot):
        experiments = [each for each in experiments if log.first and each.started_ns >= log.first.started_ns]
    measured = log.measured()
    drafts = {context: _Draft(context, each) for context, each in measured.items()}
    change = log.last_change()
    for experiment in experiments:
        if experiment.running:
            continue
        context = _context_of(experiment, measured)
        pair = drafts.setdefault(context, _Draft(context, Measured())).add_experiment(experiment)
        if pair is not None and (change is None or change.started_ns < experiment.ended_ns):
            change = Change.between(*pair, context, experiment.started_ns)
            change = replace(change, ended="the experiment ended", is_experiment=True)
    drafts.setdefault(present, _Draft(present, Measured()))
    if not is_experimenting:
        drafts[present].add_running(snapshot.toggles)
    # A recording may end within an experiment, in a block of either setting.
    if not is_experimenting and all(each.ended_ns <= snapshot.taken_ns for each in experiments):
        drafts[present].end_with(snapshot.toggles)
    if change is not None:
        change = drafts.get(change.context, _Draft(change.context, Measured())).judge(change)
    known = {frozenset(pair) for draft in drafts.values() for pair, gain in draft.gains.items() if gain.interval}
    tables = (draft.table(known) for draft in drafts.values())
    return Results(
        tables=tuple(table for table in tables if len(table.rows) > 1 or table.context == present),
        context=present,
        toggles=snapshot.toggles,
        change=change,
        omissions=tuple(_omissions(log, snapshot)),
    )


def _context_of(experiment: ExperimentState, measured: dict[Context, Measured]) -> Context:
    """Return the context of an experiment. It stores its condition and faults, but not the trading state."""
    faults = disturbances_of(experiment.captions, "")
    reducing = Context(experiment.condition, (*faults, REDUCING))
    if reducing in measured and experiment.started_ns in measured[reducing].experiments_ns:
        return reducing
    return Context(experiment.condition, faults)


def _omissions(log: ResultLog, snapshot: SwarmSnapshot) -> Iterator[str]:
    if log.first is not None and log.first.cycle > former_cycles(snapshot) + 1:
        yield f"Cycles before {log.first.cycle:,} are not included."
    if log.has_dropped:
        yield "The oldest settings were dropped."


class _Draft:
    """Collects the best gain for each two settings of one context, and arranges them as rows."""

    def __init__(self, context: Context, measured: Measured) -> None:
        self.gains: dict[Pair, Gain] = {}
        """In each pair, the first setting comes earlier in `_order`, or is the side of an experiment that is off."""
        self._context = context
        self._measured = measured
        self._order = list(measured.settings)
        self._began_ns = dict(measured.began_ns)
        self._last = measured.latest or measured.first
        self._measuring: set[Toggles] = set()
        self._references: set[Toggles] = set()
        """The settings that an experiment reached by turning keys off. The gain is in the other setting's row."""
        for pair, gain in measured.comparisons.values():
            self._put(pair, gain)

    def add_experiment(self, experiment: ExperimentState) -> Pair | None:
        """Add an experiment's gains, and return the change with the largest effect; None if it found nothing."""
        gains = dict(experiment_gains(experiment, self._measured.in_experiments))
        for pair, gain in gains.items():
            old = self._get(pair)
            if old is None or _replaces(gain, old):
                self._put_from_off_to_on(pair, gain)
        return max(gains, key=lambda pair: _effect_size(gains[pair]), default=None)

    def add_running(self, toggles: Toggles) -> None:
        """Give the running setting a row, although it may have no cycle yet."""
        if toggles not in self._order:
            self._order.append(toggles)
            self._measuring.add(toggles)

    def end_with(self, toggles: Toggles) -> None:
        """Make `toggles` the last setting, if it has run long enough before."""
        sample = self._measured.samples.get(toggles)
        if sample is not None and not sample.is_brief:
            self._last = toggles

    def judge(self, change: Change) -> Change:
        """Return `change` with the gain that the table states for its two settings."""
        change = replace(change, gain=self._get((change.before, change.after)))
        if change.awaits_interval:
            self._measuring.add(change.after)
        return change

    def table(self, known: set[frozenset[Toggles]]) -> ResultTable:
        """Return the rows. `known` holds each two settings that have a gain in any context."""
        for toggles in self._measured.brief:
            if _has_new_value(toggles, self._order):
                self._order.append(toggles)
        rows = (row for toggles in self._order for row in self._rows_of(toggles, known))
        passed = sum(toggles not in self._order for toggles in self._measured.brief)
        samples = self._measured.samples
        return ResultTable(
            rows=tuple(rows),
            context=self._context,
            passed_settings=passed,
            first=None if self._measured.first is None else samples[self._measured.first],
            last=None if self._last is None else samples[self._last],
        )

    def _get(self, pair: Pair) -> Gain | None:
        opposite = self.gains.get((pair[1], pair[0]))
        return self.gains.get(pair) if opposite is None else opposite.turned()

    def _insert(self, pair: Pair, started_ns: int) -> None:
        """Give the new settings of a comparison their rows, before those of settings that first ran later."""
        later = (at for at, each in enumerate(self._order) if self._began_ns.get(each, 0) > started_ns)
        at = next((at for at in later if self._order[at] not in pair), len(self._order))
        self._order[at:at] = [toggles for toggles in pair if toggles not in self._order]

    def _put(self, pair: Pair, gain: Gain) -> None:
        self._insert(pair, gain.started_ns)
        if self._order.index(pair[0]) < self._order.index(pair[1]):
            self.gains[pair] = gain
        else:
            self.gains[pair[1], pair[0]] = gain.turned()

    def _put_from_off_to_on(self, pair: Pair, gain: Gain) -> None:
        if goes_back(*pair):
            pair = (pair[1], pair[0])
            gain = gain.turned()
        off, on = pair
        if not goes_back(on, off):  # neither side is the one that is off
            self._put(pair, gain)
            return
        if on not in self._order:
            self._insert(pair, gain.started_ns)
        elif off not in self._order:
            self._order.insert(self._order.index(on), off)
            self._references.add(off)
        elif self._order.index(on) < self._order.index(off):
            self._references.add(off)
        self._began_ns[on] = min(self._began_ns.get(on, 0), gain.started_ns)
        self.gains.pop((on, off), None)
        self.gains[pair] = gain

    def _references_of(self, toggles: Toggles) -> Sequence[Toggles | None]:
        """Return the settings with which `toggles` was compared, or else the most similar earlier setting."""

        def distance(other: Toggles) -> int:
            return len(changed_keys(other, toggles))

        if compared := [first for first, second in self.gains if second == toggles]:
            return sorted(compared, key=distance)
        earlier = [] if toggles in self._references else self._order[: self._order.index(toggles)]
        return [min(reversed(earlier), key=distance, default=None)]

    def _rows_of(self, toggles: Toggles, known: set[frozenset[Toggles]]) -> Iterator[ResultRow]:
        number = self._order.index(toggles) + 1
        for at, reference in enumerate(self._references_of(toggles)):
            gain = None if reference is None else self.gains.get((reference, toggles))
            yield ResultRow(
                number=number,
                toggles=toggles,
                context=self._context,
                figures=self._figures(toggles) if gain is None else gain.after,
                reference=reference,
                reference_number=None if reference is None else self._order.index(reference) + 1,
                gain=gain,
                is_continuation=at > 0,
                is_brief=toggles in self._measured.brief and toggles not in self._measured.in_experiments,
                is_measuring=toggles in self._measuring and (gain is None or gain.interval is None),
                is_measured_elsewhere=gain is None and frozenset((reference, toggles)) in known,
            )

    def _figures(self, toggles: Toggles) -> Figures | None:
        """Return the figures of a setting's first line: from its own gain, or else from one against it, if any."""
        reference = self._references_of(toggles)[0]
        if reference is not None and (reference, toggles) in self.gains:
            return self.gains[reference, toggles].after
        compared = (gain.before for (first, _), gain in self.gains.items() if first == toggles)
        return next(compared, self._measured.settings.get(toggles))


def _has_new_value(toggles: Toggles, others: Sequence[Toggles]) -> bool:
    """Return whether some toggle has a value that it has in none of `others`, which must not be empty."""
    return bool(set.intersection(*(set(changed_keys(other, toggles)) for other in others)))


def _replaces(new: Gain, old: Gain) -> bool:
    if new.basis is Basis.FACTORIAL and old.basis is Basis.EXPERIMENT:
        return False
    return new.is_final or _half_width(new) < _half_width(old)


def _half_width(gain: Gain) -> float:
    return inf if gain.interval is None else gain.interval.half_width


def _effect_size(gain: Gain) -> float:
    return 0.0 if gain.interval is None else abs(log(gain.interval.ratio))
