"""Detects spans that became slower between two profiles: ratios of medians, with simultaneous intervals for all spans.

The cycles of each side are resampled in blocks, all spans of a cycle together (the circular block bootstrap). The
largest studentised deviation of any span sets the width of all intervals: the single-step max-T adjustment (Westfall
and Young 1993), which accounts for spans that move together. So the chance of a false alarm is 5 % for all 30 spans
together, not for each. A span that did not run in most cycles of a side has no ratio and is judged by the difference
of its means.

Two sessions are not interleaved: if the machine changed between them, that is part of the ratio. The interval covers
only the noise within each session, so a threshold covers what may have changed between them.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from math import exp
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.analysis.bootstrap import drawn_indices
from core.analysis.statistics import OWN_PARENT, own_span_names, own_span_times
from core.client.recorder import recording_file
from core.model.records import CycleRecord
from core.model.spans import NAMES
from core.model.toggles import Toggles, from_dict
from core.report.evidence import CYCLES_MIN, read_evidence
from core.runtime.masking import mask_values
from core.runtime.session import Session, SessionError
from net.bounded import MIB, LimitError, parse_json, read_bytes, shorten

RESAMPLES = 1_000

FAMILY_ERROR = 0.05
"""Chance of a false alarm in any span of two profiles that do not differ."""

THRESHOLD = 0.05
"""A slowdown of less is shown and does not count."""

MATERIAL_SHARE = 0.01
"""Share of the earlier mean cycle time that a previously negligible span must now take to count as slower."""

SPANS_CYCLES_MIN = 30

_CHUNK = 25


@dataclass(frozen=True, slots=True)
class SpanChange:
    """One span's own time, ms a cycle, with an interval that is one of the simultaneous 95 % intervals.

    Where it ran in most cycles of both sides the times are medians, and `ratio` is after / before with `low` and
    `high`: above 1 is slower. Else, as a ratio to nothing says nothing, the times are means and `difference_ms` is
    after - before; all of it is None where the span ran in no cycle of either side.
    """

    name: str
    before_ms: float
    after_ms: float
    ratio: float | None
    low: float | None
    high: float | None
    significant: bool
    slowdown: bool
    """Significant, and by the threshold or more; a difference of means by 1 % of the cycle or more besides."""
    difference_ms: float | None = None
    difference_low_ms: float | None = None
    difference_high_ms: float | None = None


@dataclass(frozen=True, slots=True)
class Regression:
    """`changes` has the whole cycle first, then the spans and `untimed`."""

    changes: tuple[SpanChange, ...]
    before_cycles: int
    after_cycles: int
    threshold: float

    @property
    def slowdowns(self) -> tuple[SpanChange, ...]:
        return tuple(change for change in self.changes if change.slowdown)


def compare(
    before_ms: NDArray[np.float64],
    after_ms: NDArray[np.float64],
    seed: int,
    threshold: float = THRESHOLD,
    resamples: int = RESAMPLES,
    own_names: Sequence[str] = (),
) -> Regression:
    """Compare two tables of own times, float64 (cycles, 30), ms, in the order of `core.report.comparison.ROWS`, with a
    column more for each of `own_names` (`side_by_side`).

    The same seed gives the same answer. Raises ValueError for fewer than 30 cycles on a side or other columns.
    """
    rows = (*ROWS, *own_names)
    for side, table in (("before", before_ms), ("after", after_ms)):
        if table.ndim != 2 or table.shape[1] != len(rows) or table.shape[0] < SPANS_CYCLES_MIN:
            raise ValueError(
                f"cannot compare the `{side}` span times: expected at least {SPANS_CYCLES_MIN} cycles of {len(rows)} "
                f"spans, got shape {table.shape}"
            )
    random = np.random.default_rng(seed)
    after_medians, after_means = _resampled(after_ms, resamples, random)
    before_medians, before_means = _resampled(before_ms, resamples, random)
    middle = np.array([np.median(before_ms, axis=0), np.median(after_ms, axis=0)])
    mean = np.array([before_ms.mean(axis=0), after_ms.mean(axis=0)])
    # A median that is 0 in some resample has no logarithm: that span ran in too few cycles for a ratio.
    has_ratio = np.vstack([middle, before_medians, after_medians]).min(axis=0) > 0.0
    estimate = mean[1] - mean[0]
    drawn = after_means - before_means
    estimate[has_ratio] = np.log(middle[1, has_ratio] / middle[0, has_ratio])
    drawn[:, has_ratio] = np.log(after_medians[:, has_ratio]) - np.log(before_medians[:, has_ratio])
    error = np.maximum(drawn.std(axis=0, ddof=1), 1e-12)
    largest = np.abs((drawn - estimate) / error).max(axis=1)
    reach = float(np.quantile(largest, 1.0 - FAMILY_ERROR)) * error
    material_ms = MATERIAL_SHARE * float(mean[0, 0])
    changes = []
    for k, name in enumerate(rows):
        at, low, high = (float(value) for value in (estimate[k], estimate[k] - reach[k], estimate[k] + reach[k]))
        significant = low > 0.0 or high < 0.0
        if has_ratio[k]:
            ratio = exp(at)
            slowdown = low > 0.0 and ratio >= 1.0 + threshold
            before, after = middle[:, k].tolist()
            changes.append(SpanChange(name, before, after, ratio, exp(low), exp(high), significant, slowdown))
            continue
        before, after = mean[:, k].tolist()
        slowdown = low > 0.0 and at >= material_ms and after >= before * (1.0 + threshold)
        ran = before > 0.0 or after > 0.0
        difference = (at, low, high) if ran else (None, None, None)
        changes.append(SpanChange(name, before, after, None, None, None, ran and significant, slowdown, *difference))
    return Regression(tuple(changes), len(before_ms), len(after_ms), threshold)


def _resampled(
    table: NDArray[np.float64], resamples: int, random: np.random.Generator
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Medians and means of each resample, float64 (resamples, spans) each."""
    n = table.shape[0]
    medians, means = [], []
    for first in range(0, resamples, _CHUNK):
        drawn = table[drawn_indices(n, min(_CHUNK, resamples - first), random)]
        medians.append(np.median(drawn, axis=1))
        means.append(drawn.mean(axis=1))
    return np.concatenate(medians), np.concatenate(means)


