import os
import subprocess

import psutil
import pytest

from core.model.program import SampledLine
from core.observe.program.slowdowns.tracker import SlowdownTracker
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


def test_the_probes_wait_for_a_processor_is_not_the_programs(monkeypatch):
    readings = iter([{"7": (0, 0), "8": (0, 0)}, {"7": (10**9, 2 * 10**9), "8": (9 * 10**9, 90 * 10**9)}])
    monkeypatch.setattr("core.observe.program.slowdowns.gauges._scheduler_counters", lambda _: next(readings))
    tracker = SlowdownTracker()
    tracker.follow(os.getpid())
    tracker.read_gauges(0.0, probe_thread=8)
    tracker.read_gauges(100.0, probe_thread=8)
    assert (tracker.watch.gauges.running, tracker.watch.gauges.queueing) == pytest.approx((0.01, 0.02))


def test_an_ended_process_has_no_gauges():
    with subprocess.Popen(["true"]) as child:
        child.wait()
    assert gauges_of(child.pid) is None
