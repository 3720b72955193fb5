"""Arranges measured settings and experiments as the table of results.

Each setting has a row, in the order in which the settings first ran, and is compared with an earlier row. An experiment
on the same two settings replaces a before/after comparison. Gains are never multiplied, and never derived from the
times of two rows.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Final

from core.analysis.before_after import changed_keys
from core.analysis.designs import sides_of
from core.analysis.direction import inverse
from core.analysis.experiment_log import ExperimentState
from core.analysis.experiments.fills import FillEffect
from core.analysis.results.log import REDUCING, Context, Measured, Pair, ResultLog, disturbances_of
from core.analysis.results.measures import Basis, Figures, Gain
from core.model.records import SwarmSnapshot
from core.model.toggles import BASELINE, Toggles

_UNDISTURBED: Final = Context()


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultRow:
    number: int
    toggles: Toggles
    figures: Figures | None
    """None until the setting has enough cycles, and if only an experiment's result is left of them."""
    reference: Toggles | None
    """The earlier setting with which this one is compared, or could be; None in the first row."""
    reference_number: int | None
    gain: Gain | None
    is_repeat: bool
    """True if an earlier row has the same setting, with another reference."""
    is_brief: bool
    """True if the setting ended too soon to be compared."""

    @property
    def keys(self) -> tuple[str, ...]:
        return () if self.reference is None else changed_keys(self.reference, self.toggles)

    @property
    def clear_ratio(self) -> float:
        """The gain if it is clear, and otherwise 1."""
        if self.gain is None or self.gain.interval is None or not self.gain.is_clear:
            return 1.0
        return self.gain.interval.ratio

    @property
    def is_unclear(self) -> bool:
        if self.gain is None:
            return self.reference is not None and (self.figures is not None or self.is_brief)
        return not (self.gain.is_clear or self.gain.is_tight)

    def as_turned_on(self) -> ResultRow:
        """Restate a clear loss from turning keys off as the gain of turning them on. Other rows are unchanged."""
        turns_off = set(self.keys).isdisjoint(changed_keys(BASELINE, self.toggles))
        if self.reference is None or self.gain is None or not turns_off or self.clear_ratio >= 1.0:
            return self
        return replace(self, toggles=self.reference, reference=self.toggles, gain=_turned(self.gain))


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultTable:
    rows: tuple[ResultRow, ...] = ()
    context: Context = _UNDISTURBED
    present: Toggles | None = None
    overall: ResultRow | None = None
    """A direct comparison of several keys with the first row that no row shows, as after a return to all off."""
    omissions: tuple[str, ...] = ()
    """Sentences that say what the table leaves out."""

    @property
    def present_row(self) -> ResultRow | None:
        return next((row for row in self.rows if row.toggles == self.present), None)


def former_cycles(snapshot: SwarmSnapshot) -> int:
    """Return the number of a program's cycles that do not count, because another function was the cycle."""
    return 0 if snapshot.program is None else snapshot.program.former_cycles


def build_table(
    log: ResultLog, experiments: Sequence[ExperimentState], snapshot: SwarmSnapshot, context: Context | None = None
) -> ResultTable:
    """Return the results in `context`, by default the present one. `experiments` are the session's, oldest first."""
    present = Context(snapshot.condition, log.context.disturbances)
    context = context or present
    is_experimenting = any(each.running for each in experiments)
    if not is_experimenting:
        log.measure_blocks()
    measured = log.measured(context)
    if former_cycles(snapshot):
        experiments = [each for each in experiments if log.first and each.started_ns >= log.first.started_ns]
    finished = [each for each in experiments if not each.running and _ran_in(each, context)]
    order = _in_order(measured, finished)
    if context == present and snapshot.toggles not in order and not is_experimenting:
        order.append(snapshot.toggles)
    for toggles in measured.brief:
        if _has_new_value(toggles, order):
            order.append(toggles)
    rows = _Rows(order, measured, _best_gains(order, measured, finished))
    omissions = list(_omissions(log, measured, snapshot))
    if passed := sum(toggles not in order for toggles in measured.brief):
        omissions.append(f"Too brief to get a row: {passed} {'setting' if passed == 1 else 'settings'}.")
    if log.has_results_outside(context) or any(each.result and not _ran_in(each, context) for each in experiments):
        omissions.append("Results under other conditions or faults are kept apart.")
    return ResultTable(
        rows=rows.all(),
        context=context,
        present=snapshot.toggles,
        overall=rows.overall(),
        omissions=tuple(omissions),
    )


def _ran_in(experiment: ExperimentState, context: Context) -> bool:
    faults = tuple(each for each in context.disturbances if each != REDUCING)  # experiments do not store that state
    return experiment.condition is context.condition and disturbances_of(experiment.captions, "") == faults


def _in_order(measured: Measured, experiments: Sequence[ExperimentState]) -> list[Toggles]:
    """Return the settings that get a row: those chosen by a key, and then those that only experiments ran."""
    tried = (toggles for each in experiments for pair, _ in _gains_of(each) for toggles in pair)
    return list(dict.fromkeys((*measured.settings, *tried)))


def _has_new_value(toggles: Toggles, others: Sequence[Toggles]) -> bool:
    """Return whether some toggle has a value that it has in none of `others`, which must not be empty."""
    return bool(set.intersection(*(set(changed_keys(other, toggles)) for other in others)))