# A profile on disk for later comparisons: each span's own time in every cycle, and the settings it was measured under.
#
# The file is JSON, so a repository can hold it as a baseline: whole nanoseconds, a list for each span, in the order of
# cycles.

FORMAT = "tradetui profile 1"

ROWS = (*NAMES, "untimed")
"""The root stands for the whole cycle: its own time would be 0."""

CYCLES_KEPT = 1_000
"""The latest of a longer session: more of them would not narrow an interval that drift has widened."""

FILE_BYTES_MAX = 8 * MIB
FILE_CYCLES_MAX = 5 * CYCLES_KEPT
FILE_STRATEGY_SPANS_MAX = 256
"""Spans that a file omits are filled with zeros, so the size of the file alone does not limit the table."""


@dataclass(frozen=True, slots=True)
class ProfileSeries:
    """`own_ms` is float64 (cycles, 30), ms, in the order of `ROWS`; column 0 is the wall time of the cycle."""

    name: str
    toggles: Toggles
    settings: dict[str, Any]
    machine: dict[str, Any]
    captions: tuple[str, ...]
    own_ms: NDArray[np.float64]
    own_names: tuple[str, ...] = ()
    """The spans of the user's own strategy: a column each in `own_ms`, behind the others."""


def side_by_side(
    before: ProfileSeries, after: ProfileSeries
) -> tuple[NDArray[np.float64], NDArray[np.float64], tuple[str, ...]]:
    """Both tables with the same columns, and the names of the spans of the users' own strategies among them."""
    names = tuple(dict.fromkeys((*before.own_names, *after.own_names)))
    tables = []
    for side in (before, after):
        columns = dict(zip(side.own_names, side.own_ms[:, len(ROWS) :].T, strict=True))
        nothing = np.zeros(len(side.own_ms))
        tables.append(np.column_stack([side.own_ms[:, : len(ROWS)], *(columns.get(name, nothing) for name in names)]))
    return tables[0], tables[1], names


