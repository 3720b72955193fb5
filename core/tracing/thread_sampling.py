"""Adds a worker thread to the profiles that are running in its process. Importing this loads no profiler."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeAlias, TypeVar

INTERVAL_S: Final = 0.0002
"""A block shorter than the interval yields no sample, and many strategies take less than a millisecond."""

Sample: TypeAlias = tuple[list[str], float]
"""A sampled stack, outermost frame first, and the seconds attributed to it."""
TimedSample: TypeAlias = tuple[list[str], float, int]
"""A `Sample`, and its end in ns on the machine's monotonic clock."""
running_profiles: Final[list[list[TimedSample]]] = []
"""For each running profile, the samples from other threads."""
_Result = TypeVar("_Result")


@contextmanager
def sampled_thread() -> Iterator[None]:
    """Sample the code in the `with` block, and add the samples to the running profile, if there is one.

    Worker threads need this, because pyinstrument samples only the thread that started it.
    """
    if not running_profiles:
        yield
        return
    from pyinstrument import Profiler  # The running profile has loaded it.

    profiler = Profiler(interval=INTERVAL_S, async_mode="disabled")
    profiler.start()
    end_ns = time.perf_counter_ns()
    try:
        yield
    finally:
        timed: list[TimedSample] = []
        for stack, seconds in profiler.stop().frame_records:
            end_ns += round(seconds * 1e9)
            timed.append((stack, seconds, end_ns))
        for samples in running_profiles[:]:
            samples += timed


def sampled(work: Callable[[], _Result]) -> Callable[[], _Result]:
    """Return `work`, wrapped in `sampled_thread` if a profile is running."""
    return sampled_thread()(work) if running_profiles else work
