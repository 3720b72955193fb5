from __future__ import annotations

import asyncio
import sys
import threading
import time
from itertools import pairwise

import pytest

from core.model.control_requests import SampleRequest, SampleStep
from core.observe.client.profile.samples import SampledProcess
from core.timing import thread_sampling
from core.timing.profile import sampler, table
from core.timing.profile.sampler import ProcessSampler, ProfilerBusyError
from core.timing.profile.table import SampleTable
from core.timing.thread_sampling import running_profiles, sampled

SAMPLE, STOP, COLLECT = (SampleRequest(step, 1) for step in SampleStep)


def work() -> None:
    time.sleep(0.002)


def test_the_loop_and_its_workers_are_sampled_with_their_times_and_only_on_request():
    async def profile() -> SampledProcess:
        member = ProcessSampler()
        member.execute(SAMPLE)
        work()
        await asyncio.to_thread(sampled(work))
        member.execute(STOP)
        assert sys.getprofile() is None
        return SampledProcess(member.execute(COLLECT))

    start_ns = time.perf_counter_ns()
    process = asyncio.run(profile())
    in_loop, in_thread = (
        next(each for each in samples if each.stack and each.stack[-1].startswith("sleep\0"))
        for samples in (process.loop, process.workers)
    )
    assert start_ns < in_loop.start_ns < in_loop.end_ns < in_thread.end_ns < time.perf_counter_ns()
    assert sampled(work) is work


def test_a_busy_loop_runs_without_the_hook_for_most_of_a_profile(monkeypatch):
    monkeypatch.setattr(sampler, "FULL_SAMPLING_NS", 1_000_000)

    async def work_for_three_rests() -> list[tuple[float, bool]]:
        """Return the CPU times at which the hook was installed or removed."""
        member = ProcessSampler()
        changes = [(time.thread_time(), True)]
        while len(changes) < 7:
            member.execute(SAMPLE)
            sum(range(10_000))
            await asyncio.sleep(0)
            is_hooked = sys.getprofile() is not None
            if is_hooked != changes[-1][1]:
                changes.append((time.thread_time(), is_hooked))
        member.end()
        return changes

    seconds = {True: 0.0, False: 0.0}
    for (start_s, is_hooked), (end_s, _) in pairwise(asyncio.run(asyncio.wait_for(work_for_three_rests(), 30))):
        seconds[is_hooked] += end_s - start_s
    assert seconds[False] > 2 * seconds[True]
    assert sys.getprofile() is None


def test_a_long_job_is_freed_of_the_hook_and_still_sampled(monkeypatch):
    monkeypatch.setattr(thread_sampling, "FULL_SAMPLING_NS", sys.maxsize)
    samples = []
    monkeypatch.setattr(thread_sampling, "running_profiles", [samples])
    looks = threading.Semaphore(0)
    frames_now = sys._current_frames
    monkeypatch.setattr(sys, "_current_frames", lambda: looks.release() or frames_now())

    def later_work() -> None:
        assert all(looks.acquire(timeout=30) for _ in range(3))

    with thread_sampling.sampled_thread():
        work()
        assert sys.getprofile() is not None
        monkeypatch.setattr(thread_sampling, "FULL_SAMPLING_NS", 0)
        time.sleep(0.002)
        assert sys.getprofile() is None
        looks = threading.Semaphore(0)
        later_work()
    assert {"work", "later_work"} <= {frame.partition("\0")[0] for stack, _, _ in samples for frame in stack}


def test_sampling_ends_when_its_monitor_vanishes(monkeypatch):
    monkeypatch.setattr(sampler, "LEASE_S", 0.001)

    async def abandon() -> None:
        ended = asyncio.Event()
        member = ProcessSampler(ended.set)
        member.execute(SAMPLE)
        await ended.wait()
        assert (sys.getprofile(), running_profiles) == (None, [])
        with pytest.raises(ValueError, match="the profile has expired"):
            member.execute(COLLECT)

    asyncio.run(abandon())


def test_a_monitor_may_start_again_but_not_replace_anothers_profile():
    async def compete() -> None:
        member = ProcessSampler()
        member.execute(SAMPLE, monitor=200)
        member.execute(SampleRequest(SampleStep.SAMPLE, 2), monitor=200)
        with pytest.raises(ProfilerBusyError):
            member.execute(SAMPLE, monitor=201)
        member.end()
        assert sys.getprofile() is None

    asyncio.run(compete())


def test_the_samples_are_bounded(monkeypatch):
    monkeypatch.setattr(table, "ROWS_MAX", 3)
    monkeypatch.setattr(table, "STACKS_MAX", 2)
    samples = SampleTable()
    samples.add_workers((["main", f"callee{number}"], 0.001, number) for number in range(10))
    assert [each.stack for each in SampledProcess(samples.packed()).workers] == [("main",)] * 3
    monkeypatch.setattr(table, "PACKED_BYTES_MAX", 10)
    with pytest.raises(ValueError, match="the samples exceed"):
        samples.packed()
