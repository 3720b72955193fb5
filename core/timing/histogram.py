"""A histogram of times, in the form that Prometheus expects."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate


class Histogram:
    def __init__(self, bounds_ms: Sequence[float]) -> None:
        """`bounds_ms` are the buckets' upper bounds in rising order. The last must be infinite."""
        self._bounds_ms = bounds_ms
        self._counts = [0] * len(bounds_ms)
        self.total_ms = 0.0

    def add(self, times_ms: Sequence[float]) -> None:
        self.total_ms += sum(times_ms)
        for time_ms in times_ms:
            self._counts[bisect_left(self._bounds_ms, time_ms)] += 1

    def cumulative_counts(self) -> dict[float, int]:
        """Return the number of times up to each bound."""
        return dict(zip(self._bounds_ms, accumulate(self._counts), strict=True))
