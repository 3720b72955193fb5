"""What the mean cycle would gain if the own work of one span were halved or removed."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from math import inf, isinf, isnan, nan, sqrt
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.model.loop import UNTIMED, SpanTree
from core.model.records import CycleRecord
from core.observe.analysis.prediction.swarm import BACKPRESSURE, CONFIRMATION, VOTE, SwarmCycles, recorded_cycles
from core.observe.analysis.statistics import span_columns, tree_of

FACTORS: Final = (0.5, 0.0)
"""What a span's work is multiplied by when it is halved, and when it is removed."""
DOUBT_MAX: Final = 0.03
"""A gain is only a bound if the record also allows a cycle that is longer by more than this share."""
ABSORBING_CYCLES_MIN: Final = 20
ABSORBING_CORRELATION: Final = -0.3
ABSORBING_DEVIATIONS: Final = 2.5


@dataclass(frozen=True, slots=True)
class Prediction:
    """A predicted speed-up: the recorded mean time divided by the replayed one."""

    cycle: float = 1.0
    """NaN if it is unknown."""
    fill: float | None = None
    """The speed-up of the time to the fill; None without orders."""
    is_bound: bool = False
    """Whether the record cannot decide, so that the gain may be smaller."""

    def __str__(self) -> str:
        if isnan(self.cycle):
            return "–"
        if isinf(self.cycle):
            return "∞"
        return f"{'≤' if self.is_bound else ''}{self.cycle:.2f}×"

    def in_words(self) -> str:
        """Return the speed-up for a sentence, such as `at most 1.25×`."""
        return str(self).replace("≤", "at most ")


class SpanGain(NamedTuple):
    halved: Prediction = Prediction()
    removed: Prediction = Prediction()

    @property
    def share(self) -> float:
        """The share of the cycle that a span in a sequence would need to gain as much when halved."""
        return 2.0 * (1.0 - 1.0 / self.halved.cycle)

    def as_json(self) -> dict[str, float | bool | None]:
        """Return the fields that a span has in the results of `run` and `profile`."""
        halved = self.halved
        return {"if_halved": halved.cycle, "if_halved_is_bound": halved.is_bound, "fill_if_halved": halved.fill}


Gains = defaultdict[str, SpanGain]
"""The gains by span name, with `UNTIMED`. The root has those of `UNTIMED`, and a span without work has none."""


def span_gains(cycles: Sequence[CycleRecord], settings: Mapping[str, object], tree: SpanTree | None = None) -> Gains:
    """Return the gains of all spans in `cycles`. `settings` are those of a swarm, and `tree` that of a program."""
    tree = tree or tree_of(cycles)
    if not sum(record.wall_ms for record in cycles):
        return defaultdict(SpanGain)
    if tree.is_swarm:
        return _swarm_gains(cycles, settings)
    is_old = all(record.savings_ms is None for record in cycles) and any(span.overlaps for span in tree.spans)
    total_ms = np.zeros((len(tree), 2 * len(FACTORS)))
    for record in cycles:
        saved_ms = undecided_savings_ms(record) if is_old else savings_ms(record)
        total_ms[: len(saved_ms)] += saved_ms[: len(tree)]
    inclusive_ms = span_columns(cycles, "inclusive_ms", tree)
    return program_gains(tree, total_ms, wall_ms=sum(record.wall_ms for record in cycles), inclusive_ms=inclusive_ms)


@dataclass(frozen=True, eq=False)
class LazyGains:
    """The `span_gains` of some cycles. They are computed at their first use, because only some screens show them."""

    cycles: Sequence[CycleRecord] = ()
    settings: Mapping[str, object] = field(default_factory=dict)
    tree: SpanTree | None = None

    def __getitem__(self, span: str) -> SpanGain:
        """Return the span's gains, which are unknown without cycles."""
        return self._gains[span] if self.cycles else SpanGain(Prediction(nan), Prediction(nan))

    @cached_property
    def _gains(self) -> Gains:
        return span_gains(self.cycles, self.settings, self.tree)


# A profiled program


def savings_ms(record: CycleRecord) -> NDArray[np.float64]:
    """Return `record.savings_ms`. A cycle without them is a sequence, in which a span saves its own time."""
    if record.savings_ms is not None:
        return record.savings_ms
    own_ms = np.concatenate(([record.untimed_ms], record.exclusive_ms[1:]))
    return np.outer(own_ms, 1.0 - np.array(FACTORS * 2))


def undecided_savings_ms(record: CycleRecord) -> NDArray[np.float64]:
    """Return `savings_ms` for a cycle that cannot be replayed. A concurrent span saves at most its running time."""
    saved_ms = savings_ms(record).copy()
    for index, span in enumerate(record.tree.spans[: len(saved_ms)]):
        if span.overlaps or record.count[index] > 1:
            saved_ms[index] = [*(record.inclusive_ms[index] * (1.0 - factor) for factor in FACTORS), 0.0, 0.0]
    return saved_ms


