"""Measures sessions with different numbers of past orders: disk space, `verify`, and the gateway's start.

The gateway is a real process in a real swarm. Its start lasts from its predecessor's death until it has been appointed
and has reconciled with the venue. Its processor time is shown too, because other work on the machine hardly affects it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rich.console import Console

from core.bench.history.past import write_past
from core.bench.rows import Row, table_of, write_rows
from core.client.client import SwarmClient
from core.launch.start import start_swarm
from core.model.phase import RunState
from core.model.records import VenueState
from core.runtime.consoles import remarks
from core.runtime.module_command import module_command
from core.runtime.process_care import processor_s, resident_bytes
from core.runtime.session import Session, SessionError, create_session
from core.runtime.settings import Settings

STARTS: Final = 3
"""Restarts of the gateway per session; the medians are shown."""
START_TIMEOUT_S: Final = 120.0
POLL_S: Final = 0.02

_FOLDERS: Final = {"gateway": "gateway", "venue": "venue", "one_node": "node-0/history"}


def bench_history(settings: Settings, sizes: Sequence[int], json_file: Path | None, console: Console) -> None:
    """Print and write the rows for each number of past orders. Raises SessionError if a session does not work."""
    rows: list[Row] = []
    for orders in sizes:
        with tempfile.TemporaryDirectory(prefix="tradetui-history-") as folder:
            remarks(console).print(
                f"creating a session with {orders:,} past orders, then measuring their cost", highlight=False
            )
            session = create_session(settings, Path(folder) / "session")
            write_past(session, orders)
            found = [
                *((f"disk.{name}", "bytes/order", _bytes(session, path) / orders) for name, path in _FOLDERS.items()),
                *_measure_verify(session),
                *asyncio.run(_measure_gateway(session)),
            ]
        rows += [Row(f"history.{orders}.{name}", unit, value) for name, unit, value in found]
    console.print(table_of("cost of past orders", rows))
    if json_file is not None:
        write_rows(json_file, settings.model_dump(), rows)


def _bytes(session: Session, folder: str) -> int:
    return sum(path.stat().st_size for path in (session.directory / folder).rglob("*") if path.is_file())


def _measure_verify(session: Session) -> list[tuple[str, str, float]]:
    command = module_command("tui.cli.commands", "verify", str(session.directory))
    peak_bytes, used_s = 0, 0.0
    with tempfile.TemporaryFile("w+", encoding="utf-8") as output:
        with subprocess.Popen(command, stdout=output, stderr=output) as process:
            while process.poll() is None:
                with contextlib.suppress(OSError):
                    peak_bytes, used_s = max(peak_bytes, resident_bytes(process.pid)), processor_s(process.pid)
                time.sleep(POLL_S)
        if process.returncode:
            output.seek(0)
            raise SessionError(f"`tradetui verify` failed on the benchmark's session: {output.read()[-1_000:]}")
    return [("verify.memory", "MB", peak_bytes / 1e6), ("verify.cpu", "s", used_s)]


async def _measure_gateway(session: Session) -> list[tuple[str, str, float]]:
    started = start_swarm(session.settings(), owned=True, session=session)
    client = SwarmClient(session, owns_swarm=True)
    starts = []
    try:
        await client.connect()
        pid = await _connected_gateway(session, client, 0)
        for _ in range(STARTS):
            os.kill(pid, signal.SIGKILL)
            killed_ns = time.time_ns()
            pid = await _connected_gateway(session, client, killed_ns)
            starts.append(((time.time_ns() - killed_ns) / 1e9, processor_s(pid), resident_bytes(pid) / 1e6))
    finally:
        await client.close()
        await started.stop()
    elapsed_s, used_s, memory_mb = map(statistics.median, zip(*starts, strict=True))
    return [("gateway.start", "s", elapsed_s), ("gateway.start_cpu", "s", used_s), ("gateway.memory", "MB", memory_mb)]


async def _connected_gateway(session: Session, client: SwarmClient, after_ns: int) -> int:
    """Wait until a gateway has reconciled with the venue after `after_ns`, and return its process id."""
    deadline_s, connected = time.monotonic() + START_TIMEOUT_S, f"venue is {VenueState.CONNECTED.value}"
    while time.monotonic() < deadline_s and client.run_state is not RunState.FAILED:
        await asyncio.sleep(POLL_S)
        events = client.snapshot().events
        if any(each.time_ns > after_ns and each.text.startswith(connected) for each in events) and (
            state := session.running()
        ):
            return next(each.pid for each in state.processes if each.name == "gateway")
    last = "; ".join(each.text for each in client.snapshot().events[-5:])
    raise SessionError(f"the gateway did not connect to the venue ({client.phase}): {last}")
