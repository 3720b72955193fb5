"""Finds the k nearest patterns exactly, without computing every distance.

Same convention as `kernels.dtw`. A lower bound rules out most patterns: LB_Keogh (Keogh & Ratanamahatana 2005) from the
window to the pattern's envelope and, the other way round, from the pattern to the window's envelope (Lemire 2009), with
exact first and last cells as in LB_Kim. It is taken over sums of `_SEGMENT` steps (piecewise aggregation), which makes
it a little weaker and much cheaper. Patterns then go through the vector kernel a block at a time, roughly in the order
of their bounds, until the bounds exceed the k-th best distance.

Each bound is lowered by more than its own and the distance's rounding errors, so the result is bit-exact.
"""

from __future__ import annotations

import functools
import math
from itertools import pairwise
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from kernels import numpy_dtw
from kernels.checks import checked, checked_band, read_only, shaped
from kernels.compiled import BORROWING, njit
from kernels.dtw_batch import block_distances, library_distances_batch, new_row, pack_patterns
from kernels.readiness import is_compiled
from kernels.simd import (
    LANES,
    SQUARE,
    aligned_zeros,
    load,
    maximum,
    multiply_add,
    splat,
    square_root,
    store,
    subtract,
    transpose,
)

_INFINITY: Final = np.float32(np.inf)
_ZERO: Final = np.float32(0.0)

_SEGMENT: Final = 4
"""Number of steps summed into one segment of a lower bound. The first and the last step are segments of their own."""

_ROUNDING: Final = 1e-6
"""Several times the relative error that one float32 operation adds."""

_BUCKETS: Final = 128
_SORTED_FRACTION: Final = 0.6
"""Lower bounds below this fraction of the mean bound are sorted into `_BUCKETS` buckets; larger ones seldom matter."""

_PRUNED_STEPS_MIN: Final = 16
"""Minimum window length for pruning; for shorter windows, computing all distances is cheaper than the bounds."""

_TOGETHER: Final = 8
"""Number of windows that share one pass over the library for their lower bounds; the library seldom fits in cache."""

_PART: Final = 8 * LANES
"""Number of patterns whose lower bounds are computed at a time, so that they stay in the processor's cache."""


class PackedLibrary(NamedTuple):
    """A pattern library prepared for the search at one band; made by `pack_library`."""

    patterns: NDArray[np.float32]
    """[patterns, steps]: the patterns before packing."""
    blocks: NDArray[np.float32]
    """The patterns in the layout of `pack_patterns`; also valid input for `library_distances_batch`."""
    band: int
    segments: NDArray[np.float32]
    """float32 [blocks, segments, 3, LANES]: each segment's sum of the pattern, its lower and its upper envelope,
    divided by the square root of the segment's length."""
    largest: float
    """The largest magnitude in `patterns`."""


def pack_library(patterns: NDArray[np.float32], band: int) -> PackedLibrary:
    """Pack `patterns` [patterns, steps] for `library_topk`. Raises ValueError as `pack_patterns`, or if band < 0."""
    blocks = pack_patterns(patterns)
    band = checked_band(band)
    lower, upper = pattern_envelopes(np.ascontiguousarray(patterns), band)
    parts, m = (blocks, pack_patterns(lower), pack_patterns(upper)), patterns.shape[1]
    edges = _segment_edges(m)
    segments = aligned_zeros(len(blocks), len(edges) - 1, len(parts), LANES)
    for segment, (first, stop) in enumerate(pairwise(edges)):
        for at, part in enumerate(parts):
            segments[:, segment, at] = part[:, first:stop].sum(axis=1, dtype=np.float64) / math.sqrt(stop - first)
    # Every warping path begins and ends in the corners, so these steps have no envelope.
    segments[:, (0, -1), 1:] = segments[:, (0, -1), :1]
    largest = float(max(patterns.max(), -patterns.min()))
    return PackedLibrary(np.ascontiguousarray(patterns), blocks, band, segments, largest)


