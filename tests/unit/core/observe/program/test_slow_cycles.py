import pytest

from core.observe.program.messages import Evidence, WatchedCycle
from core.observe.program.slow_cycles import ProgramTracer, _through_workers
from core.timing.causes.timeline import ProcessTimelines
from core.timing.probe.agent.waits import Wait
from core.timing.probe.agent.watch import Pause
from tests.support.causes.evidence import MS, Thread


@pytest.mark.parametrize(("rival", "expected"), [("hog", ("gil", "bot:hog:9")), ("pool", ("lock_or_sleep", "bot:f:1"))])
def test_a_job_that_begins_late_waited_for_the_thread_that_computed(rival, expected):
    sample = {"wait": Wait.WORKER, "where": "bot:f:1", "rival": rival, "rival_where": "bot:hog:9"}
    cycle = Thread().step(blocked=50, others=50, **sample).step(blocked=2, others=2)
    worker = Thread(2, at_ms=50).step(cpu=2).pause(Pause.JOB, 2, "pool")
    timelines = ProcessTimelines(cycle.readings + worker.readings, worker.intervals)
    waiting, job = _through_workers(timelines.of_thread(1, 0, 52 * MS), timelines)
    assert (waiting.end_ns, waiting.label[:2], job.label[:3]) == (50 * MS, expected, ("computing", "", "pool"))


@pytest.mark.parametrize(
    ("job_ms", "others_ms", "expected"),
    [
        (170, 170, [("gil", 170), ("lock_or_sleep", 2)]),
        (200, 170, [("lock_or_sleep", 172)]),
        (170, 0, [("lock_or_sleep", 172)]),
    ],
    ids=["the job has just ended", "the job still runs", "no thread held up the watchdog"],
)
def test_a_late_sample_does_not_hide_the_wait_for_a_job(job_ms, others_ms, expected):
    cycle = Thread().step(blocked=172, others=others_ms, wakeups=2, wait=Wait.SLEEP, where="bot:f:2")
    worker = Thread(2).step(blocked=job_ms, others=others_ms, wakeups=34).pause(Pause.JOB, job_ms, "pool")
    timelines = ProcessTimelines(cycle.readings + worker.readings, worker.intervals)
    path = _through_workers(timelines.of_thread(1, 0, 172 * MS), timelines)
    assert [(each.label.cause, (each.end_ns - each.start_ns) // MS) for each in path] == expected


@pytest.mark.parametrize("stalled", [1, 4, 5, 6, 8])
def test_a_stall_is_explained_also_among_the_first_cycles_of_a_setting(stalled):
    tracer = ProgramTracer()
    thread = Thread()
    for number in range(1, 13):
        start_ns = thread.at_ms * MS
        thread.step(cpu=10)
        if number == stalled:
            thread.step(blocked=2_000, wait=Wait.SLEEP, where="bot:step:4").step()
        cycle = WatchedCycle(number, 1, start_ns, thread.at_ms * MS, int(number > 6), is_timed=True, is_detailed=True)
        tracer.take(Evidence([cycle], thread.readings, [], 0), earlier_cycles=0, last_cycle=12)
        thread.readings = []
    (slow,) = (each for each in tracer.traced if each.verdict)
    assert (slow.cycle, slow.ms, slow.usual_ms) == (stalled, 2_010, 10)
    assert (slow.verdict.cause, slow.verdict.where) == ("lock_or_sleep", "bot:step:4")
