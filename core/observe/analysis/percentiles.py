"""Percentiles of a whole session from HDR histograms: one per span and node, merged by adding counts.

Percentiles of different nodes are never averaged. Values are counted in microseconds with two significant digits, so a
percentile has an error of at most 1 %. Zero has its own bucket.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate, groupby
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.records import CycleRecord
from core.model.spans import NAMES
from core.model.toggles import Toggles

LARGEST_US = 600_000_000

DIGITS = 2

_BITS: Final[int] = (2 * 10**DIGITS).bit_length()
"""Leading bits of a value that select its bucket."""

SETTINGS_KEPT = 8
"""Number of toggle settings whose histograms are kept; the least recently used setting is evicted first."""

SPANS = (*NAMES, "untimed")

OWN_SPANS_MAX = 64
"""Maximum number of spans from the user's strategy, which can name them freely."""

PERCENTILES = (50.0, 90.0, 99.0, 99.9, 100.0)


@dataclass(frozen=True, slots=True)
class Percentiles:
    """Percentiles of one span's inclusive time per cycle, in ms, over the cycles under one toggle setting."""

    p50_ms: float
    p90_ms: float
    p99_ms: float
    p999_ms: float
    max_ms: float


class SpanHistograms:
    """Latency histograms per toggle setting, node and span. A span that did not run in a cycle counts as 0 ms.

    Cycles with uncompiled kernels are counted separately, and reported only if there are no others.
    """

    def __init__(self) -> None:
        self._by_setting: OrderedDict[tuple[Toggles, bool], dict[int, dict[str, Counter[int]]]] = OrderedDict()
        """Counts per bucket of `_buckets_us`, keyed by (toggles, kernels uncompiled), then by node, then by span."""

    def add_all(self, records: Sequence[CycleRecord]) -> None:
        """Count cycles, oldest first. This is much cheaper than counting them one by one."""
        for (setting, leader), run in groupby(
            records, lambda each: ((each.toggles, each.numpy_kernels > 0), each.leader)
        ):
            nodes = self._by_setting.setdefault(setting, {})
            self._by_setting.move_to_end(setting)
            if len(self._by_setting) > SETTINGS_KEPT:
                self._by_setting.popitem(last=False)
            if leader not in nodes:
                nodes[leader] = {name: Counter() for name in SPANS}
            _count(nodes[leader], list(run))

    def merged(self, toggles: Toggles) -> tuple[int, dict[str, Percentiles]]:
        """Return the cycle count under `toggles` and each span's percentiles over all nodes; (0, {}) if none ran."""
        by_node = self._by_setting.get((toggles, False)) or self._by_setting.get((toggles, True), {})
        nodes = list(by_node.values())
        if not nodes:
            return 0, {}
        found = {}
        cycles = sum(histograms[SPANS[0]].total() for histograms in nodes)
        for name in dict.fromkeys(name for histograms in nodes for name in histograms):
            whole: Counter[int] = Counter()
            for histograms in nodes:
                whole.update(histograms.get(name))
            found[name] = _percentiles(whole)
        return cycles, found


def _count(histograms: dict[str, Counter[int]], records: Sequence[CycleRecord]) -> None:
    times_ms = np.column_stack([[each.inclusive_ms for each in records], [each.untimed_ms for each in records]])
    for name, buckets_us in zip(SPANS, _buckets_us(times_ms.T), strict=True):
        histograms[name].update(buckets_us)
    own_ms: dict[str, list[float]] = {name: [] for name in list(histograms)[len(SPANS) :]}
    for record in records:
        ran = {span.name: span.inclusive_ms for span in record.own_spans}
        for name in ran:
            if name not in histograms and len(own_ms) < OWN_SPANS_MAX:
                histograms[name], own_ms[name] = Counter(), []
        for name, values_ms in own_ms.items():
            values_ms.append(ran.get(name, 0.0))
    for name, values_ms in own_ms.items():
        histograms[name].update(_buckets_us(np.array(values_ms)))


