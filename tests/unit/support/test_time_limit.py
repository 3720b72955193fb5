"""The time limit of a virtual test ends a test that hangs, but not one that the machine holds up."""

from __future__ import annotations

import contextlib
import signal
import time

import pytest

from tests.support.virtual import time_limit
from tests.support.virtual.processes import Globals
from tests.support.virtual.stand_ins import RUNNING_MACHINE

LIMIT_S = 300
pytestmark = [pytest.mark.slow, pytest.mark.virtual, pytest.mark.timeout(LIMIT_S)]


def pass_intervals(count: int, cpu_s: float) -> None:
    """Act as if the timer fired `count` times, and the test got `cpu_s` of CPU time before each."""
    began_s = time_limit.process_time()
    readings = (began_s + cpu_s * number for number in range(1, 2 * count + 1))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time_limit, "process_time", lambda: next(readings))
        for _ in range(count):
            signal.raise_signal(signal.SIGALRM)


def test_a_starved_test_may_take_ten_times_its_limit():
    pass_intervals(10 * time_limit.CHECKS, cpu_s=0.1)


def test_a_blocked_test_fails():
    with pytest.raises(pytest.fail.Exception, match="Timeout"):
        pass_intervals(time_limit.CHECKS + 1, cpu_s=0.0)


def test_a_process_that_computes_too_long_cannot_swallow_the_failure():
    def main():
        with contextlib.suppress(BaseException):
            pass_intervals(1, cpu_s=LIMIT_S)

    RUNNING_MACHINE.get().start("busy", main, Globals.current())
    with pytest.raises(pytest.fail.Exception, match="Timeout"):
        time.sleep(10)