@functools.lru_cache(maxsize=8)
def _segment_edges(m: int) -> NDArray[np.int64]:
    """Split a series of m steps into segments for the lower bound; return their start indices, followed by m."""
    return read_only(np.array(sorted({0, *range(1, m - 1, _SEGMENT), m - 1, m}), np.int64))


def library_topk(
    windows: NDArray[np.float32],
    library: PackedLibrary,
    k: int,
    band: int,
    hulls: NDArray[np.float32] | None = None,
) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
    """Return the k patterns nearest to each window, nearest first; ties go to the lower index.

    windows: float32 [q windows, m steps]; k: 1 to the number of patterns; band: as given to `pack_library`; hulls:
    float32 [q, 2, m], the windows' envelopes at that band if known (`kernels.dtw_sliding`), whose values are not
    verified. Returns indices and distances, each [q, k], identical to a stable sort of `library_distances_batch`.
    Raises ValueError on NaN, infinity, magnitudes above 1e15, wrong dtype, rank or shape, another band, or k out of
    range.
    """
    windows = checked("windows", windows, np.float32, 2)
    n, m = library.patterns.shape
    if windows.shape[1] != m:
        raise ValueError(f"windows have {windows.shape[1]} steps, the library's patterns {m}")
    if checked_band(band) != library.band:
        raise ValueError(f"the library is packed for band {library.band}, not {band}: pack it again")
    if not 1 <= k <= n:
        raise ValueError(f"k must lie between 1 and the {n} patterns of the library, got {k}")
    if hulls is not None and (hulls := shaped("hulls", hulls, np.float32, 3)).shape != (len(windows), 2, m):
        raise ValueError(
            f"hulls have shape {hulls.shape}; {len(windows)} windows of {m} steps need {(len(windows), 2, m)}"
        )
    if not is_compiled("dtw_topk_short" if m < _PRUNED_STEPS_MIN else "dtw_topk"):
        return numpy_dtw.nearest(library_distances_batch(windows, library.blocks, n, library.band), k)
    indices = np.empty((windows.shape[0], k), np.int64)
    distances = np.empty((windows.shape[0], k), np.float32)
    if m < _PRUNED_STEPS_MIN:
        _smallest(library_distances_batch(windows, library.blocks, n, library.band), indices, distances)
        return indices, distances
    if hulls is None:
        hulls = read_only(_hulls(windows, library.band))
    summaries = np.empty((len(windows), len(_segment_edges(m)), 3), np.float32)
    _summarise(windows, hulls, _segment_edges(m), library.largest, summaries)
    bounds = np.empty((min(_TOGETHER, len(windows)), len(library.blocks) * LANES), np.float32)
    block = aligned_zeros(m * LANES)
    # Read-only as well, like the library in `kernels.dtw_batch`, so that numba compiles `block_distances` only once.
    scratch = bounds, np.empty((3, n), np.uint32), np.empty(_BUCKETS, np.uint32), block, read_only(block)
    patterns, segments = read_only(library.patterns.reshape(-1)), read_only(library.segments.reshape(-1))
    _search(windows, summaries, patterns, segments, library.band, *scratch, indices, distances)
    return indices, distances


@njit(cache=True, nogil=True, **BORROWING)
def _summarise(windows: Any, hulls: Any, edges: Any, largest: float, summaries: Any) -> None:
    """Fill `summaries` [q, segments + 1, 3] with each window's per-segment sums, as in `PackedLibrary.segments`.

    The extra last row holds a factor and an offset that reduce a lower bound enough to allow for rounding errors. The
    offset grows with the largest magnitude in the data, and also covers squares that underflow.
    """
    q, m = windows.shape
    for w in range(q):
        peak = largest
        for segment in range(edges.size - 1):
            total = low = high = 0.0
            for i in range(edges[segment], edges[segment + 1]):
                total, low, high = total + windows[w, i], low + hulls[w, 0, i], high + hulls[w, 1, i]
                peak = max(peak, abs(windows[w, i]))
            if segment == 0 or segment == edges.size - 2:
                low = high = total
            root = math.sqrt(edges[segment + 1] - edges[segment])
            summaries[w, segment, 0] = total / root
            summaries[w, segment, 1] = low / root
            summaries[w, segment, 2] = high / root
        summaries[w, edges.size - 1, 0] = max(1.0 - _ROUNDING * m, 0.0)
        summaries[w, edges.size - 1, 1] = -(_ROUNDING * peak + 1e-18) * math.sqrt(m)


