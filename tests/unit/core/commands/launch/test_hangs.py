"""Which silent processes count as hung."""

import asyncio
import contextlib
import io
import itertools
import os
from unittest.mock import AsyncMock, Mock

import psutil
import pytest

from core.commands.launch import hangs, process
from core.commands.launch.hangs import CHECK_INTERVAL_S, HangWatch, ProcessSample, allowance_s, send_heartbeats
from core.session.settings import Settings
from core.session.store import Session


def silence_until_hung_s(monkeypatch, status, cpu_share, *, extra_s=0.0, is_starting=False):
    """Return how long a process may be silent; None if it outlasts an hour."""
    cpu_s = itertools.count(100.0, cpu_share * CHECK_INTERVAL_S)
    monkeypatch.setattr(hangs, "sample_process", lambda pid: ProcessSample(next(cpu_s), status))
    watch = HangWatch(1, extra_s)
    return next((k * CHECK_INTERVAL_S for k in range(720) if watch.check(is_starting=is_starting)), None)


@pytest.mark.parametrize(
    ("status", "cpu_share", "options", "expected_s"),
    [
        pytest.param(psutil.STATUS_STOPPED, 0, {}, 30, id="frozen"),
        pytest.param(psutil.STATUS_SLEEPING, 0.02, {}, 30, id="deadlock"),
        pytest.param(psutil.STATUS_RUNNING, 1, {}, 155, id="endless loop"),
        pytest.param(psutil.STATUS_RUNNING, 0.01, {}, None, id="overloaded machine"),
        pytest.param(psutil.STATUS_DISK_SLEEP, 0, {}, None, id="slow disk"),
        pytest.param(psutil.STATUS_TRACING_STOP, 0, {}, None, id="debugger"),
        pytest.param(psutil.STATUS_RUNNING, 1, {"is_starting": True}, None, id="slow start"),
        pytest.param(psutil.STATUS_SLEEPING, 0, {"is_starting": True}, 60, id="stuck start"),
    ],
)
def test_the_limit_depends_on_what_the_process_does(monkeypatch, status, cpu_share, options, expected_s):
    assert silence_until_hung_s(monkeypatch, status, cpu_share, **options) == expected_s


def test_a_strategy_may_use_its_whole_time_limit(monkeypatch):
    settings = Settings.model_construct(strategy="slow.py", strategy_time_max_ms=600_000)
    assert silence_until_hung_s(monkeypatch, psutil.STATUS_SLEEPING, 0, extra_s=allowance_s("node-1", settings)) == 630
    assert allowance_s("gateway", settings) == 0


def test_a_process_with_heartbeats_is_not_inspected(monkeypatch):
    monkeypatch.setattr(hangs, "sample_process", lambda pid: pytest.fail("inspected"))
    watch = HangWatch(1, 0.0)
    for _ in range(20):
        watch.reset()
        assert not watch.check(is_starting=False)


def test_a_supervisor_that_reads_nothing_does_not_block_the_member():
    async def beat_once(output):
        task = asyncio.create_task(send_heartbeats(output))
        await asyncio.sleep(0)
        assert not task.done()

    reading, writing = os.pipe()
    os.set_blocking(writing, False)  # A write fails instead of blocking the test.
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writing, bytes(4096))
    with open(reading, "rb"), open(writing, "w", encoding="utf-8") as output:
        asyncio.run(beat_once(output))


def test_a_strategy_that_runs_during_the_start_does_not_capture_the_lines_for_the_supervisor(
    tmp_path, monkeypatch, capsys
):
    printed_by_strategy = io.StringIO()

    async def run_node(session, stopping, ready):
        with contextlib.redirect_stdout(printed_by_strategy):
            await asyncio.sleep(0)
            ready()

    monkeypatch.setattr(process, "_body", lambda *_: run_node)
    monkeypatch.setattr(process, "stop_when_closed", Mock())
    monkeypatch.setattr(process, "stop_when_displaced", AsyncMock())
    monkeypatch.setattr(process, "tune_garbage_collection", Mock())
    asyncio.run(process._run("node-0", Session(tmp_path), True, "127.0.0.1:0", None, None))
    assert printed_by_strategy.getvalue() == ""
    assert set(capsys.readouterr().out.split()) == {"alive", "ready"}
