import pytest

from core.probe.agent.waits import Wait
from core.probe.agent.watch import Pause
from core.profiling.slow_cycles import _through_workers
from core.tracing.causes.timeline import ProcessTimelines
from tests.support.causes.evidence import MS, Thread


@pytest.mark.parametrize(("rival", "expected"), [("hog", ("gil", "bot:hog:9")), ("pool", ("lock_or_sleep", "bot:f:1"))])
def test_a_job_that_begins_late_waited_for_the_thread_that_computed(rival, expected):
    sample = {"wait": Wait.WORKER, "where": "bot:f:1", "rival": rival, "rival_where": "bot:hog:9"}
    cycle = Thread().step(blocked=50, others=50, **sample).step(blocked=2, others=2)
    worker = Thread(2, at_ms=50).step(cpu=2).pause(Pause.JOB, 2, "pool")
    timelines = ProcessTimelines(cycle.readings + worker.readings, worker.intervals)
    waiting, job = _through_workers(timelines.of_thread(1, 0, 52 * MS), timelines)
    assert (waiting.end_ns, waiting.label[:2], job.label[:3]) == (50 * MS, expected, ("computing", "", "pool"))
