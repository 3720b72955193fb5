"""Runs a temporary swarm for a benchmark."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from core.client.client import SwarmClient
from core.launch.start import start_swarm
from core.model.phase import RunState
from core.runtime.process_care import processor_s
from core.runtime.push_schedule import PUSH_INTERVAL_S
from core.runtime.session import Session, SessionError, SupervisorStatus, create_session
from core.runtime.settings import Settings

START_TIMEOUT_S: Final = 240.0


@asynccontextmanager
async def trading_swarm(
    settings: Settings,
    directory: Path | None = None,
    *,
    first_cycles: int = 20,
    push_interval_s: float = PUSH_INTERVAL_S,
) -> AsyncIterator[tuple[Session, SwarmClient]]:
    """Start a swarm, yield its session and client after `first_cycles` cycles, and stop it on exit.

    Raises SessionError if the swarm does not start trading.
    """
    session = create_session(settings, directory)
    started = start_swarm(settings, owned=True, session=session)
    client = SwarmClient(session, owns_swarm=True, push_interval_s=push_interval_s)
    try:
        await client.connect()
        deadline = time.monotonic() + START_TIMEOUT_S
        while len(client.cycles) < first_cycles:
            if client.run_state is RunState.FAILED or time.monotonic() > deadline:
                last = [event.text for event in client.snapshot().events[-3:]]
                said = client.phase or "the swarm does not respond"
                raise SessionError(
                    "; ".join([f"the swarm has not completed its first {first_cycles} cycles: {said}", *last])
                )
            await asyncio.sleep(0.1)
        yield session, client
    finally:
        await client.close()
        await started.stop()


def _status(session: Session) -> SupervisorStatus:
    state = session.running()
    if state is None:
        raise SessionError(f"session {session.directory} is no longer running")
    return state


def process_ids(session: Session) -> dict[str, int]:
    """Return the id of each of the swarm's processes, keyed by name. Raises SessionError if the swarm has ended."""
    return {process.name: process.pid for process in _status(session).processes if process.pid}


def total_cpu_s(session: Session) -> float:
    """Return the CPU seconds that the swarm's processes and their supervisor have used so far."""
    return processor_s(_status(session).supervisor_pid) + sum(cpu_by_process(session).values())


def cpu_by_process(session: Session) -> dict[str, float]:
    """Return the CPU seconds that each of the swarm's processes has used so far, keyed by name."""
    return {name: processor_s(pid) for name, pid in process_ids(session).items()}