@njit(cache=True, nogil=True)
def _search(
    windows: Any,
    summaries: Any,
    patterns: Any,
    segments: Any,
    band: int,
    bounds: Any,
    order: Any,
    ends: Any,
    block: Any,
    same_block: Any,
    indices: Any,
    distances: Any,
) -> None:
    n, m, k = order.shape[1], windows.shape[1], distances.shape[1]
    row, out, starts = new_row(m), np.empty(LANES, np.float32), np.empty(LANES, np.int64)
    for w in range(windows.shape[0]):
        if w % _TOGETHER == 0:
            # A part of the library stays in the cache while several windows pass over it.
            for first in range(0, bounds.shape[1], _PART):
                for other in range(min(_TOGETHER, windows.shape[0] - w)):
                    _lower_bounds(summaries[w + other], segments, first, bounds[other, first : first + _PART])
        bound, best, best_indices = bounds[w % _TOGETHER], distances[w], indices[w]
        scale = _order_roughly(bound, order, ends)
        for place in range(k):
            best[place], best_indices[place] = _INFINITY, n
        p = 0
        while p < n:
            waiting = 0
            while p < n and waiting < LANES:
                candidate = order[0, p]
                p += 1
                if bound[candidate] <= best[k - 1]:
                    starts[waiting] = candidate * m
                    waiting += 1
                elif int(min(bound[candidate] * scale, _BUCKETS)) > best[k - 1] * scale:
                    p = n  # all later buckets lie beyond the k-th best too
            if not waiting:
                break
            for lane in range(waiting, LANES):
                starts[lane] = starts[0]
            _gather(patterns, m, starts, block)
            # With sorted candidates a block is seldom abandoned early, so checking would cost more than it saves.
            block_distances(windows[w], same_block, np.int64(0), band, row, out, _INFINITY)
            for lane in range(waiting):
                if out[lane] <= best[k - 1]:
                    _insert(best, best_indices, out[lane], starts[lane] // m)


@njit(cache=True, **BORROWING)
def _order_roughly(bound: Any, order: Any, ends: Any) -> float:
    """Fill order[0] with the pattern indices, roughly sorted by their lower `bound` (a counting sort into buckets).

    Return the scale: a pattern's bucket is int(bound * scale), capped at `_BUCKETS`. The other rows of `order`, and
    `ends`, are scratch space.
    """
    n, total = order.shape[1], 0.0
    samples = min(n, _BUCKETS)
    for sample in range(samples):
        total += bound[sample * (n // samples)]
    scale: float = _BUCKETS * samples / max(_SORTED_FRACTION * total, 1e-30)
    near, far = np.uint64(0), np.uint64(n - 1)
    for p in range(n):
        order[1, near] = order[0, far] = p  # without a branch, which would often be mispredicted
        is_near = np.uint64(bound[p] * scale < _BUCKETS)
        near, far = near + is_near, far + is_near - np.uint64(1)
    for bucket in range(_BUCKETS):
        ends[bucket] = 0
    for p in range(near):
        order[2, p] = int(bound[order[1, p]] * scale)
        ends[order[2, p]] += 1
    for bucket in range(1, _BUCKETS):
        ends[bucket] += ends[bucket - 1]
    for p in range(near):
        ends[order[2, p]] -= 1
        order[0, ends[order[2, p]]] = order[1, p]
    return scale


@njit(cache=True, nogil=True)
def _smallest(every: Any, indices: Any, distances: Any) -> None:
    n_windows, n = every.shape
    distances[:] = _INFINITY
    indices[:] = n
    for w in range(n_windows):
        for p in range(n):
            _insert(distances[w], indices[w], every[w, p], p)


@njit(cache=True, **BORROWING)
def _insert(values: Any, indices: Any, value: float, index: int) -> None:
    """Insert `value` and `index` into the sorted arrays of the k smallest values; ties go to the lower index."""
    p = values.size - 1
    if value > values[p] or (value == values[p] and index > indices[p]):
        return
    while p > 0 and (values[p - 1] > value or (values[p - 1] == value and indices[p - 1] > index)):
        values[p] = values[p - 1]
        indices[p] = indices[p - 1]
        p -= 1
    values[p] = value
    indices[p] = index


@njit(cache=True, **BORROWING)
def _gather(patterns: Any, m: int, starts: Any, block: Any) -> None:
    """Copy the patterns that begin at `starts` [LANES] of the flat library into one block."""
    for lane in range(0, LANES, SQUARE):
        for step in range(0, m, SQUARE):
            column = min(step, m - SQUARE)  # the last square may overlap the one before
            transpose(patterns, starts, lane, column, block, column * LANES + lane)


@njit(cache=True, **BORROWING)
def _lower_bounds(summary: Any, segments: Any, first: int, bounds: Any) -> None:
    """Fill `bounds` with lower bounds on the DTW distance from one window to the patterns from index `first` on."""
    count = summary.shape[0] - 1
    zero = splat(_ZERO)
    for lane in range(0, bounds.size, LANES):
        to_pattern = to_window = zero
        for segment in range(count):
            at = ((first + lane) * count + segment * LANES) * 3
            q, y = splat(summary[segment, 0]), load(segments, at)
            out = maximum(subtract(load(segments, at + LANES), q), subtract(q, load(segments, at + 2 * LANES)))
            out = maximum(out, zero)
            to_pattern = multiply_add(out, out, to_pattern)
            out = maximum(subtract(splat(summary[segment, 1]), y), subtract(y, splat(summary[segment, 2])))
            out = maximum(out, zero)
            to_window = multiply_add(out, out, to_window)
        bound = square_root(maximum(to_pattern, to_window))
        store(bounds, lane, maximum(multiply_add(bound, splat(summary[count, 0]), splat(summary[count, 1])), zero))


@njit(cache=True)
def envelope(series: Any, band: int, lower: Any, upper: Any) -> None:
    """Fill `lower` and `upper` [m] with the minimum and maximum of series[i - band .. i + band], without checks."""
    m = series.size
    for i in range(m):
        low = high = series[i]
        for j in range(max(0, i - band), min(m, i + band + 1)):
            low = min(low, series[j])
            high = max(high, series[j])
        lower[i] = low
        upper[i] = high


@njit(cache=True)
def _hulls(windows: Any, band: int) -> Any:
    """Return the lower and upper envelope of each window, float32 [windows, 2, steps]."""
    q, m = windows.shape
    hulls = np.empty((q, 2, m), np.float32)
    for w in range(q):
        envelope(windows[w], band, hulls[w, 0], hulls[w, 1])
    return hulls


def pattern_envelopes(patterns: NDArray[Any], band: int) -> tuple[NDArray[Any], NDArray[Any]]:
    """Return the lower and upper `envelope` of every pattern, computed in numpy in O(log band) passes."""
    m = patterns.shape[1]
    band = min(band, m - 1)
    width = 2 * band + 1
    padding = ((0, 0), (band, band))
    lower = np.pad(patterns, padding, constant_values=np.inf)
    upper = np.pad(patterns, padding, constant_values=-np.inf)
    reach = 1
    while 2 * reach <= width:
        lower = np.minimum(lower[:, :-reach], lower[:, reach:])
        upper = np.maximum(upper[:, :-reach], upper[:, reach:])
        reach *= 2
    last = width - reach
    return np.minimum(lower[:, :m], lower[:, last : last + m]), np.maximum(upper[:, :m], upper[:, last : last + m])
