"""Chooses the key to try next. Every screen and the report take their advice from `advise`, and check it against the
table of results with `untried` or `unrefuted`.

Each key's effect is estimated by a replay of the present cycles (`what_if.estimate`).
`tests/unit/core/observe/analysis/test_adviser.py` checks the ranking against recordings of four nodes on two cores,
each about 15 s long, at full speed and with the built-in strategy. The estimate's constants come from eight of them.
It does not foresee that with `o` a leader may still gather the opinions first, as it does with a slow strategy.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from core.model.outside_venue import may_trade_outside
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import BASELINE, FIELD_OF_KEY, DtwKernel, Toggles, pressed
from core.observe.analysis.key_conditions import unmet_condition
from core.observe.analysis.prediction.swarm import recorded_cycles
from core.observe.analysis.results.table import ResultRow, ResultTable
from core.observe.analysis.statistics import SpanTable
from core.observe.analysis.what_if import KERNEL_SAVING, estimate

PURPOSES: Final = {
    "b": "batch the votes",
    "m": "use Raft, which trusts every node",
    "p": "send orders at once",
    "c": "stop waiting for fills",
    "o": "save a round trip",
    "s": "send fewer bytes",
    "d": "try another kernel",
}
"""Completes "Press KEY to …" for each key that can be advised. `x` and `z` do not shorten a steady cycle."""
GAIN_MIN: Final = 1.05
"""Smallest estimated speed-up for which a key is advised."""
FILL_GAIN_MIN: Final = 0.95
"""A key is not advised if its estimated effect on the time to the fill is worse than this."""
LEAD_MIN: Final = 1.15
"""Factor by which a key must beat the key that was advised last to displace it."""
MARGIN: Final = 0.03
"""Once there is advice, a key must cross a threshold by this much to join or to leave it."""
REVIEW_NS: Final = 2_000_000_000
"""The advice for one setting is reviewed at this interval of the cycles' own clock."""
CYCLES_MIN: Final = 10
TIME_MIN_MS: Final = 1_000.0
"""The first advice needs `CYCLES_MIN` cycles or this much time: the first cycles after a key are not typical."""


class Goal(StrEnum):
    """The time that a key is advised to shorten."""

    CYCLE = "cycle time"
    FILL = "time to the fill"


@dataclass(frozen=True, slots=True)
class Suggestion:
    key: str
    goal: Goal
    gain: float
    """Estimated mean time of `goal` now, divided by that after the key. It is not a measurement."""

    @property
    def purpose(self) -> str:
        return PURPOSES[self.key]


def advise(
    cycles: Sequence[CycleRecord],
    table: SpanTable,
    snapshot: SwarmSnapshot,
    previous: Sequence[Suggestion] | None = None,
) -> tuple[Suggestion, ...]:
    """Return the keys that are worth trying, the best first.

    `cycles` ran under one setting and condition, and `table` summarises them. `snapshot` supplies the swarm's settings.
    `previous` is the last advice for the same setting; it changes only for a clear reason, and not with noise.
    """
    if not cycles or not table.wall_ms or snapshot.program is not None:
        return ()
    gains = estimate_gains(cycles, table, snapshot)

    def is_worthwhile(each: Suggestion) -> bool:
        margin = 0.0
        if previous is not None:
            margin = -MARGIN if _is_among(each, previous) else MARGIN
        return each.gain >= GAIN_MIN + margin and gains[each.key][Goal.FILL] >= FILL_GAIN_MIN + margin

    def score(each: Suggestion) -> float:
        if previous and _is_among(each, previous[:1]):
            return each.gain * LEAD_MIN
        return each.gain

    found: dict[str, Suggestion] = {}
    for goal in _goals(cycles):
        candidates = [Suggestion(key, goal, gain[goal]) for key, gain in gains.items()]
        for each in sorted(filter(is_worthwhile, candidates), key=score, reverse=True):
            found.setdefault(each.key, each)
    return tuple(found.values())


def untried(advice: Sequence[Suggestion], toggles: Toggles, results: ResultTable) -> tuple[Suggestion, ...]:
    """Return the advice for the setting `toggles` without the keys that `results` has measured."""
    return tuple(each for each in advice if results.measurement_of(toggles, pressed(toggles, each.key)) is None)


