"""Detects spans that became slower between two profiles: ratios of medians, with simultaneous intervals for all spans.

A span is compared by its running time, including its nested spans. Its own time would depend on what ran beside it.

The cycles of each side are resampled in blocks, all spans of a cycle together (the circular block bootstrap). The
largest studentised deviation of any span sets the width of all intervals: the single-step max-T adjustment (Westfall
and Young 1993), which accounts for spans that move together. On a steady machine, a false alarm in any span has a
chance of 5 %. A span that did not run in most cycles of a side has no ratio and is judged by the difference
of its means. A profiled program is compared by means throughout, so that its rare heavy cycles count.

Two sessions are not interleaved: if the machine changed between them, that is part of the ratio. The reported ranges
therefore add the drift within each session (`core.observe.analysis.experiments.sessions`). `overall` compares the mean
cycle time and the time to the fill, which count the cycles that trade even if they are few.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from math import exp
from pathlib import Path
from statistics import median
from typing import Annotated, Any

import msgspec
import numpy as np
from numpy.typing import NDArray

from core.model.conditions import Condition
from core.model.loop import SWARM_SPANS, UNTIMED, Span, SpanTree
from core.model.records import CycleRecord
from core.model.spans import NAMES, PARENT
from core.model.text.masking import mask_values
from core.model.toggles import Toggles, from_dict
from core.observe.analysis.bootstrap import PairedRatio, drawn_indices
from core.observe.analysis.changed_spans import enclosing_spans
from core.observe.analysis.experiments.fills import FillEffect, OrderSums, order_sums, order_totals
from core.observe.analysis.experiments.sessions import (
    DEVIATIONS,
    LOAD_DIFFERENCE_MAX,
    ratio_of_means,
    waiting_share,
    windows,
)
from core.observe.analysis.overload import PROGRAM_LIMITS, SWARM_LIMITS
from core.observe.analysis.rhythm import heavy_cycles, trading_period
from core.observe.analysis.statistics import own_span_names, own_span_times, span_columns
from core.observe.recorder.recording import SessionRecording
from core.observe.report.evidence import CYCLES_MIN, read_cycles
from core.observe.report.program.findings import ProgramRun, read_run
from core.session.store import Session, SessionError
from net.bounded import MIB, LimitError, parse_json, read_bytes, shorten

RESAMPLES = 1_000

FAMILY_ERROR = 0.05
"""Probability of a false alarm in at least one span if the two profiles do not differ."""

THRESHOLD = 0.05
"""Smallest relative slowdown that counts as a regression; smaller ones are only shown."""

MATERIAL_SHARE = 0.01
"""Share of the earlier cycle time that a span must now take to matter."""

SPANS_CYCLES_MIN = 30

ROWS = (*NAMES, UNTIMED)
"""The column names of a swarm's profile. The root's column holds the whole cycle."""

_CHUNK = 25
_WINDOW_SHARE_MIN = 0.1
"""Floor on a window's time, relative to the session's, because a span may not have run in that window."""


@dataclass(frozen=True, slots=True)
class SpanChange:
    """The change in one span's running time, in ms per cycle, with a range that allows for the machine's drift.

    If the span ran in most cycles of both profiles, the times are medians and `ratio` is after / before, so above 1 is
    slower; `low` and `high` bound it. Otherwise a ratio is undefined, the times are means, and `difference_ms` is after
    - before. Ratio and difference are both None if the span never ran.
    """

    name: str
    before_ms: float
    after_ms: float
    ratio: float | None
    low: float | None
    high: float | None
    significant: bool
    """Whether the change exceeds the scatter of the cycles. The machine's drift may still explain it."""
    slowdown: bool
    """Whether the span is significantly slower, by at least the threshold. A difference of means must also reach
    `MATERIAL_SHARE` of the cycle."""
    difference_ms: float | None = None
    difference_low_ms: float | None = None
    difference_high_ms: float | None = None

    @property
    def growth_ms(self) -> float:
        return self.after_ms - self.before_ms

    @property
    def exceeds_drift(self) -> bool:
        """Whether the range excludes "no change"."""
        if self.low is not None and self.high is not None:
            return not self.low <= 1.0 <= self.high
        return not (self.difference_low_ms or 0.0) <= 0.0 <= (self.difference_high_ms or 0.0)


