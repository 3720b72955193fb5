"""Ends a process for good when an operator stops the swarm from another host (`core.runtime.hosts.service`)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator
from typing import Final

from core.runtime.hosts.service import STOP_SIGNAL
from core.runtime.process_care import EXIT_STOPPED
from core.runtime.session import Session

VENUE_POLL_S: Final = 0.5


@contextlib.asynccontextmanager
async def stoppable(name: str, session: Session, stopping: asyncio.Event, *, owned: bool) -> AsyncIterator[None]:
    """Set `stopping` on an operator's order, and raise SystemExit with `EXIT_STOPPED` when the block has ended.

    A supervisor would restart the process, so a supervised process passes the order on to it. The embedded venue has
    no link to operators: its gateway leaves a file for it.
    """
    ordered = asyncio.Event()
    order_file = session.directory / "venue" / "stop"

    def obey() -> None:
        if owned and (supervisor := session.running()) is not None:
            os.kill(supervisor.supervisor_pid, signal.SIGTERM)
        else:
            ordered.set()
            stopping.set()

    async def wait_for_file() -> None:
        while not order_file.exists():
            await asyncio.sleep(VENUE_POLL_S)
        obey()

    asyncio.get_running_loop().add_signal_handler(STOP_SIGNAL, obey)
    waiting = None
    if name == "venue" and not owned:
        order_file.unlink(missing_ok=True)
        waiting = asyncio.create_task(wait_for_file())
    try:
        yield
    finally:
        if waiting is not None:
            waiting.cancel()
    if ordered.is_set():
        if name.startswith("gateway"):
            with contextlib.suppress(OSError):  # there is no embedded venue here
                order_file.touch()
        raise SystemExit(EXIT_STOPPED)
