from __future__ import annotations

import asyncio
import sys
import time

import msgspec
import pytest
import uvloop

from core.timing.causes import loop_watch
from core.timing.causes.evidence import Reading
from core.timing.causes.loop_watch import LoopWatch
from core.timing.probe.agent.waits import Places, Wait
from tests.support.waiting import block_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs the clocks of other threads")

RIVAL_NS = 30_000_000


@pytest.fixture
def watch(monkeypatch) -> LoopWatch:
    monkeypatch.setattr(loop_watch, "NOTABLE_NS", RIVAL_NS)
    return LoopWatch(Places(lambda frame: (0, "")))


def is_sampled(watch, log) -> bool:
    results = []
    watch.tick(0.005, lambda is_late: results.append(watch.sample_if_idle(log)))
    return results[0]


def test_an_idle_loop_is_sampled_unless_another_thread_has_computed(watch):
    def watchdog(log):
        block_until(lambda: is_sampled(watch, log), what="a sample of the idle loop")
        sample = msgspec.convert(watch.readings[-1], Reading)
        assert (sample.thread, sample.wait) == (log.id, Wait.IDLE)
        until_ns = time.thread_time_ns() + 2 * RIVAL_NS
        while time.thread_time_ns() < until_ns:
            pass
        assert not is_sampled(watch, log)

    async def wait_for_watchdog():
        log = watch.thread()
        log.read()
        await asyncio.to_thread(watchdog, log)

    uvloop.run(wait_for_watchdog())


def test_a_loop_that_runs_a_task_is_left_to_the_full_sample(watch):
    async def sample_own_thread():
        log = watch.thread()
        log.read()
        return is_sampled(watch, log)

    assert not uvloop.run(sample_own_thread())
