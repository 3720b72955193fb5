"""Measures the monitor's effect on a swarm's throughput, and its CPU share, frame rate and key latency.

The monitor runs as it does for a user, on its own pseudo-terminal, with a filter and a cursor in the table of spans.
Segments with and without it are interleaved on one swarm. The client that counts cycles stays attached throughout, and
receives updates only once per second.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import pty
import statistics
import struct
import termios
import time
from dataclasses import dataclass, field
from pathlib import Path

from rich.console import Console

from core.bench.rows import Row, row_of_pairs, table_of, write_rows
from core.bench.swarm import trading_swarm
from core.bench.throughput import COUNTING_PUSH_S, Throughput, throughput_of
from core.runtime.module_command import module_command
from core.runtime.process_care import processor_s, resident_bytes
from core.runtime.session import Session, SessionError
from core.runtime.settings import Settings

COLUMNS, ROWS = 120, 40
FRAME = b"\x1b[?2026h"
"""Escape sequence that starts each of Textual's repaints, if the terminal reports support for synchronised output."""
QUERY, ANSWER = b"\x1b[?2026$p", b"\x1b[?2026;2$y"
SETTLE_S = 6.0
IN_USE = (b"/", b"_", b"\r", b"j")
"""Keys that filter the table of spans by a character that nearly all names contain, then select a row."""
KEYS = ((b" ", b"FROZEN"), (b" ", b"freeze"), (b">", b"sorted by span"), (b"<", b"own order"))
"""Keys whose latency is measured, each with the text that it makes appear on the screen."""
KEY_INTERVAL_S = 0.37
KEY_TIMEOUT_S = 3.0
SOAK_SAMPLE_S = 5.0
SOAK_S_MIN = 30 * SOAK_SAMPLE_S
SOAK_KEYS = (b"2", b"3", b"4", b"5", b"6", b"1")
"""Keys that visit every screen and return to the first."""


@dataclass(slots=True)
class Screen:
    """A monitor process on a pseudo-terminal, whose output is read without delay."""

    session: Session
    pid: int = 0
    frames: int = 0
    _fd: int = -1
    _tail: bytes = b""
    _waiting: list[tuple[bytes, asyncio.Future[float]]] = field(default_factory=list)

    def start(self) -> None:
        command = module_command("tui.cli.commands", "attach", "--session", str(self.session.directory))
        self.pid, self._fd = pty.fork()
        if self.pid == 0:
            os.environ.update({"TERM": "xterm-256color", "COLORTERM": "truecolor"})
            os.execv(command[0], command)
        fcntl.ioctl(self._fd, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
        os.set_blocking(self._fd, False)
        asyncio.get_running_loop().add_reader(self._fd, self._read)

    def _read(self) -> None:
        try:
            data = os.read(self._fd, 1 << 16)
        except OSError:
            asyncio.get_running_loop().remove_reader(self._fd)
            return
        if QUERY in data:
            os.write(self._fd, ANSWER)
        seen = self._tail + data
        self.frames += seen.count(FRAME) - self._tail.count(FRAME)
        for word, future in list(self._waiting):
            if word in seen and not future.done():
                future.set_result(time.perf_counter())
        self._tail = seen[-32:]

    async def key(self, key: bytes, until: bytes) -> float:
        """Press `key` and return the milliseconds until the monitor writes `until`. Raises TimeoutError."""
        future: asyncio.Future[float] = asyncio.get_running_loop().create_future()
        entry = (until, future)
        self._waiting.append(entry)
        began = time.perf_counter()
        os.write(self._fd, key)
        try:
            async with asyncio.timeout(KEY_TIMEOUT_S):
                return (await future - began) * 1e3
        finally:
            self._waiting.remove(entry)

    def cpu_s(self) -> float:
        """Return the monitor's CPU time so far, user plus system."""
        return processor_s(self.pid)

    def press(self, key: bytes) -> None:
        """Press `key` without waiting for its effect."""
        os.write(self._fd, key)

    async def stop(self) -> None:
        """Send SIGTERM to the monitor, and SIGKILL if it still runs after 5 s."""
        asyncio.get_running_loop().remove_reader(self._fd)
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, 15)
        for _ in range(100):
            with contextlib.suppress(OSError):
                os.read(self._fd, 1 << 16)
            if os.waitpid(self.pid, os.WNOHANG)[0]:  # noqa: ASYNC222 (it does not wait)
                break
            await asyncio.sleep(0.05)
        else:
            os.kill(self.pid, 9)
            os.waitpid(self.pid, 0)  # noqa: ASYNC222 (it was killed)
        os.close(self._fd)