def _gains_of(experiment: ExperimentState) -> Iterator[tuple[Pair, Gain]]:
    result = experiment.result
    if result is None or not experiment.keys:
        return
    cells = result.design.cells
    is_pair = len(cells) == 2
    for effect in result.main_effects:
        gain = Gain(
            basis=Basis.EXPERIMENT if is_pair else Basis.FACTORIAL,
            interval=effect.ratio,
            times_ms=result.cell_ms if is_pair else (),
            cycles=result.cycles,
            fills=effect.fills,
            is_overloaded=bool(experiment.overload_warning),
            is_tight=effect.tight,
        )
        if is_pair:
            yield (cells[0], cells[1]), gain
        else:
            yield sides_of(cells, effect.contrast.name), gain


def _best_gains(order: list[Toggles], measured: Measured, experiments: Sequence[ExperimentState]) -> dict[Pair, Gain]:
    gains = {pair: each.gain for pair, each in measured.comparisons.items()}
    for experiment in experiments:
        is_complete = not experiment.failure and experiment.accepted is None
        for pair, gain in _gains_of(experiment):
            is_backwards = order.index(pair[0]) > order.index(pair[1])
            ordered = (pair[1], pair[0]) if is_backwards else pair
            if ordered not in gains or _replaces(gain, gains[ordered], is_complete=is_complete):
                gains[ordered] = _turned(gain) if is_backwards else gain
    return gains


def _replaces(new: Gain, old: Gain, *, is_complete: bool) -> bool:
    if new.basis is Basis.FACTORIAL and old.basis is Basis.EXPERIMENT:
        return False
    return is_complete or _half_width(new) < _half_width(old)


def _half_width(gain: Gain) -> float:
    return inf if gain.interval is None else gain.interval.half_width


def _turned(gain: Gain) -> Gain:
    """Return the gain for the opposite change."""
    fills = gain.fills.turned() if isinstance(gain.fills, FillEffect) else gain.reverse_fills
    return replace(gain, interval=gain.interval and inverse(gain.interval), times_ms=gain.times_ms[::-1], fills=fills)


def _distance(pair: Pair) -> int:
    return len(changed_keys(*pair))


class _Rows:
    """Chooses each row's reference and figures."""

    def __init__(self, order: list[Toggles], measured: Measured, gains: dict[Pair, Gain]) -> None:
        self._order = order
        self._measured = measured
        self._gains = gains
        self._references = {toggles: self._reference(toggles) for toggles in order}
        self._further = [pair for pair in gains if self._references[pair[1]] != pair[0]]

    def all(self) -> tuple[ResultRow, ...]:
        """Return a row for each setting, and then one for each further result of a single key or an experiment."""
        pairs = [(reference, toggles) for toggles, reference in self._references.items()]
        pairs += [pair for pair in self._further if self._deserves_row(pair)]
        return tuple(self._row(number, *pair) for number, pair in enumerate(pairs, 1))

    def overall(self) -> ResultRow | None:
        pairs = [pair for pair in self._further if pair[0] == self._order[0] and _distance(pair) > 1]
        if not pairs:
            return None
        reference, toggles = max(pairs, key=_distance)
        return self._row(self._order.index(toggles) + 1, reference, toggles)

    def _deserves_row(self, pair: Pair) -> bool:
        return _distance(pair) == 1 or self._gains[pair].basis is not Basis.ADJACENT

    def _reference(self, toggles: Toggles) -> Toggles | None:
        """Return the most similar of the settings that were compared with `toggles`, or else of all earlier ones."""
        compared = [first for first, second in self._gains if second == toggles]
        earlier = self._order[: self._order.index(toggles)]
        return min(compared or earlier[::-1], key=lambda each: _distance((each, toggles)), default=None)

    def _row(self, number: int, reference: Toggles | None, toggles: Toggles) -> ResultRow:
        return ResultRow(
            number=number,
            toggles=toggles,
            figures=self._figures(reference, toggles),
            reference=reference,
            reference_number=None if reference is None else self._order.index(reference) + 1,
            gain=None if reference is None else self._gains.get((reference, toggles)),
            is_repeat=reference != self._references[toggles],
            is_brief=toggles in self._measured.brief and toggles not in self._measured.in_experiments,
        )

    def _figures(self, reference: Toggles | None, toggles: Toggles) -> Figures | None:
        """Return the figures of the cycles that were compared, so that a result stays as it was measured."""
        comparisons = self._measured.comparisons
        candidates = [each.figures for pair, each in comparisons.items() if pair == (reference, toggles)]
        candidates += [each.reference for pair, each in comparisons.items() if pair[0] == toggles]
        sources = [self._measured.settings, self._measured.in_experiments]
        if toggles in self._measured.brief:
            sources.reverse()
        for kept in sources:
            if toggles in kept:
                candidates.append(kept[toggles])
        return candidates[0] if candidates else None


def _omissions(log: ResultLog, measured: Measured, snapshot: SwarmSnapshot) -> Iterator[str]:
    if log.first is not None and log.first.cycle > former_cycles(snapshot) + 1:
        yield f"Cycles before {log.first.cycle:,} are not included."
    if measured.has_dropped:
        yield "The oldest settings were dropped."
