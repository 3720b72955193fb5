"""Finds and stops stranded swarms: those whose processes run although their folder or their supervisor is gone."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from pathlib import Path
from typing import Final

from core.model.errors import SessionError
from core.session.process.waiting import wait_until
from core.session.registry.processes import directory_run_by
from core.session.registry.swarms import KnownSwarm, active_swarms
from core.session.store import Session, stop_session
from core.session.store.presence import has_folder

STOP_TIMEOUT_S: Final = 60.0
EXIT_WAIT_S: Final = 5.0
"""How long to wait for processes that are already exiting."""
_POLL_S: Final = 0.25


def stranded_swarm(session: Session) -> KnownSwarm | None:
    """Return the session's swarm if it has supervised processes that its files do not lead to."""
    if has_folder(session) and (session.running() is not None or session.is_spread()):
        return None
    for swarm in active_swarms():
        if swarm.session.directory == session.directory and (swarm.processes.supervisors or swarm.processes.members):
            return swarm
    return None


async def stop_swarm(session: Session) -> bool:
    """Stop a swarm as `stop_session` does, even if it is stranded. Return False if it was not running."""
    swarm = stranded_swarm(session)
    if swarm is None:
        return await stop_session(session, STOP_TIMEOUT_S)
    await _stop_stranded(swarm, STOP_TIMEOUT_S)
    return True


async def _stop_stranded(swarm: KnownSwarm, timeout_s: float) -> None:
    """Ask the swarm's processes to stop, and kill those that remain after `timeout_s`. Raises SessionError."""
    processes = swarm.processes
    everyone = processes.supervisors + processes.members

    def living(pids: list[int]) -> list[int]:
        return [pid for pid in pids if directory_run_by(pid) == swarm.session.directory]

    def send(pids: list[int], number: int) -> None:
        for pid in living(pids):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    # A supervisor stops its members in the right order.
    first = processes.supervisors or processes.members
    send(first, signal.SIGTERM)
    send(first, signal.SIGCONT)
    if await wait_until(lambda: not living(everyone), timeout_s):
        return
    send(everyone, signal.SIGKILL)
    if not await wait_until(lambda: not living(everyone), EXIT_WAIT_S):
        pids = ", ".join(map(str, living(everyone)))
        raise SessionError(f"processes {pids} of {swarm.name} were killed but have not ended; check the disk")


def refuse_occupied_folder(directory: Path) -> None:
    """Raise SessionError if the swarm of a deleted session in `directory` still runs: it would write into a new one."""
    session = Session(directory.resolve())
    deadline_s = time.monotonic() + EXIT_WAIT_S
    while not has_folder(session) and (swarm := stranded_swarm(session)) is not None:
        if time.monotonic() >= deadline_s:
            raise SessionError(
                f"the swarm of a deleted session in {directory} is still running; run `tradetui stop {swarm.name}`"
            )
        time.sleep(_POLL_S)