def program_gains(
    tree: SpanTree, saved_ms: NDArray[np.float64], *, wall_ms: float, inclusive_ms: NDArray[np.float64]
) -> Gains:
    """Return the gains from the sum of the cycles' `savings_ms`. `inclusive_ms` is float64 (some cycles, spans)."""
    gains: Gains = defaultdict(SpanGain)
    large = [index for index in range(1, len(tree)) if saved_ms[index, 0] > DOUBT_MAX * wall_ms / 2]
    # Whatever absorbs the gain of one stage may absorb that of any other.
    is_paced = any(_is_absorbed(inclusive_ms[:, index], inclusive_ms[:, 0]) for index in large)
    for index, span in enumerate(tree.spans):
        most_ms, least_ms = saved_ms[index].reshape(2, -1).tolist()
        if is_paced:
            least_ms = [0.0, 0.0]
        predictions = (
            Prediction(_ratio(wall_ms, wall_ms - most), is_bound=most - least > DOUBT_MAX * (wall_ms - most))
            for most, least in zip(most_ms, least_ms, strict=True)
        )
        gains[span.name] = SpanGain(*predictions)
    gains[UNTIMED] = gains[tree.root]
    return gains


def _is_absorbed(span_ms: NDArray[np.float64], wall_ms: NDArray[np.float64]) -> bool:
    """Return whether the rest of a cycle, or of the next, takes longer after a quick span, as behind a rate limiter."""
    has_run = span_ms > 0.0
    own_ms = span_ms[has_run]
    rest_ms = (wall_ms - span_ms)[has_run]
    return _are_opposed(own_ms, rest_ms) or _are_opposed(own_ms[:-1], rest_ms[1:])


def _are_opposed(first: NDArray[np.float64], second: NDArray[np.float64]) -> bool:
    """Return whether the ranks of two series have a clearly negative correlation."""
    series = np.array([first, second])
    if len(first) < ABSORBING_CYCLES_MIN or not np.ptp(series, axis=1).all():
        return False
    correlation = float(np.asarray(np.corrcoef(series.argsort().argsort()))[0, 1])
    return correlation < min(ABSORBING_CORRELATION, -ABSORBING_DEVIATIONS / sqrt(len(first)))


# The swarm


def predict(before: SwarmCycles, after: SwarmCycles, factors: Mapping[str, float]) -> Prediction:
    """Return the gain of the cycles `after`, with the spans in `factors` shortened, over the cycles `before`."""
    recorded = before.times({})
    replayed = after.times(factors)
    return Prediction(_ratio(recorded.cycle_ms, replayed.cycle_ms), _ratio(recorded.fill_ms, replayed.fill_ms))


def _swarm_gains(cycles: Sequence[CycleRecord], settings: Mapping[str, object]) -> Gains:
    groups: defaultdict[object, list[CycleRecord]] = defaultdict(list)
    for record in cycles:
        groups[record.toggles, record.condition].append(record)
    parts = [recorded_cycles(group, settings) for group in groups.values()]
    weights = np.array([(len(group), sum(each.orders_sent for each in group)) for group in groups.values()])

    def totals_ms(factors: Mapping[str, float]) -> list[float]:
        totals: list[float] = (weights * [part.times(factors) for part in parts]).sum(axis=0).tolist()
        return totals

    cycle_ms, fill_ms = totals_ms({})
    has_unknown_opinions = any(each.toggles.optimistic_execution and each.opinions_ms is None for each in cycles)

    def prediction(span: str, factor: float) -> Prediction:
        # The backlog has no work of its own: it waits for the venue's.
        at_venue = (BACKPRESSURE, CONFIRMATION)
        after_cycle_ms, after_fill_ms = totals_ms(dict.fromkeys(at_venue if span in at_venue else (span,), factor))
        fill = _ratio(fill_ms, after_fill_ms) if fill_ms else None
        return Prediction(_ratio(cycle_ms, after_cycle_ms), fill, is_bound=span == VOTE and has_unknown_opinions)

    idle = Prediction(fill=1.0 if fill_ms else None)
    gains: Gains = defaultdict(lambda: SpanGain(idle, idle))
    for span in {span for part in parts for span in part.spans}:
        gains[span] = SpanGain(*(prediction(span, factor) for factor in FACTORS))
    gains[cycles[-1].tree.root] = gains[UNTIMED]
    return gains


def _ratio(before_ms: float, after_ms: float) -> float:
    if not before_ms:
        return 1.0
    return before_ms / after_ms if after_ms > 1e-9 * before_ms else inf