@dataclass(frozen=True, slots=True)
class Regression:
    """The result of comparing two profiles. `changes` has the whole cycle first, then the spans and `untimed`."""

    changes: tuple[SpanChange, ...]
    before_cycles: int
    after_cycles: int
    threshold: float
    absorbing: tuple[str, ...] = ()
    """The spans whose growth does not count, as `without_absorbed` explains."""

    @property
    def slowdowns(self) -> tuple[SpanChange, ...]:
        return tuple(change for change in self.changes if change.slowdown)

    @property
    def material_slowdowns(self) -> tuple[SpanChange, ...]:
        """The slowdowns of spans that take at least `MATERIAL_SHARE` of the cycle."""
        material_ms = MATERIAL_SHARE * self.changes[0].before_ms
        return tuple(change for change in self.slowdowns if change.after_ms >= material_ms)


def compare(
    before_ms: NDArray[np.float64],
    after_ms: NDArray[np.float64],
    seed: int,
    threshold: float = THRESHOLD,
    resamples: int = RESAMPLES,
    *,
    rows: Sequence[str] = ROWS,
    by_means: bool = False,
    period: int = 1,
) -> Regression:
    """Compare two tables of running times in ms, float64 (cycles, columns), span by span.

    `rows` names the columns. The same seed gives the same result. Raises ValueError if a table has fewer than 30 cycles
    or other columns. `period` is the number of cycles from one heavy cycle to the next.
    """
    for side, table in (("before", before_ms), ("after", after_ms)):
        if table.ndim != 2 or table.shape[1] != len(rows) or table.shape[0] < SPANS_CYCLES_MIN:
            raise ValueError(
                f"cannot compare the `{side}` span times: expected at least {SPANS_CYCLES_MIN} cycles of {len(rows)} "
                f"spans, got shape {table.shape}"
            )
    random = np.random.default_rng(seed)
    after_medians, after_means = _resampled(after_ms, resamples, random, by_means)
    before_medians, before_means = _resampled(before_ms, resamples, random, by_means)
    mean = np.array([before_ms.mean(axis=0), after_ms.mean(axis=0)])
    middle = mean if by_means else np.array([np.median(before_ms, axis=0), np.median(after_ms, axis=0)])
    # A median that is 0 in some resample has no logarithm: that span ran in too few cycles for a ratio.
    has_ratio = np.vstack([middle, before_medians, after_medians]).min(axis=0) > 0.0
    estimate = mean[1] - mean[0]
    drawn = after_means - before_means
    estimate[has_ratio] = np.log(middle[1, has_ratio] / middle[0, has_ratio])
    drawn[:, has_ratio] = np.log(after_medians[:, has_ratio]) - np.log(before_medians[:, has_ratio])
    error = np.maximum(drawn.std(axis=0, ddof=1), 1e-12)
    largest = np.abs((drawn - estimate) / error).max(axis=1)
    reach = float(np.quantile(largest, 1.0 - FAMILY_ERROR)) * error
    drifts = (_drift(windows(table, period), has_ratio, by_means) for table in (before_ms, after_ms))
    wide = np.hypot(reach, DEVIATIONS * np.hypot(*drifts))
    material_ms = MATERIAL_SHARE * float(mean[0, 0])
    changes = []
    for k, name in enumerate(rows):
        at, low, high = (float(value) for value in (estimate[k], estimate[k] - wide[k], estimate[k] + wide[k]))
        significant = abs(at) > float(reach[k])
        has_grown = significant and at > 0.0
        if has_ratio[k]:
            ratio = exp(at)
            slowdown = has_grown and ratio >= 1.0 + threshold
            before, after = middle[:, k].tolist()
            changes.append(SpanChange(name, before, after, ratio, exp(low), exp(high), significant, slowdown))
            continue
        before, after = mean[:, k].tolist()
        slowdown = has_grown and at >= material_ms and after >= before * (1.0 + threshold)
        ran = before > 0.0 or after > 0.0
        difference = (at, low, high) if ran else (None, None, None)
        changes.append(SpanChange(name, before, after, None, None, None, ran and significant, slowdown, *difference))
    return Regression(tuple(changes), len(before_ms), len(after_ms), threshold)