def strategy_times(cycles: Sequence[CycleRecord]) -> tuple[NDArray[np.float64], tuple[str, ...]]:
    """`own_times`, with a column more for each span of the user's own strategy; and their names."""
    names = own_span_names(cycles)
    own_ms = own_span_times(cycles, names)[:, :, 2]
    table = own_times(cycles)
    table[:, ROWS.index(OWN_PARENT)] -= own_ms.sum(axis=1)
    return np.column_stack([table, own_ms]), names


def own_times(cycles: Sequence[CycleRecord]) -> NDArray[np.float64]:
    """float64 (cycles, 30) in the order of `ROWS`, ms."""
    return np.array([[record.wall_ms, *record.exclusive_ms[1:], record.untimed_ms] for record in cycles])


def load_series(path: Path) -> dict[Toggles, ProfileSeries]:
    """What `path` holds, by toggles: a session's directory, or a saved profile. The setting with most cycles first.

    Raises SessionError for what is neither, RecordingError for a recording that cannot be opened.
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
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise SessionError(f"{path} is not a saved profile ({FORMAT}): {shorten(error, 200)}") from None
    return {series.toggles: series}


def _of_session(session: Session) -> dict[Toggles, ProfileSeries]:
    if not recording_file(session).is_file():
        raise SessionError(f"{session.directory} holds no recording")
    evidence = read_evidence(session)
    return {
        toggles: ProfileSeries(
            session.directory.name,
            toggles,
            evidence.settings.model_dump(mode="json"),
            evidence.machine,
            evidence.caption_history.during(cycles[-CYCLES_KEPT:]),
            *strategy_times(cycles[-CYCLES_KEPT:]),
        )
        for toggles, cycles in evidence.by_toggles.items()
        if len(cycles) >= CYCLES_MIN
    }


def _of_file(values: Any, name: str) -> ProfileSeries:
    if not isinstance(values, dict) or values.get("format") != FORMAT:
        raise ValueError("the file's format marker is missing or is not that of a saved profile")
    spans = values["own_ns"]
    own_names = tuple(values.get("strategy_spans", ()))
    if ROWS[0] not in spans or not set(spans) <= {*ROWS, *own_names}:
        raise ValueError("the profile's span names do not match the spans of a cycle")
    if len(spans[ROWS[0]]) > FILE_CYCLES_MAX or len(own_names) > FILE_STRATEGY_SPANS_MAX:
        raise LimitError(
            f"{name} has more than {FILE_CYCLES_MAX:,} cycles or {FILE_STRATEGY_SPANS_MAX} strategy spans, the limits"
            " for a saved profile"
        )
    if not all(isinstance(text, str) for text in (values.get("name", name), *own_names, *values["captions"])):
        raise ValueError("the profile's name, captions and span names must be strings")
    # a span that the release which wrote the file did not have yet took no time of its own
    nothing = [0] * len(spans[ROWS[0]])
    own_ms = np.array([spans.get(row, nothing) for row in (*ROWS, *own_names)], np.float64).T / 1e6
    if own_ms.ndim != 2 or len(own_ms) < CYCLES_MIN or not np.isfinite(own_ms).all() or (own_ms < 0).any():
        raise ValueError(
            f"invalid profile: expected at least {CYCLES_MIN} cycles, and times that are non-negative numbers"
        )
    return ProfileSeries(
        values.get("name", name),
        from_dict(values["toggles"]),
        mask_values(dict(values["settings"])),
        dict(values["machine"]),
        mask_values(tuple(values["captions"])),
        own_ms,
        own_names,
    )


def save_series(series: ProfileSeries, path: Path) -> None:
    """Write the file that `load_series` reads. Raises OSError."""
    own_ns = np.rint(series.own_ms * 1e6).astype(np.int64)
    head = {
        "format": FORMAT,
        "name": series.name,
        "cycles": len(own_ns),
        "machine": series.machine,
        "settings": series.settings,
        "captions": list(series.captions),
        "toggles": series.toggles.as_dict(),
    }
    if series.own_names:
        head["strategy_spans"] = list(series.own_names)
    rows = (*ROWS, *series.own_names)
    # One line a span, so that a change of the file can be read.
    spans = ",\n".join(f"  {json.dumps(row)}: {json.dumps(own_ns[:, k].tolist())}" for k, row in enumerate(rows))
    path.write_text(json.dumps(head, indent=1)[:-2] + f',\n "own_ns": {{\n{spans}\n }}\n}}\n', encoding="utf-8")
