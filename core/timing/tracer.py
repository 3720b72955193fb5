"""Times the spans of one trading cycle, and turns the intervals into the arrays of a `CycleRecord`.

While a cycle runs, the tracer only appends (span, start, end); the totals are computed once, when it ends. Encoding and
sending run on the same thread while the cycle waits for votes, so they overlap waiting spans of equal depth.
`kernels.timeline.span_times` describes which span such time is attributed to.
"""

from __future__ import annotations

import time
from contextlib import AbstractContextManager
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.records import OwnSpan
from core.model.spans import DEPTH, INDEX, NAMES, ROOT
from net.frozen import dataclass

_ROOT: Final = INDEX[ROOT]
_COORDINATION: Final = INDEX["quic_coordination"]
_SERIALIZATION: Final = INDEX["quic_message_serialization"]
_SEND: Final = INDEX["quic_network_send"]
_DEPTH_ARRAY: Final = np.array(DEPTH, np.int64)
# Encoding and sending use the CPU while their sibling spans only wait, so they rank one level deeper.
_DEPTH_ARRAY[[_SERIALIZATION, _SEND]] += 1


@dataclass(frozen=True, slots=True)
class CycleTimes:
    """The times of one cycle in milliseconds. Each array has one value per span of `core.model.spans.NAMES`."""

    wall_ms: float
    untimed_ms: float
    count: NDArray[np.int64]
    inclusive_ms: NDArray[np.float64]
    exclusive_ms: NDArray[np.float64]
    background_ms: NDArray[np.float64]
    own_spans: tuple[OwnSpan, ...] = ()


class Span:
    """One open interval; close it once, by `close()` or by leaving the `with` block."""

    __slots__ = ("_index", "_start_ns", "_tracer", "count")

    def __init__(self, tracer: CycleTracer, index: int) -> None:
        self._tracer = tracer
        self._index = index
        self.count = 1
        self._start_ns = time.perf_counter_ns()

    def __enter__(self) -> Span:
        return self

    def close(self, *_: object) -> None:
        tracer = self._tracer
        if self._start_ns >= tracer._began_ns:
            tracer._intervals += self._index, self._start_ns, time.perf_counter_ns()
            tracer._counts[self._index] += self.count

    __exit__ = close


class _Untimed(Span):
    """Stands in for a span while the timers are off: reads no clock and keeps nothing."""

    __slots__ = ()

    def __init__(self) -> None:
        self.count = 0

    def close(self, *_: object) -> None:
        return

    __exit__ = close


class _Coordination(Span):
    __slots__ = ()

    def __enter__(self) -> Span:
        self._tracer._coordinating += 1
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
        self._tracer._coordinating -= 1


_UNTIMED: Final = _Untimed()


