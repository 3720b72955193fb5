from __future__ import annotations

import random
from collections import Counter
from itertools import pairwise

import pytest
from msgspec.structs import replace

from core.timing.causes.timeline import clipped, thread_timeline
from core.timing.probe.agent.waits import Wait
from core.timing.probe.agent.watch import Pause
from tests.support.causes.evidence import MS, Thread


def times_ms(thread):
    found = Counter()
    for start_ns, end_ns, label in thread_timeline(thread.readings, thread.intervals, thread.number):
        found[" ".join(filter(None, label[:3]))] += (end_ns - start_ns) / MS
    return dict(found)


@pytest.mark.parametrize(
    ("wait", "cause"),
    [(Wait.DISK, "disk"), (Wait.NETWORK, "network"), (Wait.SLEEP, "lock_or_sleep"), (Wait.UNKNOWN, "unknown")],
)
def test_blocked_time_takes_cause_and_place_from_the_samples(wait, cause):
    thread = Thread().step(2, 8, wait=wait, where="bot:f:1").step(0, 10, wait=wait, where="bot:f:1").step(1, 4)
    assert times_ms(thread) == {"computing": 3, f"{cause} bot:f:1": 22}


def test_blocked_time_without_a_sample_is_unknown():
    assert times_ms(Thread().step(2, 6, 1)) == {"computing": 2, "unknown": 6, "cpu_queue": 1}


def test_a_wait_for_a_processor_counts_from_its_beginning_although_the_kernel_reports_it_at_its_end():
    thread = Thread().step(queue=10, lag=10, wait=Wait.RUNNING).step(queue=10, lag=20, wait=Wait.RUNNING).step(1, 0, 5)
    assert times_ms(thread) == {"cpu_queue": 25, "computing": 1}


@pytest.mark.parametrize(("wakeups", "expected"), [(4, "gil bot:hog:9 rival"), (0, "lock_or_sleep bot:victim:1")])
def test_only_a_thread_that_keeps_waking_waits_for_the_interpreter_lock(wakeups, expected):
    sample = {"wait": Wait.LOCK, "where": "bot:victim:1", "rival": "rival", "rival_where": "bot:hog:9"}
    assert times_ms(Thread().step(blocked=20, wakeups=wakeups, others=20, **sample)) == {expected: 20}


def test_a_collection_in_another_thread_is_the_cause_of_the_wait_for_the_interpreter_lock():
    thread = Thread().step(blocked=50, wakeups=10, others=50).pause(Pause.COLLECTION, 50, thread=2)
    assert times_ms(thread) == {"garbage_collection": 50}


def test_collections_in_a_row_get_the_place_of_the_sample_after_the_last():
    thread = Thread().step(cpu=20, wait=Wait.RUNNING)
    thread.readings[-1] = replace(thread.readings[-1], where="bot:tidy:3")
    whole = thread.pause(Pause.COLLECTION, 20).intervals.pop()
    thread.intervals += [replace(whole, start_ns=at * MS, end_ns=(at + 4) * MS) for at in range(0, 20, 4)]
    assert times_ms(thread) == {"garbage_collection bot:tidy:3": 20}


def test_a_collection_does_not_claim_the_time_in_which_it_had_no_processor():
    thread = Thread().step(cpu=12, queue=40).pause(Pause.COLLECTION, 50)
    assert times_ms(thread) == {"garbage_collection": 12, "cpu_queue": 40}


def test_a_frozen_process_is_not_said_to_wait_for_what_its_thread_was_blocked_in():
    thread = Thread().step(blocked=105, wait=Wait.NETWORK).pause(Pause.STOPPED, 100)
    assert times_ms(thread) == {"stopped": 100, "network": 5}


def test_a_thread_that_waited_for_a_processor_was_not_frozen_although_the_watchdog_stood_still():
    thread = Thread().step(blocked=12, queue=50, wait=Wait.NETWORK).pause(Pause.STOPPED, 55)
    assert times_ms(thread) == {"network": 12, "cpu_queue": 50}


def test_a_freeze_during_a_sync_is_not_blamed_on_the_disk():
    thread = Thread().step(blocked=182).pause(Pause.STOPPED, 180).step(blocked=1).pause(Pause.DISK, 183, "log:sync:1")
    assert times_ms(thread) == {"stopped": 180, "disk log:sync:1": 3}


def test_another_task_is_blamed_only_if_the_cycle_was_not_still_waiting_afterwards():
    def timeline(awaiting_afterwards):
        thread = Thread().step(cpu=30, wait=Wait.RUNNING, where="bot:other:5", task="other", awaiting=1)
        return times_ms(thread.step(blocked=1, wait=Wait.NETWORK, where="bot:fetch:2", awaiting=awaiting_afterwards))

    assert timeline(2) == {"event_loop bot:other:5 other": 30, "network bot:fetch:2": 1}
    assert timeline(1) == {"network bot:fetch:2": 31}


def test_the_kernels_work_in_a_function_that_waits_for_the_disk_is_disk_time():
    thread = Thread().step(cpu=10, wait=Wait.RUNNING, where="bot:save:1")
    thread.step(cpu=10, wait=Wait.RUNNING, where="bot:save:2", is_in_kernel=True)
    thread.step(blocked=10, wait=Wait.DISK, where="bot:save:3")
    assert times_ms(thread) == {"computing bot:save:1": 10, "disk bot:save:2": 10, "disk bot:save:3": 10}


def test_samples_without_processor_time_share_that_of_the_readings_around_them():
    thread = Thread().step(cpu=10, wait=Wait.UNKNOWN, where="bot:f:1").step(cpu=10)
    thread.readings[1] = replace(thread.readings[1], cpu_ns=-1)
    assert times_ms(thread) == {"computing bot:f:1": 20}


@pytest.mark.parametrize("seed", range(40))
def test_any_evidence_gives_a_timeline_without_gaps_or_overlaps(seed):
    chance, thread = random.Random(seed), Thread(at_ms=100)
    for _ in range(30):
        amounts = [chance.choice([0, 1, 7, 40]) for _ in range(3)]
        thread.step(*amounts, wakeups=chance.randrange(9), others=chance.randrange(50), wait=chance.choice(list(Wait)))
        if chance.random() < 0.4:
            thread.pause(chance.choice(list(Pause)), chance.randrange(90), thread=chance.choice([1, 2]))
    pieces = clipped(thread_timeline(thread.readings, thread.intervals, 1), 0, 5_000 * MS)
    assert (pieces[0].start_ns, pieces[-1].end_ns) == (0, 5_000 * MS)
    assert all(one.start_ns < one.end_ns == other.start_ns for one, other in pairwise(pieces))