def without_absorbed(found: Regression, elastic: Collection[str]) -> Regression:
    """Dismiss the growth of each `elastic` span that faster spans explain, and that has not lengthened the cycle.

    An elastic span can grow because another one shrinks: after a faster vote, the leader waits longer for the gateway.
    """
    cycle, *spans = found.changes
    saved_ms = -sum(min(each.growth_ms, 0.0) for each in spans if each.significant)
    grown = (each for each in spans if each.name in elastic and each.significant and each.growth_ms > 0.0)
    absorbing = tuple(each.name for each in grown if cycle.growth_ms < each.growth_ms / 2 <= saved_ms)
    changes = (replace(each, significant=False, slowdown=False) if each.name in absorbing else each for each in spans)
    return replace(found, changes=(cycle, *changes), absorbing=absorbing)


def _drift(parts: list[NDArray[np.float64]], has_ratio: NDArray[np.bool_], by_means: bool) -> NDArray[np.float64]:
    """Return each span's standard deviation over the windows: on the log scale if it has a ratio, else in ms."""
    means = np.array([part.mean(axis=0) for part in parts])
    middles = means if by_means else np.array([np.median(part, axis=0) for part in parts])
    floor_ms = np.maximum(_WINDOW_SHARE_MIN * middles.mean(axis=0), 1e-12)
    return np.asarray(np.where(has_ratio, np.log(np.maximum(middles, floor_ms)), means).std(axis=0, ddof=1))


