"""Measures what the monitor or the recorder costs a swarm's throughput, and what it uses itself.

The monitor runs as it does for a user, on its own pseudo-terminal, with a filter and a cursor in the table of spans.
The recorder is the program that the supervisor would run. A ratio of 0.98 is a cost of 2 %.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections.abc import AsyncIterator
from functools import partial

from core.lab.bench.harness import Rows, Run
from core.lab.bench.rows import Figure, Row
from core.lab.bench.screen import COLUMNS, ROWS
from core.lab.bench.swarm import process_ids, trading_swarm
from core.lab.bench.worker import running_worker
from core.session.process.module_command import module_command
from core.session.process.process_care import processor_s, resident_bytes
from core.session.settings import Settings
from core.session.store import Session, SessionError
from tests.bench.overhead.blocks import COUNTING_PUSH_S, switched, throughput, throughput_rows
from tests.bench.screen import OperatedScreen

SETTLE_S = 6.0
RECORDER_SETTLE_S = 8.0
"""Wait after starting a recorder, which first receives the past cycles that the nodes still hold."""
IN_USE = (b"/", b"_", b"\r", b"j")
"""Keys that filter the table of spans by a character that nearly all names contain, then select a row."""
KEYS = ((b" ", b"FROZEN"), (b" ", b"freeze"), (b">", b"sorted by span"), (b"<", b"default order"))
"""Keys whose latency is measured, each with the text that it makes appear on the screen."""
KEY_INTERVAL_S = 0.37
SOAK_SAMPLE_S = 5.0
SOAK_S_MIN = 30 * SOAK_SAMPLE_S
SOAK_KEYS = (b"2", b"3", b"4", b"5", b"6", b"7", b"1")
"""Keys that visit every screen and return to the first."""


@contextlib.asynccontextmanager
async def _attached(session: Session, keys: tuple[bytes, ...] = ()) -> AsyncIterator[OperatedScreen]:
    screen = OperatedScreen(session)
    screen.start()
    try:
        await asyncio.sleep(SETTLE_S)
        for key in keys:
            screen.press(key)
            await asyncio.sleep(KEY_INTERVAL_S)
        yield screen
    finally:
        await screen.stop()
    await asyncio.sleep(1.0)


async def _monitor_rows(settings: Settings, replicates: int, seconds: float) -> list[Row]:
    async def measure(screen: OperatedScreen | None) -> dict[str, float]:
        if screen is None:
            return await throughput(session, client, seconds)
        figures = await throughput(
            session, client, seconds, lambda: {"cpu_share": processor_s(screen.pid), "frames_per_s": screen.frames}
        )
        memory_mb, key_ms = resident_mb(screen.pid), []
        for key, word in KEYS * 4:
            key_ms.append(await screen.key(key, word))
            await asyncio.sleep(KEY_INTERVAL_S)
        return figures | {"memory_mb": memory_mb, "key_ms_p50": statistics.median(key_ms)}

    async with trading_swarm(settings, push_interval_s=COUNTING_PUSH_S) as (session, client):
        on, off = await switched(partial(_attached, session, IN_USE), measure, replicates)
    units = {"cpu_share": "of a core", "frames_per_s": "1/s", "key_ms_p50": "ms", "memory_mb": "MB"}
    own = [Figure(key, unit).row(f"monitor.{key}", on) for key, unit in units.items()]
    return throughput_rows("monitor", on, "headless", off) + own


async def _recorder_rows(settings: Settings, replicates: int, seconds: float) -> list[Row]:
    @contextlib.asynccontextmanager
    async def recording() -> AsyncIterator[int]:
        arguments = ("recorder", str(session.directory), str(settings.recording_mb_max or 500))
        async with running_worker(
            "the recorder", module_command("core.commands.launch.process", *arguments)
        ) as recorder:
            await recorder.ready()
            await asyncio.sleep(RECORDER_SETTLE_S)
            yield recorder.process.pid
            recorder.process.terminate()
        await asyncio.sleep(1.0)

    async def measure(pid: int | None) -> dict[str, float]:
        return await throughput(session, client, seconds, lambda: {"cpu_share": processor_s(pid) if pid else 0.0})

    without = settings.model_copy(update={"recording_mb_max": 0})
    async with trading_swarm(without, push_interval_s=COUNTING_PUSH_S) as (session, client):
        on, off = await switched(recording, measure, replicates)
        return [
            *throughput_rows("recorder", on, "not recording", off),
            Figure("cpu_share", "of a core").row("recorder.cpu_share", on),
            Row("recorder.file_mb", "MB", session.recording_file.stat().st_size / 1e6),
        ]


async def _soak_rows(settings: Settings, seconds: float) -> list[Row]:
    """Run a monitor for `seconds`, pressing keys periodically, and report the memory growth of every process.

    Caches and histories fill at first, so the rows compare the last quarter with the second. Raises SessionError if the
    swarm does not start trading, or if `seconds` is below `SOAK_S_MIN`.
    """
    if seconds < SOAK_S_MIN:
        raise SessionError(
            f"a soak test of {seconds:g} s is too short to show memory growth; it must be {SOAK_S_MIN:g} s or more"
        )
    samples = []
    async with (
        trading_swarm(settings, push_interval_s=COUNTING_PUSH_S) as (session, client),
        _attached(session) as screen,
    ):
        first, ends_at = client.snapshot().cycles_total, time.monotonic() + seconds
        pids = {"monitor": screen.pid, **process_ids(session)}
        while time.monotonic() < ends_at:
            samples.append({name: resident_mb(pid) for name, pid in pids.items()})
            for key in SOAK_KEYS:
                screen.press(key)
            await asyncio.sleep(SOAK_SAMPLE_S)
        cycles = Row("soak.cycles", "cycles", client.snapshot().cycles_total - first)
    quarter = len(samples) // 4
    late, early = samples[-quarter:], samples[quarter : 2 * quarter]
    growth = [Figure(name, "MB, last quarter").row(f"soak.{name}", late, "second quarter", early) for name in pids]
    return [cycles, *growth]


def resident_mb(pid: int) -> float:
    return resident_bytes(pid) / 1e6


async def bench_monitor(
    run: Run, settings: Settings, replicates: int, seconds: float, recorder: bool, soak_s: float
) -> Rows:
    run.settings = settings.model_dump()
    if soak_s:
        run.title = f"soak test: the monitor stays attached for {soak_s:g} s while the swarm runs at full rate"
        run.settings["soak_s"] = soak_s
        yield await _soak_rows(settings, soak_s)
    elif recorder:
        run.title = f"overhead of recording a session while it trades (--pace {settings.pace})"
        yield await _recorder_rows(settings, replicates, seconds)
    else:
        run.title = f"overhead of the monitor while the swarm trades at pace {settings.pace}"
        run.settings |= {"columns": COLUMNS, "rows": ROWS}
        yield await _monitor_rows(settings, replicates, seconds)
