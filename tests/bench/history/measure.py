"""Measures sessions with different numbers of past orders: disk space, `verify`, and the gateway's start-up.

The gateway is a real process in a real swarm. Start-up is timed from killing the previous gateway until the nodes have
appointed the new one and it has reconciled with the venue. CPU time is shown too, because other load hardly affects it.
"""

from __future__ import annotations

import os
import signal
import statistics
import time
from collections.abc import Sequence
from typing import Final

from core.lab.bench.harness import Rows, Run, scratch
from core.lab.bench.installation import Installation
from core.lab.bench.rows import Row
from core.lab.bench.swarm import connected, process_ids, running_swarm, wait_for
from core.lab.bench.worker import run_watched
from core.model.records import VenueState
from core.observe.client.client import SwarmClient
from core.session.process.module_command import module_command
from core.session.process.process_care import processor_s, resident_bytes
from core.session.settings import load_settings
from core.session.store import Session, create_session
from tests.bench.history.past import write_past

STARTS: Final = 3
"""Restarts of the gateway per session; the medians are shown."""
POLL_S: Final = 0.02

_FOLDERS: Final = {"gateway": "gateway", "venue": "venue", "one_node": "node-0/history"}


async def bench_history(run: Run, orders: Sequence[int]) -> Rows:
    settings = load_settings(toggles="optimised", pace="1/s")
    run.title, run.settings = "cost of past orders", settings.model_dump()
    for count in orders:
        run.say(f"creating a session with {count:,} past orders, then measuring their cost")
        with scratch() as folder:
            session = create_session(settings, folder / "session")
            write_past(session, count)
            found = [(f"disk.{name}", "bytes/order", _bytes(session, path) / count) for name, path in _FOLDERS.items()]
            verify = module_command("tui.cli.commands", "verify", str(session.directory))
            _, peak_mb, used_s = run_watched("`tradetui verify`", verify)
            found += [("verify.memory", "MB", peak_mb), ("verify.cpu", "s", used_s), *await _measure_gateway(session)]
        yield [Row(f"history.{count}.{name}", unit, value) for name, unit, value in found]


def _bytes(session: Session, folder: str) -> int:
    return sum(path.stat().st_size for path in (session.directory / folder).rglob("*") if path.is_file())


async def _measure_gateway(session: Session) -> list[tuple[str, str, float]]:
    starts = []
    async with running_swarm(Installation(), session), connected(session) as client:
        pid = await _connected_gateway(session, client, 0)
        for _ in range(STARTS):
            os.kill(pid, signal.SIGKILL)
            killed_ns = time.time_ns()
            pid = await _connected_gateway(session, client, killed_ns)
            starts.append(((time.time_ns() - killed_ns) / 1e9, processor_s(pid), resident_bytes(pid) / 1e6))
    elapsed_s, used_s, memory_mb = map(statistics.median, zip(*starts, strict=True))
    return [("gateway.start", "s", elapsed_s), ("gateway.start_cpu", "s", used_s), ("gateway.memory", "MB", memory_mb)]


async def _connected_gateway(session: Session, client: SwarmClient, after_ns: int) -> int:
    """Wait until a gateway has reconciled with the venue after `after_ns`, and return its process id."""

    def is_connected() -> bool:
        texts = (each.text for each in client.snapshot().events if each.time_ns > after_ns)
        has_reported = any(text.startswith(f"venue is {VenueState.CONNECTED.value}") for text in texts)
        return has_reported and "gateway" in process_ids(session)

    await wait_for(client, is_connected, "the gateway to connect to the venue", poll_s=POLL_S)
    return process_ids(session)["gateway"]