def unrefuted(advice: Sequence[Suggestion], toggles: Toggles, results: ResultTable) -> tuple[Suggestion, ...]:
    """Return the advice for the setting `toggles` without the keys that `results` has measured and found no use in."""
    rows = (results.measurement_of(toggles, pressed(toggles, each.key)) for each in advice)
    return tuple(each for each, row in zip(advice, rows, strict=True) if row is None or _has_paid(row))


def _has_paid(row: ResultRow) -> bool:
    assert row.gain is not None
    is_only_sooner = row.gain.are_fills_sooner and row.clear_ratio == 1.0
    return not row.gain.harm and (row.clear_ratio > 1.0 or is_only_sooner)


def estimate_gains(
    cycles: Sequence[CycleRecord], table: SpanTable, snapshot: SwarmSnapshot
) -> dict[str, dict[Goal, float]]:
    """Estimate the speed-ups of each key that switches an optimisation on and could save time in this swarm."""
    if not table.wall_ms:
        return {}
    recorded = recorded_cycles(cycles, snapshot.settings)
    toggles = recorded.toggles
    # `unmet_condition` reads only the latest cycles, and a strategy may trade less often than that.
    trading = tuple(record for record in cycles if record.orders_sent) or tuple(cycles)
    gains = {}
    for key in PURPOSES:
        if not is_off(toggles, key):
            continue
        if unmet_condition(key, replace(snapshot, toggles=pressed(toggles, key), cycles=trading)):
            continue
        if key == "m" and may_trade_outside(snapshot):  # Raft would let one faulty node trade the account.
            continue
        if key == "c" and recorded.is_lockstep:  # the wait would move to the next cycle, and come before its orders
            continue
        is_pruning = key == "d" and toggles.dtw_kernel is DtwKernel.BATCH
        if is_pruning and "pattern_count" not in snapshot.settings:  # pruning pays only with a large library
            continue
        gain = estimate(recorded, key)
        gains[key] = {Goal.CYCLE: gain.cycle, Goal.FILL: gain.fill or 1.0}
    return gains


def is_off(toggles: Toggles, key: str) -> bool:
    """Return whether pressing `key` would switch its optimisation on, or select a faster DTW kernel."""
    if key == "d":
        return toggles.dtw_kernel in KERNEL_SAVING
    return bool(getattr(toggles, FIELD_OF_KEY[key]) == getattr(BASELINE, FIELD_OF_KEY[key]))


def _is_among(suggestion: Suggestion, others: Sequence[Suggestion]) -> bool:
    return any(each.key == suggestion.key and each.goal is suggestion.goal for each in others)


def _goals(cycles: Sequence[CycleRecord]) -> tuple[Goal, ...]:
    """Return the goals in order of importance. If the market sets the rate, a shorter cycle alone gains nothing."""
    if not any(record.orders_sent for record in cycles):
        return (Goal.CYCLE,)
    if any(record.bars_ms is not None or record.late_ms is not None for record in cycles):
        return (Goal.FILL,)
    return (Goal.CYCLE, Goal.FILL)


class AdviceTracker:
    """Keeps a monitor's advice steady from one refresh to the next."""

    def __init__(self) -> None:
        self._advice: tuple[Suggestion, ...] | None = None
        self._reviewed: CycleRecord | None = None
        """The newest cycle at the last review."""

    def update(
        self, cycles: Sequence[CycleRecord], table: SpanTable, snapshot: SwarmSnapshot
    ) -> tuple[Suggestion, ...] | None:
        """Return the advice to show, or None if too few cycles have run. The arguments are those of `advise`."""
        if not cycles:
            return None
        newest = cycles[-1]
        elapsed_ms = (newest.started_ns - cycles[0].started_ns) / 1e6 + newest.wall_ms
        if len(cycles) < CYCLES_MIN and elapsed_ms < TIME_MIN_MS:
            return None
        reviewed = self._reviewed
        if reviewed is None or _setting(reviewed) != _setting(newest):
            self._advice = None
        elif abs(newest.started_ns - reviewed.started_ns) < REVIEW_NS:
            return self._advice
        self._advice = advise(cycles, table, snapshot, previous=self._advice)
        self._reviewed = newest
        return self._advice


def _setting(record: CycleRecord) -> tuple[object, ...]:
    return record.toggles, record.condition, record.numpy_kernels > 0