class CycleTracer:
    """Collects the intervals of the running cycle. There is one per node; it is not thread-safe.

    With `timing` off it records only the cycle's start and end, so that the timers' overhead can be measured.
    """

    def __init__(self) -> None:
        self.timing = True
        self._intervals: list[int] = []
        """A flat list of the span index, start and end of each closed interval."""
        self._counts = [0] * len(NAMES)
        self._background_ns = [0] * len(NAMES)
        self._began_ns = 0
        self._coordinating = 0
        self.last_intervals: tuple[int, int, tuple[tuple[int, int, int], ...]] = (0, 0, ())
        """The last finished cycle's start, end, and (span index, start, end) of each interval, in ns."""
        self.last_own: tuple[tuple[str, int, int], ...] = ()
        """(name, start, end) in ns of the spans given to `add_own` in the running or last finished cycle."""

    def begin(self, start_ns: int | None = None) -> int:
        """Start a cycle at `start_ns` (`perf_counter_ns`; default: now) and return that time.

        Earlier spans are dropped. If `start_ns` is the previous cycle's end, the time since then belongs to the new
        cycle, but to no span.
        """
        self._intervals.clear()
        self._counts = [0] * len(NAMES)
        self.last_own = ()
        self._began_ns = time.perf_counter_ns() if start_ns is None else start_ns
        return self._began_ns

    def span(self, name: str) -> Span:
        return Span(self, INDEX[name]) if self.timing else _UNTIMED

    def timed(self, name: str, start_ns: int, count: int = 1) -> int:
        """Record a span from `start_ns` until now, and return its end for use as the next span's start.

        This is cheaper than `span`: one function call instead of four. Pass `count` 0 for part of an operation that is
        counted elsewhere.
        """
        if not self.timing:
            return start_ns
        index, end_ns = INDEX[name], time.perf_counter_ns()
        if start_ns >= self._began_ns:
            self._intervals += index, start_ns, end_ns
            self._counts[index] += count
        return end_ns

    def coordination(self) -> AbstractContextManager[object]:
        """Open the `quic_coordination` span. While it is open, `serialized` and `sent` record child spans of it."""
        return _Coordination(self, _COORDINATION) if self.timing else _UNTIMED

    def add_own(self, intervals: tuple[tuple[str, int, int], ...]) -> None:
        """Record the intervals of the user's strategy, and of its parts, which are named `STRATEGY/PART`."""
        if self.timing:
            self.last_own = intervals

    def serialized(self, start_ns: int, end_ns: int) -> None:
        """Record the time spent encoding or decoding a message or a payload, but only while `coordination` is open."""
        if self._coordinating and start_ns >= self._began_ns:
            self._intervals += _SERIALIZATION, start_ns, end_ns
            self._counts[_SERIALIZATION] += 1

    def sent(self, start_ns: int, end_ns: int) -> None:
        """Record the time spent passing messages to QUIC and the socket, but only while `coordination` is open."""
        if self._coordinating and start_ns >= self._began_ns:
            self._intervals += _SEND, start_ns, end_ns
            self._counts[_SEND] += 1

    def background(self, name: str, elapsed_ns: int) -> None:
        """Record the duration of background work that an earlier cycle started. It adds to no cycle's wall time."""
        self._background_ns[INDEX[name]] += elapsed_ns

    def finish(self, end_ns: int | None = None) -> tuple[int, CycleTimes]:
        """End the cycle, and return its end (`perf_counter_ns`) and its times."""
        if end_ns is None:
            end_ns = time.perf_counter_ns()
        from kernels.timeline import span_times  # commands that only measure the timer's cost must not load numba

        flat, wall_ns = self._intervals, end_ns - self._began_ns
        self.last_intervals = (self._began_ns, end_ns, tuple(zip(flat[::3], flat[1::3], flat[2::3], strict=True)))
        table = np.array(flat, np.int64)
        times_ns = span_times(table[1::3], np.minimum(table[2::3], end_ns), table[::3], _DEPTH_ARRAY)
        times_ns[1, _ROOT], self._counts[_ROOT] = wall_ns, 1
        times_ms = times_ns / 1e6
        background_ms = np.array(self._background_ns, np.float64) / 1e6
        self._background_ns = [0] * len(NAMES)
        return end_ns, CycleTimes(
            wall_ms=wall_ns / 1e6,
            untimed_ms=(wall_ns - sum(times_ns[0].tolist())) / 1e6,
            count=np.array(self._counts, np.int64),
            inclusive_ms=times_ms[1],
            exclusive_ms=times_ms[0],
            background_ms=background_ms,
            own_spans=own_spans(self.last_own) if self.last_own else (),
        )


def own_spans(intervals: tuple[tuple[str, int, int], ...]) -> tuple[OwnSpan, ...]:
    """Total the (name, start, end) `intervals` by name: call count, inclusive time and exclusive time, in ms."""
    counts: dict[str, int] = {}
    inclusive: dict[str, int] = {}
    exclusive: dict[str, int] = {}
    around: list[tuple[str, int]] = []
    for name, start_ns, end_ns in sorted(intervals, key=lambda each: (each[1], -each[2])):
        while around and around[-1][1] <= start_ns:
            around.pop()
        counts[name] = counts.get(name, 0) + 1
        inclusive[name] = inclusive.get(name, 0) + end_ns - start_ns
        exclusive[name] = exclusive.get(name, 0) + end_ns - start_ns
        if around:
            exclusive[around[-1][0]] -= end_ns - start_ns
        around.append((name, end_ns))
    return tuple(OwnSpan(name, counts[name], inclusive[name] / 1e6, exclusive[name] / 1e6) for name in counts)


def timer_cost_ns(repeats: int = 2000) -> float:
    """Return the median cost of opening and closing one span on this machine, which is shown with every profile."""
    tracer = CycleTracer()
    costs = []
    for _ in range(repeats // 100):
        tracer.begin()
        start = time.perf_counter_ns()
        for _ in range(100):
            tracer.span(ROOT).close()
        costs.append((time.perf_counter_ns() - start) / 100)
    return float(np.median(costs))
