"""Starts a temporary swarm for a benchmark, waits for it, and reads its CPU time."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from core.lab.bench.installation import Installation
from core.lab.bench.worker import ClusterError, running_worker
from core.model.phase import RunState
from core.observe.client.client import SwarmClient
from core.observe.client.link import SwarmLink
from core.session.process.process_care import processor_s
from core.session.process.push_schedule import PUSH_INTERVAL_S
from core.session.settings import Settings
from core.session.store import Session, SessionError, create_session

START_TIMEOUT_S: Final = 240.0
STOP_TIMEOUT_S: Final = 120.0
SILENCE_MAX_S: Final = 120.0
"""How long a swarm that has begun to trade may make no progress."""
POLL_S: Final = 0.05


@asynccontextmanager
async def running_swarm(
    installation: Installation,
    session: Session,
    settings: Mapping[str, object] | None = None,
    environment: Mapping[str, str] = os.environ,
) -> AsyncIterator[None]:
    """Run the swarm of `session` during the block. Raises SessionError if it cannot be started.

    A child process owns the swarm, so that any installation can run it. Given `settings`, that process also creates the
    session, in its own release's format.
    """
    command = installation.swarm_command(session.directory, settings)
    async with running_worker(installation.name, command, environment, STOP_TIMEOUT_S) as owner:
        try:
            await owner.ready()
        except ClusterError as error:
            raise SessionError(f"{command[0]} did not start a swarm: {error}") from None
        yield


@asynccontextmanager
async def connected(session: Session, push_interval_s: float = PUSH_INTERVAL_S) -> AsyncIterator[SwarmClient]:
    """Yield a client of the swarm, which may still be starting."""
    client = SwarmClient(session, owns_swarm=False, push_interval_s=push_interval_s)
    try:
        await client.connect()
        yield client
    finally:
        await client.close()


async def wait_for(
    link: SwarmLink,
    is_done: Callable[[], object],
    what: str,
    *,
    progress: Callable[[], object] = lambda: None,
    timeout_s: float = START_TIMEOUT_S,
    poll_s: float = POLL_S,
) -> None:
    """Wait until `is_done`. The timeout begins again whenever the value of `progress` changes.

    Raises SessionError if the swarm fails or the time is up. It names `what` was awaited, and the latest events.
    """
    reached = progress()
    deadline_s = time.monotonic() + timeout_s
    while not is_done():
        if (now := progress()) != reached:
            reached = now
            deadline_s = time.monotonic() + timeout_s
        if link.run_state is RunState.FAILED or time.monotonic() > deadline_s:
            status = link.phase or "the swarm does not respond"
            events = [event.text for event in link.snapshot().events[-3:]]
            raise SessionError("; ".join([f"the benchmark gave up waiting for {what}: {status}", *events]))
        await asyncio.sleep(poll_s)


@asynccontextmanager
async def trading_swarm(
    settings: Settings,
    directory: Path | None = None,
    *,
    first_cycles: int = 20,
    push_interval_s: float = PUSH_INTERVAL_S,
) -> AsyncIterator[tuple[Session, SwarmClient]]:
    """Run a new swarm of this installation, and yield its session and client after `first_cycles` cycles.

    Raises SessionError if the swarm does not start trading.
    """
    session = create_session(settings, directory)
    async with running_swarm(Installation(), session), connected(session, push_interval_s) as client:
        await wait_for(client, lambda: len(client.cycles) >= first_cycles, f"the first {first_cycles} cycles")
        yield session, client


def process_ids(session: Session) -> dict[str, int]:
    """Return the id of each of the swarm's processes, keyed by name. Raises SessionError if the swarm has ended."""
    status = session.running()
    if status is None:
        raise SessionError(f"session {session.directory} is no longer running")
    return {process.name: process.pid for process in status.processes if process.pid}


def cpu_by_process(session: Session) -> dict[str, float]:
    """Return the CPU seconds that each of the swarm's processes has used so far, keyed by name."""
    return {name: processor_s(pid) for name, pid in process_ids(session).items()}
