"""Adds a strategy's thread to a running profile (`core.tracing.sampling`). Importing this loads no profiler."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, TypeAlias

INTERVAL_S: Final = 0.0002
"""A block shorter than the interval yields no sample, and many strategies take less than a millisecond."""

Sample: TypeAlias = tuple[list[str], float]
"""A sampled stack, outermost frame first, and the seconds attributed to it."""
running_profiles: Final[list[list[Sample]]] = []
"""For each running profile, the samples from other threads."""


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
    try:
        yield
    finally:
        records = profiler.stop().frame_records
        for samples in running_profiles[:]:
            samples += records
