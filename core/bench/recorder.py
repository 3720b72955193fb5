"""Measures a swarm's throughput with and without the recorder, interleaved. A ratio of 0.98 is a cost of 2 %.

The benchmark starts and stops the same recorder program that the supervisor would run. The client that counts cycles
stays attached throughout, and receives updates only once per second.
"""

from __future__ import annotations

import asyncio
import statistics
import time
from pathlib import Path

from rich.console import Console

from core.bench.rows import Row, table_of, write_rows
from core.bench.swarm import trading_swarm
from core.bench.throughput import COUNTING_PUSH_S, Throughput, throughput_of
from core.recorder.process import recording_file
from core.runtime.module_command import module_command
from core.runtime.process_care import processor_s
from core.runtime.session import Session, SessionError
from core.runtime.settings import Settings

SETTLE_S = 8.0
"""Wait after starting a recorder, which first receives the past cycles that the nodes still hold."""


class RecorderProcess:
    """A recorder process that the benchmark runs for a session whose supervisor does not start one."""

    def __init__(self, session: Session, mb_max: int) -> None:
        self._session = session
        self._mb_max = mb_max
        self._process: asyncio.subprocess.Process | None = None

    async def start(self) -> None:
        """Start the recorder and wait until it is ready. Raises SessionError if it does not start."""
        pipe = asyncio.subprocess.PIPE
        with (self._session.folder("log") / "recorder.log").open("ab") as log:
            self._process = await asyncio.create_subprocess_exec(
                *module_command("core.launch.process", "recorder", str(self._session.directory), str(self._mb_max)),
                stdin=pipe,
                stdout=pipe,
                stderr=log,
            )
        assert self._process.stdout is not None
        if (await self._process.stdout.readline()).strip() != b"ready":
            raise SessionError(f"the recorder did not start; see {self._session.folder('log') / 'recorder.log'}")

    def cpu_s(self) -> float:
        """Return the recorder's CPU time so far, user plus system."""
        assert self._process is not None
        return processor_s(self._process.pid)

    async def stop(self) -> None:
        """Stop the recorder the way the supervisor does; safe to call twice."""
        if self._process is not None and self._process.returncode is None:
            self._process.terminate()
            await self._process.wait()


async def bench_recorder(
    settings: Settings, replicates: int, seconds: float, json_file: Path | None, console: Console
) -> None:
    """Run `replicates` groups of four segments of `seconds` (recorder off, on, on, off); print and write the rows.

    Raises SessionError if the swarm or the recorder does not start.
    """
    without = settings.model_copy(update={"recording_mb_max": 0})
    cpu_share: list[float] = []
    async with trading_swarm(without, push_interval_s=COUNTING_PUSH_S) as (session, client):
        recorder = RecorderProcess(session, settings.recording_mb_max or 500)
        throughput = throughput_of(session, client)
        try:
            for _ in range(replicates):
                await _segment(throughput, seconds)
                await recorder.start()
                await asyncio.sleep(SETTLE_S)
                cpu_share += [await _segment(throughput, seconds, recorder) for _ in range(2)]
                await recorder.stop()
                await asyncio.sleep(1.0)
                await _segment(throughput, seconds)
        finally:
            await recorder.stop()
        recorded_mb = recording_file(session).stat().st_size / 1e6
    rows = [
        *throughput.rows("recorder", "not recording"),
        Row("recorder.cpu_share", "of a core", statistics.median(cpu_share)),
        Row("recorder.file_mb", "MB", recorded_mb),
    ]
    console.print(table_of(f"overhead of recording a session while it trades (--pace {settings.pace})", rows))
    if json_file is not None:
        write_rows(json_file, settings.model_dump(), rows)


async def _segment(throughput: Throughput, seconds: float, recorder: RecorderProcess | None = None) -> float:
    """Measure one segment, and return the recorder's share of a core during it (0 without a recorder)."""
    beginning = throughput.begin()
    cpu_s = recorder.cpu_s() if recorder is not None else 0.0
    await asyncio.sleep(seconds)
    used_s = recorder.cpu_s() - cpu_s if recorder is not None else 0.0
    elapsed_s = time.perf_counter() - beginning.at_s
    await throughput.end(beginning, present=recorder is not None)
    return used_s / elapsed_s
