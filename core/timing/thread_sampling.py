"""Adds a worker thread to the profiles that are running in its process. Importing this loads no profiler."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeAlias, TypeVar

INTERVAL_S: Final = 0.0002
"""A block shorter than the interval yields no sample, and many strategies take less than a millisecond."""
FULL_SAMPLING_NS: Final = 150_000_000
"""How long an event loop in one profile, or a worker in one job, may work under pyinstrument's hook without a rest."""
OUTSIDE_INTERVAL_S: Final = 0.005

Sample: TypeAlias = tuple[list[str], float]
"""A sampled stack, outermost frame first, and the seconds attributed to it."""
TimedSample: TypeAlias = tuple[list[str], float, int]
"""A `Sample`, and its end in ns on the machine's monotonic clock."""
running_profiles: Final[list[list[TimedSample]]] = []
"""For each running profile, the samples from other threads."""
_Result = TypeVar("_Result")


class _JobSampler:
    """Samples the thread that creates it: first with pyinstrument's hook, which slows it, then from another thread."""

    def __init__(self) -> None:
        from pyinstrument import stack_sampler  # The running profile has loaded it.

        self._build_stack = stack_sampler.build_call_stack
        self._hook = stack_sampler.get_stack_sampler()
        self._thread_id = threading.get_ident()
        self._samples: list[TimedSample] = []
        self._has_ended = threading.Event()
        self._is_hooked = True
        self._start_ns = time.perf_counter_ns()
        self._last_ns = self._start_ns
        self._hook.subscribe(self._add_own, desired_interval=INTERVAL_S, use_async_context=False)

    def stop(self) -> list[TimedSample]:
        self._unhook()
        self._has_ended.set()
        return self._samples[:]

    def _add_own(self, stack: list[str], *_: object) -> None:
        self._add(stack)
        if self._is_hooked and self._last_ns - self._start_ns > FULL_SAMPLING_NS:
            self._running_hook = sys.getprofile()  # The hook is calling this method, so it must outlive its removal.
            self._unhook()
            threading.Thread(target=self._sample_from_outside, name="job sampler", daemon=True).start()

    def _sample_from_outside(self) -> None:
        while not self._has_ended.wait(OUTSIDE_INTERVAL_S):
            self._add(self._build_stack(sys._current_frames().get(self._thread_id), "", None))

    def _add(self, stack: list[str]) -> None:
        now_ns = time.perf_counter_ns()
        self._samples.append((stack, (now_ns - self._last_ns) / 1e9, now_ns))
        self._last_ns = now_ns

    def _unhook(self) -> None:
        if self._is_hooked:
            self._is_hooked = False
            self._hook.unsubscribe(self._add_own)


@contextmanager
def sampled_thread() -> Iterator[None]:
    """Sample the code in the `with` block, and add the samples to the running profile, if there is one.

    Worker threads need this, because pyinstrument samples only the thread that started it.
    """
    if not running_profiles:
        yield
        return
    sampler = _JobSampler()
    try:
        yield
    finally:
        timed = sampler.stop()
        for samples in running_profiles[:]:
            samples += timed


def sampled(work: Callable[[], _Result]) -> Callable[[], _Result]:
    """Return `work`, wrapped in `sampled_thread` if a profile is running."""
    return sampled_thread()(work) if running_profiles else work