def _buckets_us(times_ms: NDArray[np.float64]) -> Any:
    """Round each time up to the top of its histogram bucket, in µs. Return nested lists shaped like `times_ms`."""
    values_us = np.clip(times_ms * 1e3 + 0.5, 0, LARGEST_US).astype(np.int64)
    bits = np.frexp(values_us)[1].astype(np.int64)
    return (values_us | ((1 << np.maximum(0, bits - _BITS)) - 1)).tolist()


def _percentiles(histogram: Counter[int]) -> Percentiles:
    buckets_us = sorted(histogram)
    counts_up_to = list(accumulate(histogram[bucket] for bucket in buckets_us))
    ranks = (int(percentile * counts_up_to[-1] / 100 + 0.5) for percentile in PERCENTILES)
    return Percentiles(*(buckets_us[bisect_left(counts_up_to, rank)] / 1e3 for rank in ranks))


# Latency of each span over time: for every second, counts of cycles by logarithmic bucket of inclusive time.

SECONDS_KEPT: Final = 240

BUCKETS_A_DECADE: Final = 10

DECADES: Final = 6

SMALLEST_MS: Final = 0.01

BUCKETS: Final = BUCKETS_A_DECADE * DECADES

COUNT_MAX: Final = 255


def bucket_ms(bucket: int) -> float:
    """Return a bucket's lower bound. The first and last buckets also hold all times outside the range."""
    return float(SMALLEST_MS * 10 ** (bucket / BUCKETS_A_DECADE))


@dataclass(frozen=True, slots=True)
class SpanHeat:
    """Data for one span's heat map: a latency histogram for each second.

    `counts` is uint8 [seconds, BUCKETS], oldest second first. Counts are capped at 255.
    """

    span: str
    counts: NDArray[np.uint8]


class LatencyHeat:
    """A latency histogram per span for each recent second. A span is counted only in cycles in which it ran.

    Cycles with uncompiled kernels are counted separately, and shown only if there are no others.
    """

    def __init__(self) -> None:
        self._counts = np.zeros((2, SECONDS_KEPT, len(NAMES), BUCKETS), np.uint8)
        """Histogram counts; the first axis separates compiled kernels from numpy."""
        self._last_second = 0
        self._spans = np.arange(len(NAMES))

    def add_all(self, records: Sequence[CycleRecord]) -> None:
        """Count each cycle in the second in which it began, unless that second is older than all retained ones."""
        for (second, is_numpy), run in groupby(
            records, lambda each: (each.started_ns // 10**9, each.numpy_kernels > 0)
        ):
            self._advance(second)
            if second <= self._last_second - SECONDS_KEPT:
                continue
            times_ms = np.array([each.inclusive_ms for each in run])
            decades = np.log10(np.maximum(times_ms, SMALLEST_MS) / SMALLEST_MS)
            cells = self._spans * BUCKETS + np.minimum(BUCKETS - 1, (decades * BUCKETS_A_DECADE).astype(np.int64))
            row = self._counts[int(is_numpy), second % SECONDS_KEPT]
            row[:] = np.minimum(
                COUNT_MAX, row + np.bincount(cells[times_ms > 0.0], minlength=row.size).reshape(row.shape)
            )

    def _advance(self, second: int) -> None:
        """Advance to `second`, clearing the rows that are reused for new seconds."""
        for fresh in range(max(self._last_second + 1, second - SECONDS_KEPT + 1), second + 1):
            self._counts[:, fresh % SECONDS_KEPT] = 0
        self._last_second = max(self._last_second, second)

    def of(self, span: str) -> SpanHeat:
        """Return a copy of one span's histograms. Raises KeyError for an unknown span."""
        if span not in NAMES:
            raise KeyError(span)
        order = (np.arange(SECONDS_KEPT) + self._last_second + 1) % SECONDS_KEPT
        compiled, in_numpy = self._counts
        counts = (compiled if compiled.any() else in_numpy)[order, NAMES.index(span)]
        counts.flags.writeable = False
        return SpanHeat(span, counts)