@dataclass(slots=True)
class Cost:
    """The monitor's cost, over all segments in which it ran."""

    cpu_share: list[float] = field(default_factory=list)
    frames_per_s: list[float] = field(default_factory=list)
    key_ms: list[float] = field(default_factory=list)
    memory_mb: list[float] = field(default_factory=list)


async def bench_monitor(
    settings: Settings, replicates: int, seconds: float, json_file: Path | None, console: Console
) -> None:
    """Run `replicates` groups of four segments of `seconds` (monitor off, on, on, off); print and write the rows."""
    cost = Cost()
    async with trading_swarm(settings, push_interval_s=COUNTING_PUSH_S) as (session, client):
        throughput = throughput_of(session, client)
        for _ in range(replicates):
            await _segment(throughput, seconds, cost, None)
            screen = Screen(session)
            screen.start()
            await asyncio.sleep(SETTLE_S)
            for key in IN_USE:
                screen.press(key)
                await asyncio.sleep(KEY_INTERVAL_S)
            for _ in range(2):
                await _segment(throughput, seconds, cost, screen)
            await screen.stop()
            await asyncio.sleep(1.0)
            await _segment(throughput, seconds, cost, None)
    rows = throughput.rows("monitor", "headless") + _rows(cost)
    console.print(table_of(f"overhead of the monitor while the swarm trades at pace {settings.pace}", rows))
    if json_file is not None:
        write_rows(json_file, {**settings.model_dump(), "columns": COLUMNS, "rows": ROWS}, rows)


async def soak_monitor(settings: Settings, seconds: float, json_file: Path | None, console: Console) -> None:
    """Run a monitor for `seconds`, pressing keys periodically, and report the memory growth of every process.

    Caches and histories fill at first, so the rows compare the last quarter with the second. Raises SessionError if the
    swarm does not start trading, or if `seconds` is below `SOAK_S_MIN`.
    """
    if seconds < SOAK_S_MIN:
        raise SessionError(
            f"a soak test of {seconds:g} s is too short to show memory growth; it must be {SOAK_S_MIN:g} s or more"
        )
    samples: dict[str, list[float]] = {}
    async with trading_swarm(settings, push_interval_s=COUNTING_PUSH_S) as (session, client):
        screen = Screen(session)
        screen.start()
        await asyncio.sleep(SETTLE_S)
        first, ends_at = client.snapshot().cycles_total, time.monotonic() + seconds
        state = session.running()
        assert state is not None
        pids = {"monitor": screen.pid, **{each.name: each.pid for each in state.processes if each.pid}}
        while time.monotonic() < ends_at:
            for name, pid in pids.items():
                samples.setdefault(name, []).append(resident_mb(pid))
            for key in SOAK_KEYS:
                screen.press(key)
            await asyncio.sleep(SOAK_SAMPLE_S)
        cycles = client.snapshot().cycles_total - first
        await screen.stop()
    rows = [Row("soak.cycles", "cycles", cycles)]
    for name, mb in samples.items():
        quarter = len(mb) // 4
        late, early = mb[-quarter:], mb[quarter : 2 * quarter]
        rows.append(row_of_pairs(f"soak.{name}", "MB, last quarter", late, "second quarter", early))
    console.print(
        table_of(f"soak test: the monitor stays attached for {seconds:g} s while the swarm runs at full rate", rows)
    )
    if json_file is not None:
        write_rows(json_file, {**settings.model_dump(), "soak_s": seconds}, rows)


async def _segment(throughput: Throughput, seconds: float, cost: Cost, screen: Screen | None) -> None:
    """Measure one segment. If `screen` is given, also measure the monitor's cost, and then its key latency."""
    beginning = throughput.begin()
    if screen is None:
        await asyncio.sleep(seconds)
    else:
        cpu, frames = screen.cpu_s(), screen.frames
        await asyncio.sleep(seconds)
        elapsed = time.perf_counter() - beginning.at_s
        cost.cpu_share.append((screen.cpu_s() - cpu) / elapsed)
        cost.frames_per_s.append((screen.frames - frames) / elapsed)
    await throughput.end(beginning, present=screen is not None)
    if screen is not None:
        cost.memory_mb.append(resident_mb(screen.pid))
        for _ in range(4):
            for key, word in KEYS:
                cost.key_ms.append(await screen.key(key, word))
                await asyncio.sleep(KEY_INTERVAL_S)


def resident_mb(pid: int) -> float:
    return resident_bytes(pid) / 1e6


def _rows(cost: Cost) -> list[Row]:
    return [
        Row("monitor.cpu_share", "of a core", statistics.median(cost.cpu_share)),
        Row("monitor.frames_per_s", "1/s", statistics.median(cost.frames_per_s)),
        Row("monitor.key_ms_p50", "ms", statistics.median(cost.key_ms)),
        Row("monitor.memory_mb", "MB", statistics.median(cost.memory_mb)),
    ]
