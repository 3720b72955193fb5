"""The time limit of a virtual test, which leaves out the time that a busy or paused machine withholds from it."""

from __future__ import annotations

import signal
from time import process_time

import pytest
from pytest_timeout import is_debugging

from tests.support.virtual.scheduler import Scheduler

CHECKS = 20
"""How often the limit is checked before it ends a test on an idle machine."""
BLOCKED_CPU_S = 0.002
"""A test that used less CPU time than this between two checks is taken to be blocked, such as on a real lock."""


class TimeLimit:
    """Counts CPU time, and the intervals in which the test was blocked. A long pause counts as one interval at most."""

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
        self._interval_s = limit_s / CHECKS
        self._used_s = 0.0
        self._last_cpu_s = process_time()
        self._scheduler: Scheduler | None = None

    def start(self) -> None:
        signal.signal(signal.SIGALRM, self._check)
        signal.setitimer(signal.ITIMER_REAL, self._interval_s, self._interval_s)

    def cancel(self) -> None:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        self._scheduler = None

    def watch(self, scheduler: Scheduler) -> None:
        """Raise the failure in the test's own thread too. A virtual process would catch it, or just be restarted."""
        self._scheduler = scheduler

    def _check(self, *signal_details: object) -> None:
        cpu_s = process_time() - self._last_cpu_s
        self._last_cpu_s += cpu_s
        self._used_s += self._interval_s if cpu_s < BLOCKED_CPU_S else cpu_s
        if self._used_s < self._limit_s or is_debugging():
            return
        self._used_s = 0.0  # The test needs time to clean up.
        if self._scheduler is not None:
            self._scheduler.call_at(self._scheduler.now_s, self._fail)
        self._fail()

    def _fail(self) -> None:
        pytest.fail(f"Timeout: the test computed or was blocked for more than {self._limit_s:g} s")
