"""Measures how much processor time a cycle used, and how long it waited for a free processor."""

from __future__ import annotations

import os
import time
import weakref
from typing import Final

_SCHEDULER_STATISTICS: Final = "/proc/thread-self/schedstat"
"""Linux's file of a thread's nanoseconds on a CPU, nanoseconds in the run queue, and time slices. Not in psutil."""
_THREAD_STATISTICS: Final = "/proc/self/task/{}/schedstat"


def run_queue_s(native_id: int | None) -> float:
    """Return how long a thread of this process has waited for a free processor; 0 where the system does not say."""
    try:
        # This runs before each call of a strategy, so it avoids the cost of pathlib and of a buffer.
        with open(_THREAD_STATISTICS.format(native_id), "rb", buffering=0) as file:
            return int(file.read(96).split()[1]) / 1e9
    except OSError:
        return 0.0


class ProcessorClock:
    """Reads the processor time of this process, and the run-queue wait of the thread that created the clock."""

    def __init__(self) -> None:
        self._descriptor: int | None
        try:
            self._descriptor = os.open(_SCHEDULER_STATISTICS, os.O_RDONLY)
            weakref.finalize(self, os.close, self._descriptor)
        except OSError:
            self._descriptor = None
        self._cpu_ns = 0
        self._waited_ns: int | None = None
        self.lap()

    def lap(self) -> tuple[float, float | None]:
        """Return CPU time and run-queue wait since the last call, in ms. The wait is None if it is unavailable."""
        cpu_ns, waited_ns = time.process_time_ns(), None
        if self._descriptor is not None:
            _, waited, slices = os.pread(self._descriptor, 96, 0).split()
            # A kernel that keeps no statistics reports zeros.
            waited_ns = None if slices == b"0" else int(waited)
        cpu_ms = (cpu_ns - self._cpu_ns) / 1e6
        waited_ms = None if waited_ns is None or self._waited_ns is None else (waited_ns - self._waited_ns) / 1e6
        self._cpu_ns, self._waited_ns = cpu_ns, waited_ns
        return cpu_ms, waited_ms
