from __future__ import annotations

import asyncio
import random
import sys
import threading
import time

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


@pytest.mark.parametrize("pause_s", [0.0, 0.005], ids=["busy", "once per cycle"])
def test_a_cost_is_sampled_now_and_then_but_mostly_runs_without_the_hook(monkeypatch, pause_s):
    monkeypatch.setattr(sampler, "FULL_SAMPLING_NS", 0)
    monkeypatch.setattr(sampler, "SLICE_S", 0.002)

    async def hooked_share(cycles: int) -> float:
        member = ProcessSampler()
        hooked = 0
        for _ in range(cycles):
            member.execute(SAMPLE)
            await asyncio.sleep(pause_s)
            hooked += sys.getprofile() is not None
            end_s = time.thread_time() + 0.003
            while time.thread_time() < end_s:
                sum(range(2_000))
        member.end()
        return hooked / cycles

    monkeypatch.setattr(sampler, "random", random.Random(1))
    assert 0.08 < asyncio.run(hooked_share(200)) < 1 / 3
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
