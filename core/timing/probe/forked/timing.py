"""Time two functions on the same call, alternately in one process."""

from __future__ import annotations

import contextlib
import math
import os
import resource
from collections.abc import Callable, Sequence
from time import perf_counter_ns, thread_time_ns
from types import CodeType, FunctionType
from typing import Any

ROUNDS_NS = 10_000_000
"""Timing rounds, each of which calls both functions, are repeated until they have taken this long in total."""
ROUNDS_MAX = 30
BATCH_NS = 50_000
SLOW_NS = 200_000_000
"""A round that takes this long is not repeated."""

_THREAD = getattr(resource, "RUSAGE_THREAD", resource.RUSAGE_SELF)


class Stopwatch:
    """Times calls, excluding time spent waiting for a CPU, so that a busy machine does not distort the results."""

    def __init__(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self._args, self._kwargs = args, kwargs
        self._schedstat = None
        with contextlib.suppress(OSError):
            self._schedstat = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
        self._overhead_ns = min(-perf_counter_ns() + perf_counter_ns() for _ in range(20))

    def time(self, function: Callable[..., Any], calls: int = 1) -> tuple[float, Any]:
        """Call `function`, and return the time per call in nanoseconds and the last result."""
        args, kwargs, repeats = self._args, self._kwargs, iter(range(calls))
        sleeps, queued_ns, cpu_ns = resource.getrusage(_THREAD).ru_nvcsw, self._queued_ns(), thread_time_ns()
        began_ns = perf_counter_ns()
        for _ in repeats:
            result = function(*args, **kwargs)
        wall_ns = perf_counter_ns() - began_ns - self._overhead_ns
        busy_ns = thread_time_ns() - cpu_ns
        if resource.getrusage(_THREAD).ru_nvcsw != sleeps:
            # The function slept or waited for a thread, which is part of its time.
            busy_ns = max(busy_ns, wall_ns - (self._queued_ns() - queued_ns))
        return max(1.0, min(wall_ns, busy_ns) / calls), result

    def _queued_ns(self) -> int:
        return 0 if self._schedstat is None else int(os.pread(self._schedstat, 128, 0).split()[1])


def time_both(
    watch: Stopwatch,
    functions: Sequence[Callable[..., Any]],
    restore: Callable[[], None],
    describe: Callable[[Any], Any],
    is_pure: bool,
) -> tuple[list[float], list[Any]]:
    """Call two functions in A B B A or B A A B order. Return the typical time and the first result of each.

    If the functions change nothing, short calls are timed in batches, which hides the cost of the clock.
    """
    order = [0, 1] if os.urandom(1)[0] & 1 else [1, 0]
    times: list[list[float]] = [[], []]
    calls = [1, 1]
    results = [None, None]
    began_ns = thread_time_ns()
    for rounds in range(1, ROUNDS_MAX + 1):
        for index in order:
            restore()
            time_ns, result = watch.time(functions[index], calls[index])
            times[index].append(time_ns)
            if is_pure:
                calls[index] = max(1, int(BATCH_NS / min(times[index])))
            if rounds == 1:
                # Describe it now: the result may be an argument, which the next restore changes.
                results[index] = describe(result)
            del result
        order.reverse()
        called_ns = sum(map(sum, times))
        if called_ns > SLOW_NS or (rounds % 2 == 0 and max(called_ns, thread_time_ns() - began_ns) > ROUNDS_NS):
            break
    # A processor's speed drifts within milliseconds, so the ratio is taken within each round.
    ratio = _median([first / second for first, second in zip(*times)])
    middle_ns = (_median(times[0]) * _median(times[1])) ** 0.5
    return [middle_ns * ratio**0.5, middle_ns / ratio**0.5], results


def _median(values: list[float]) -> float:
    """Return the median on a logarithmic scale, which treats a ratio and its inverse alike."""
    ordered = sorted(values)
    return math.sqrt(ordered[len(ordered) // 2] * ordered[(len(ordered) - 1) // 2])


def forget_specialisation(functions: Sequence[FunctionType]) -> None:
    """Give each function a new copy of its code, so that neither has a head start from bytecode specialisation."""
    for function in functions:
        function.__code__ = _fresh(function.__code__)


def _fresh(code: CodeType) -> CodeType:
    return code.replace(co_consts=tuple(_fresh(each) if type(each) is CodeType else each for each in code.co_consts))
