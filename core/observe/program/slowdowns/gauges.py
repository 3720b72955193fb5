"""Reads a program's memory and its competition for processors. It does so from outside, at no cost to the program."""

from __future__ import annotations

import contextlib
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil

from core.model.cores import usable_cores

FIRST_INTERVAL_S: Final = 0.2
FIRST_READINGS: Final = 150
"""Number of readings at the short interval, which a run of a few seconds needs."""
INTERVAL_S: Final = 1.0
THREADS_MAX: Final = 500
ROUNDING_S: Final = 0.02
"""The CPU time of a whole process is counted in clock ticks, so it can lag this far behind that of its threads."""


@dataclass(frozen=True, slots=True)
class Gauges:
    """The state of a program since the previous reading. On Linux, the probe's thread is left out."""

    memory_bytes: int
    """The resident memory of the measured process."""
    running: float
    """The mean number of threads that were on a processor, in the process and its children."""
    queueing: float
    """The mean number of those threads that waited for a processor."""
    own_running: float
    """An upper bound of the part of `running` that is not due to children."""
    is_stopped: bool = False
    """Whether a signal had suspended the process, which is how tools such as cpulimit throttle it."""


class GaugeReader:
    """Reads the gauges of one process."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._readings = 0
        self._read_s = 0.0
        self._own_s = 0.0
        self._ended_children_s = 0.0
        self._unseen_s = -ROUNDING_S
        self._threads: dict[str, tuple[int, int]] = {}

    def read_if_due(self, now_s: float, probe_thread: int = 0) -> Gauges | None:
        """Return new gauges; None at the first call, if none are due, or if the process cannot be read."""
        elapsed_s = now_s - self._read_s
        if self._readings and elapsed_s < (FIRST_INTERVAL_S if self._readings < FIRST_READINGS else INTERVAL_S):
            return None
        try:
            process = psutil.Process(self._pid)
            with process.oneshot():
                memory_bytes = process.memory_info().rss
                times = process.cpu_times()
                is_stopped = process.status() == psutil.STATUS_STOPPED
        except (psutil.Error, OverflowError):
            return None
        ran_s, probe_ran_s, queued_per_s = self._scheduled(str(probe_thread))
        own_s = times.user + times.system - self._own_s
        ended_children_s = times.children_user + times.children_system - self._ended_children_s
        self._own_s += own_s
        self._ended_children_s += ended_children_s
        self._read_s = now_s
        self._readings += 1
        if self._readings == 1 or not memory_bytes:
            return None
        running = (ran_s + self._of_ended_threads(own_s + ended_children_s - ran_s - probe_ran_s)) / elapsed_s
        return Gauges(
            memory_bytes,
            running=running,
            queueing=running * queued_per_s,
            own_running=min((own_s + ROUNDING_S) / elapsed_s, running),
            is_stopped=is_stopped,
        )

    def _of_ended_threads(self, unseen_s: float) -> float:
        """Return the CPU seconds that no living thread accounts for. Rounding errors cancel out between the calls."""
        total_s = max(self._unseen_s + unseen_s, -ROUNDING_S)
        self._unseen_s = min(total_s, 0.0)
        return max(total_s, 0.0)

    def _scheduled(self, probe_thread: str) -> tuple[float, float, float]:
        """Return the seconds that the program and the probe ran since the last call, and the program's wait per second.

        The probe wakes often, above all in slow cycles, so it can queue far longer than a program that mostly waits.
        """
        before = self._threads
        self._threads = _scheduler_counters(self._pid)
        if not self._threads:
            return 0.0, 0.0, max(psutil.getloadavg()[0] / usable_cores() - 1, 0.0)
        ran_ns = probe_ran_ns = queued_ns = 0
        for thread, (total_ran_ns, total_queued_ns) in self._threads.items():
            ran_before_ns, queued_before_ns = before.get(thread, (0, 0))
            if thread == probe_thread:
                probe_ran_ns = total_ran_ns - ran_before_ns
                continue
            ran_ns += max(total_ran_ns - ran_before_ns, 0)
            queued_ns += max(total_queued_ns - queued_before_ns, 0)
        return ran_ns / 1e9, probe_ran_ns / 1e9, queued_ns / ran_ns if ran_ns else 0.0


def _scheduler_counters(pid: int) -> dict[str, tuple[int, int]]:
    """Return the ns that each thread of a process and its descendants has run and queued. Only Linux reports them."""
    found: dict[str, tuple[int, int]] = {}
    pending = [str(pid)]
    while pending and len(found) < THREADS_MAX:
        process = pending.pop()
        folder = Path("/proc", process, "task")
        with contextlib.suppress(OSError):
            for thread in os.listdir(folder)[: THREADS_MAX - len(found)]:
                with contextlib.suppress(OSError, ValueError):
                    ran_ns, queued_ns, _ = map(int, (folder / thread / "schedstat").read_bytes().split())
                    found[thread] = ran_ns, queued_ns
            pending += (folder / process / "children").read_text(encoding="ascii").split()
    return found
