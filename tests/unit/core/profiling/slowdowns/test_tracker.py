import os
import subprocess

import psutil
import pytest

from core.model.program import SampledLine
from core.profiling.slowdowns.tracker import SlowdownTracker
from tests.support.profiling.simulated_run import TREE, SimulatedRun, ramp


def test_a_slowdown_names_its_untimed_callee_and_outlives_its_process():
    tracker = SlowdownTracker()
    SimulatedRun(score_ms=ramp(2, 60), cycles=100).slowdowns(tracker.watch)
    tracker.review(TREE, [SampledLine("score", 7, "bot:rows", 0.9)])
    tracker.follow(os.getpid())
    tracker.review(TREE, [])
    assert [(each.stage, each.inside, each.mostly_in) for each in tracker.found] == [("score", "signals", "bot:rows")]


def gauges_of(pid):
    tracker = SlowdownTracker()
    tracker.follow(pid)
    tracker.read_gauges(1.0)
    tracker.read_gauges(2.0)
    return tracker.watch.gauges


def test_the_memory_of_a_running_process_is_read():
    assert gauges_of(os.getpid()).memory_bytes == pytest.approx(psutil.Process().memory_info().rss, rel=0.2)


def test_an_ended_process_has_no_gauges():
    with subprocess.Popen(["true"]) as child:
        child.wait()
    assert gauges_of(child.pid) is None