def _resampled(
    table: NDArray[np.float64], resamples: int, random: np.random.Generator, by_means: bool
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Resample the cycles of `table`, and return each span's medians and means, both of shape (resamples, spans).

    With `by_means`, the first array holds the means too.
    """
    n = table.shape[0]
    medians, means = [], []
    for first in range(0, resamples, _CHUNK):
        drawn = table[drawn_indices(n, min(_CHUNK, resamples - first), random)]
        means.append(drawn.mean(axis=1))
        medians.append(means[-1] if by_means else np.median(drawn, axis=1))
    return np.concatenate(medians), np.concatenate(means)


# A saved profile holds each span's running time in every cycle, and the settings that it was measured under. The file
# is JSON, so a repository can keep it as a baseline: one list of integer nanoseconds per span, in cycle order.

FORMAT = "tradetui profile 2"
OWN_TIMES_FORMAT = "tradetui profile 1"
"""The format of release 1.0, which holds exclusive times."""

CYCLES_KEPT = 1_000
"""Number of latest cycles kept from a session. More would not narrow the intervals, because drift dominates them."""

PROGRAM_CYCLES_KEPT = 2_000
"""Number of latest cycles kept from a program; more than for a swarm, because its heavy cycles may be rare."""

FILE_BYTES_MAX = 8 * MIB
FILE_CYCLES_MAX = 5 * CYCLES_KEPT
FILE_NAME_CHARACTERS_MAX = 1_000
FILE_STRATEGY_SPANS_MAX = 256
"""Limit on a file's strategy spans. The file's size does not bound the table, since omitted spans become zeros."""

OVERLAP_SHARE_MIN = 0.05
"""A span overlaps others if exclusive times miss this share of its running time."""

_BACKLOG = ("order_backpressure", PARENT["order_backpressure"])
_JOINS = ("asyncio.locks:", "asyncio.queues:", "concurrent.futures.", "multiprocessing.", "queue:", "threading:")
"""The prefixes of the functions in which a stage waits for the work of others."""


class RunFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What a profile knows beyond its spans. Profiles that earlier releases saved have the defaults."""

    condition: Condition = Condition.NONE
    waiting_share: Annotated[float, msgspec.Meta(ge=0.0, le=1.0)] | None = None
    """Share of the cycles' time spent waiting for a CPU; None if it was not measured."""
    period: Annotated[int, msgspec.Meta(ge=1)] = 1
    """Number of cycles from one burst of orders, or one heavy cycle of a program, to the next."""
    orders: tuple[OrderSums, ...] = ()
    """One entry per cycle; empty if the time to the fill was not recorded."""
    overlapping: tuple[str, ...] = ()
    """The spans that ran beside others."""
    ends_ms: dict[str, float] = {}
    """For each stage of a program that may wait for others, when it usually ends, counted from the cycle's start."""
    has_own_times: bool = False
    """Whether the times are sums of exclusive times, which are too low for a span that ran beside others."""

    @classmethod
    def of(cls, cycles: Sequence[CycleRecord], tree: SpanTree) -> RunFacts:
        period = trading_period(cycles) or 1
        if not tree.is_swarm and (heavy := heavy_cycles(cycles)) is not None:
            period = heavy.period
        is_timed = any(record.order_times is not None for record in cycles)
        orders = tuple(map(order_sums, cycles)) if is_timed else ()
        return cls(
            condition=cycles[-1].condition,
            waiting_share=waiting_share(cycles),
            period=period,
            orders=orders,
            overlapping=_overlapping_spans(cycles, tree),
        )


def _overlapping_spans(cycles: Sequence[CycleRecord], tree: SpanTree) -> tuple[str, ...]:
    running_ms = _running_times(cycles, tree).sum(axis=0)
    counted_ms = _with_nested(span_columns(cycles, "exclusive_ms", tree), tree.names, tree).sum(axis=0)
    is_hidden = counted_ms < (1.0 - OVERLAP_SHARE_MIN) * running_ms
    return tuple(span.name for at, span in enumerate(tree.spans) if at and (span.overlaps or is_hidden[at]))


def _elastic_ends_ms(run: ProgramRun, cycles: Sequence[CycleRecord]) -> dict[str, float]:
    """Return `RunFacts.ends_ms` from the traces of the usual ones among a program's `cycles`."""
    tree = run.program.loop.spans
    elastic = {span.name for span in tree.spans if span.overlaps}
    if elastic:  # The concurrent calls of one function can move apart.
        calls = span_columns(cycles, "count", tree).max(axis=0)
        elastic.update(name for name, count in zip(tree.names, calls, strict=True) if count > 1)
    elastic.update(line.stage for line in run.program.lines if line.share > 0.5 and line.call.startswith(_JOINS))
    numbers = {record.cycle for record in cycles}
    ends_ms = defaultdict(list)
    for traced in run.end.traced or ():
        if traced.verdict is None and traced.cycle in numbers:
            last_calls = {call.name: call for call in sorted(traced.stages, key=lambda call: call.end_ns)}
            for name in elastic & last_calls.keys():
                ends_ms[name].append(last_calls[name].end_ns / 1e6)
    return {name: median(ends_ms[name]) for name in sorted(ends_ms)}


@dataclass(frozen=True, slots=True)
class ProfileSeries:
    """A profile's running times: `times_ms` has a row per cycle and a column per span, the whole cycle first."""

    name: str
    toggles: Toggles
    settings: dict[str, Any]
    machine: dict[str, Any]
    captions: tuple[str, ...]
    times_ms: NDArray[np.float64]
    own_names: tuple[str, ...] = ()
    """The names of the user strategy's spans, which are the last columns of `times_ms`."""
    tree: SpanTree = SWARM_SPANS
    """The profile's span tree: the swarm's spans, or a profiled program's own."""
    facts: RunFacts = field(default_factory=RunFacts)

    @property
    def rows(self) -> tuple[str, ...]:
        """The names of the columns of `times_ms`."""
        return (*self.tree.names, UNTIMED, *self.own_names)


@dataclass(frozen=True, slots=True, kw_only=True)
class Overall:
    """The change in the mean cycle time and in the time to the fill. Ratios are before ÷ after."""

    before_ms: float
    after_ms: float
    ratio: PairedRatio | None
    fills: FillEffect | None
    """None unless both profiles recorded the time to the fill."""

    def is_slower(self, threshold: float) -> bool:
        """Return whether the mean cycle time grew by `threshold` or more, and by more than the machine's drift."""
        return self.ratio is not None and self.ratio.high < 1.0 and self.after_ms >= self.before_ms * (1.0 + threshold)


def common_period(before: ProfileSeries, after: ProfileSeries) -> int:
    return max(before.facts.period, after.facts.period)


def overall(before: ProfileSeries, after: ProfileSeries) -> Overall:
    period = common_period(before, after)
    fills = None
    if before.facts.orders and after.facts.orders:
        first, second = (np.array(side.facts.orders, np.float64) for side in (before, after))
        ratio = ratio_of_means(first[:, :2], second[:, :2], period)
        fills = FillEffect(order_totals(first.sum(axis=0)), order_totals(second.sum(axis=0)), ratio)
    first, second = (np.column_stack([side.times_ms[:, 0], np.ones(len(side.times_ms))]) for side in (before, after))
    return Overall(
        before_ms=float(first[:, 0].mean()),
        after_ms=float(second[:, 0].mean()),
        ratio=ratio_of_means(first, second, period),
        fills=fills,
    )


def load_warning(before: ProfileSeries, after: ProfileSeries) -> str:
    """Return a warning if the machine's load differed between the profiles or was high; otherwise an empty string."""
    first = before.facts.waiting_share
    second = after.facts.waiting_share
    if first is None or second is None:
        return ""
    waited = f"cycles waited {100 * first:.0f} %, then {100 * second:.0f} % of their time for a CPU"
    if abs(first - second) > LOAD_DIFFERENCE_MAX:
        return f"not the same machine load: {waited}"
    return f"overloaded machine: {waited}" if _is_overloaded(before) or _is_overloaded(after) else ""


def may_load_explain_slowdown(before: ProfileSeries, after: ProfileSeries) -> bool:
    """Return whether the machine's load could have slowed `after`. Load during `before` can only hide a slowdown."""
    first = before.facts.waiting_share
    second = after.facts.waiting_share
    if first is None or second is None:
        return False
    return second - first > LOAD_DIFFERENCE_MAX or _is_overloaded(after)


def _is_overloaded(series: ProfileSeries) -> bool:
    limits = SWARM_LIMITS if series.tree.is_swarm else PROGRAM_LIMITS
    return (series.facts.waiting_share or 0.0) > limits.waiting_share_max


def compare_series(before: ProfileSeries, after: ProfileSeries, seed: int, threshold: float) -> Regression:
    """Compare the spans that both profiles can be compared by. Raises ValueError if either has too few cycles."""
    rows = [name for name in common_rows(before, after) if name not in unknown_rows(before, after)]
    found = compare(
        _columns(before, rows),
        _columns(after, rows),
        seed,
        threshold,
        rows=rows,
        by_means=not after.tree.is_swarm,
        period=common_period(before, after),
    )
    return without_absorbed(found, [each.name for each in found.changes if _is_elastic(each, before, after)])


def _is_elastic(change: SpanChange, before: ProfileSeries, after: ProfileSeries) -> bool:
    """Return whether a span may have grown only because others shrank."""
    if change.name == UNTIMED or before.facts.has_own_times or after.facts.has_own_times:
        return True
    if after.tree.is_swarm:
        return change.name in _BACKLOG and after.toggles.async_confirmation
    # A stage that only waits for others begins earlier now, but ends no later.
    first_ms = before.facts.ends_ms.get(change.name)
    second_ms = after.facts.ends_ms.get(change.name)
    return first_ms is not None and second_ms is not None and second_ms - first_ms < change.growth_ms / 2


def common_rows(before: ProfileSeries, after: ProfileSeries) -> tuple[str, ...]:
    """Return the spans of two swarms and their strategies, or the stages that two programs share.

    Stages are found by sampling, so one run may time a stage that the other does not. If no shared stage encloses it,
    `untimed` does not mean the same in both runs, and is left out.
    """
    first, second = before.tree, after.tree
    if second.is_swarm:
        return tuple(dict.fromkeys((*before.rows, *after.rows)))
    shared = [name for name in second.family(second.root)[1:] if name in first and name != first.root]
    outermost = {*first.children[first.root], *second.children[second.root]}
    return (second.root, *shared, UNTIMED) if outermost <= set(shared) else (second.root, *shared)


def unknown_rows(before: ProfileSeries, after: ProfileSeries) -> tuple[str, ...]:
    """Return the spans that overlap others if a profile has only exclusive times, and so lacks their running times."""
    if not (before.facts.has_own_times or after.facts.has_own_times):
        return ()
    return (*before.facts.overlapping, *after.facts.overlapping)


def _columns(series: ProfileSeries, rows: Sequence[str]) -> NDArray[np.float64]:
    """Return the whole cycle and the other `rows`. A span of another strategy gets zeros."""
    columns = dict(zip(series.rows, series.times_ms.T, strict=True))
    nothing = np.zeros(len(series.times_ms))
    return np.column_stack([series.times_ms[:, 0], *(columns.get(name, nothing) for name in rows[1:])])


def swarm_times(cycles: Sequence[CycleRecord]) -> tuple[NDArray[np.float64], tuple[str, ...]]:
    """Return a table in ms whose columns are `ROWS` and the spans of the user's strategy, and those spans' names."""
    names = own_span_names(cycles)
    untimed_ms = [record.untimed_ms for record in cycles]
    strategy_ms = own_span_times(cycles, names)[:, :, 1]
    return np.column_stack([_running_times(cycles, SWARM_SPANS), untimed_ms, strategy_ms]), names


def _running_times(cycles: Sequence[CycleRecord], tree: SpanTree) -> NDArray[np.float64]:
    """Return ms as (cycles, spans). A program's stage also counts its time outside cycles, such as a worker's."""
    times_ms = span_columns(cycles, "inclusive_ms", tree)
    if not tree.is_swarm:
        times_ms += span_columns(cycles, "background_ms", tree)
    times_ms[:, 0] = [record.wall_ms for record in cycles]
    return times_ms


def _with_nested(own_ms: NDArray[np.float64], rows: Sequence[str], tree: SpanTree) -> NDArray[np.float64]:
    """Add to each span's exclusive time that of its nested spans. The root's column stays as it is."""
    column_of = {name: at for at, name in enumerate(rows) if at}
    times_ms = own_ms.copy()
    for name, at in column_of.items():
        around = [column_of[each] for each in enclosing_spans(name, tree) if each in column_of]
        times_ms[:, around] += own_ms[:, [at]]
    return times_ms


def load_series(path: Path) -> dict[Toggles, ProfileSeries]:
    """Load the profiles of a session directory or a saved profile, keyed by toggles, the most cycles first.

    Raises SessionError if `path` is neither, and RecordingError if the recording cannot be opened.
    """
    if path.is_dir():
        return _of_session(Session(path.absolute()))
    try:
        values = parse_json(read_bytes(path, FILE_BYTES_MAX, "a saved profile"), path)
        series = _of_file(values, path.name)
    except OSError as error:
        raise SessionError(f"{path}: {error.strerror}; expected a session directory or a saved profile") from None
    except LimitError as error:
        raise SessionError(str(error)) from None
    except (ValueError, KeyError, TypeError, AttributeError, msgspec.ValidationError) as error:
        raise SessionError(f"{path} is not a saved profile ({FORMAT}): {shorten(error, 200)}") from None
    return {series.toggles: series}


def _of_session(session: Session) -> dict[Toggles, ProfileSeries]:
    if not session.recording_file.is_file():
        raise SessionError(f"{session.directory} holds no recording")
    if session.is_program:
        return _of_program(session)
    with closing(SessionRecording(session.recording_file, read_only=True)) as recording:
        read = read_cycles(session, recording)
    settings = session.settings().model_dump(mode="json")
    return {
        toggles: ProfileSeries(
            session.directory.name,
            toggles,
            settings,
            session.machine(),
            read.caption_history.during(cycles[-CYCLES_KEPT:]),
            *swarm_times(cycles[-CYCLES_KEPT:]),
            facts=RunFacts.of(cycles[-CYCLES_KEPT:], SWARM_SPANS),
        )
        for toggles, cycles in read.by_toggles.items()
        if len(cycles) >= CYCLES_MIN
    }


def _of_program(session: Session) -> dict[Toggles, ProfileSeries]:
    run, name = read_run(session), session.directory.name
    tree, found = run.program.loop.spans, {}
    for toggles, counted in run.cycles_by_setting().items():
        cycles = counted[-PROGRAM_CYCLES_KEPT:]
        if len(cycles) >= SPANS_CYCLES_MIN:
            times_ms = np.column_stack([_running_times(cycles, tree), [each.untimed_ms for each in cycles]])
            settings = {"command": run.program.command}
            facts = msgspec.structs.replace(RunFacts.of(cycles, tree), ends_ms=_elastic_ends_ms(run, cycles))
            found[toggles] = ProfileSeries(
                name, toggles, settings, session.machine(), run.end.captions, times_ms, tree=tree, facts=facts
            )
    if not found:
        raise SessionError(
            f"cannot compare {name}: it needs {SPANS_CYCLES_MIN} timed cycles with the same switches after its stages "
            "were found; record a longer run"
        )
    return found


def _of_file(values: Any, name: str) -> ProfileSeries:
    if not isinstance(values, dict) or values.get("format") not in (FORMAT, OWN_TIMES_FORMAT):
        raise ValueError("the file's format marker is missing or is not that of a saved profile")
    has_own_times = values["format"] == OWN_TIMES_FORMAT
    spans = values["own_ns" if has_own_times else "running_ns"]
    own_names = tuple(values.get("strategy_spans", ()))
    tree = SWARM_SPANS
    if "program_spans" in values:
        tree, own_names = (
            SpanTree(tuple(Span(*each) for each in msgspec.convert(values["program_spans"], list[tuple[str, str]]))),
            (),
        )
    rows = (*tree.names, UNTIMED, *own_names)
    if tree.root not in spans or not set(spans) <= set(rows):
        raise ValueError("the profile's span names do not match the spans of a cycle")
    if len(spans[tree.root]) > FILE_CYCLES_MAX or len(own_names) > FILE_STRATEGY_SPANS_MAX:
        raise LimitError(
            f"{name} has more than {FILE_CYCLES_MAX:,} cycles or {FILE_STRATEGY_SPANS_MAX} strategy spans, the limits"
            " for a saved profile"
        )
    if not all(isinstance(text, str) for text in (values.get("name", name), *own_names, *values["captions"])):
        raise ValueError("the profile's name, captions and span names must be strings")
    if any(len(name) > FILE_NAME_CHARACTERS_MAX for name in own_names):
        raise ValueError(f"a span's name has more than {FILE_NAME_CHARACTERS_MAX:,} characters")
    # A file from an earlier release lacks newer spans; count them as zero.
    nothing = [0] * len(spans[tree.root])
    times_ms = np.array([spans.get(row, nothing) for row in rows], np.float64).T / 1e6
    if times_ms.ndim != 2 or len(times_ms) < CYCLES_MIN or not np.isfinite(times_ms).all() or (times_ms < 0).any():
        raise ValueError(
            f"invalid profile: expected at least {CYCLES_MIN} cycles, and times that are non-negative numbers"
        )
    facts = msgspec.convert(values.get("facts", {}), RunFacts)
    if len(facts.orders) not in (0, len(times_ms)) or not all(0 <= each < 1e15 for row in facts.orders for each in row):
        raise ValueError("invalid profile: expected non-negative totals of the orders of every cycle")
    if has_own_times:
        times_ms = _with_nested(times_ms, rows, tree)
        facts = msgspec.structs.replace(facts, has_own_times=True)
    return ProfileSeries(
        values.get("name", name),
        from_dict(values["toggles"]),
        mask_values(dict(values["settings"])),
        dict(values["machine"]),
        mask_values(tuple(values["captions"])),
        times_ms,
        own_names,
        tree,
        facts,
    )


def save_series(series: ProfileSeries, path: Path) -> None:
    """Write the file that `load_series` reads. Raises OSError."""
    times_ns = np.rint(series.times_ms * 1e6).astype(np.int64)
    head = {
        "format": FORMAT,
        "name": series.name,
        "cycles": len(times_ns),
        "machine": series.machine,
        "settings": series.settings,
        "captions": list(series.captions),
        "toggles": series.toggles.as_dict(),
    }
    if series.own_names:
        head["strategy_spans"] = list(series.own_names)
    if not series.tree.is_swarm:
        head["program_spans"] = [[span.name, span.parent] for span in series.tree.spans]
    rows = series.rows
    # One line per span keeps diffs of the file readable.
    spans = ",\n".join(f"  {json.dumps(row)}: {json.dumps(times_ns[:, k].tolist())}" for k, row in enumerate(rows))
    facts = msgspec.json.encode(series.facts).decode()
    tail = f',\n "facts": {facts},\n "running_ns": {{\n{spans}\n }}\n}}\n'
    path.write_text(json.dumps(head, indent=1)[:-2] + tail, encoding="utf-8")
