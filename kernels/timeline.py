"""Exclusive times of overlapping spans: each instant is counted for exactly one span."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from kernels.step.declare import fills, kernel, reads


def span_times(
    starts: NDArray[np.int64], ends: NDArray[np.int64], spans: NDArray[np.int64], depths: NDArray[np.int64]
) -> NDArray[np.int64]:
    """Return int64[2, k] in nanoseconds: each span's exclusive time within one cycle, and the time that it was open.

    starts, ends: int64[m], nanoseconds, one interval per span call, starts <= ends; spans: int64[m], the index of each
    interval's span; depths: int64[k], each span's nesting depth. The exclusive times sum to the length of the union of
    all intervals. Each instant is attributed to the deepest open interval. Among equally deep ones it goes to the one
    that closes last, because its parent is waiting for that one (the critical path of a join).
    """
    times = np.zeros((3, len(depths)), np.int64)
    # Sorted here, because numba takes seconds to compile a sort.
    _share_out(starts, ends, spans, depths, starts.argsort(kind="stable"), np.empty(len(starts), np.int64), times)
    return times[:2]


@kernel("timeline", *[reads(1, np.int64)] * 5, fills(1, np.int64), fills(2, np.int64))
def _share_out(starts: Any, ends: Any, spans: Any, depths: Any, by_start: Any, active: Any, times: Any) -> None:
    """Fill `times` [3, spans]: row 0 with exclusive times, row 1 with total open times. Row 2 is scratch space."""
    m, n_active = len(starts), 0
    for upcoming in range(m):
        i = active[n_active] = by_start[upcoming]
        n_active += 1
        now, span = starts[i], spans[i]
        uncovered = max(now, times[2, span]) if times[1, span] else now
        if ends[i] > uncovered:
            times[1, span] += ends[i] - uncovered
            times[2, span] = ends[i]
        while upcoming + 1 == m or now < starts[by_start[upcoming + 1]]:
            kept, winner = 0, -1
            for a in range(n_active):
                i = active[a]
                if ends[i] <= now:
                    continue
                active[kept] = i
                kept += 1
                deeper = 1 if winner < 0 else depths[spans[i]] - depths[spans[winner]]
                if deeper > 0 or (deeper == 0 and ends[i] > ends[winner]):
                    winner = i
            n_active = kept
            if winner < 0:
                break
            until = ends[winner] if upcoming + 1 == m else min(ends[winner], starts[by_start[upcoming + 1]])
            times[0, spans[winner]] += until - now
            now = until
