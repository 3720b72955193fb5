"""`tradetui watch`: reports whether a running swarm slows down, one line per window of cycles."""

from __future__ import annotations

import argparse
import asyncio
import time

from rich.console import Console

from core.commands.session_argument import running_session
from core.model.text.formats import TimeForm, format_time
from core.observe.analysis.drift import DriftTracker
from core.observe.analysis.statistics import newer_than
from core.observe.client.client import SwarmClient
from core.session.process.consoles import remarks
from core.session.store import Session
from core.session.store.attendance import Attendance

POLL_S = 0.2


def run_watch(arguments: argparse.Namespace, console: Console) -> int:
    session = running_session(arguments.session)
    with Attendance(session).attending():
        return asyncio.run(watch(session, arguments.window, arguments.looks, console))


async def watch(session: Session, window_cycles: int, looks: int, console: Console) -> int:
    """Print a line for each window of cycles, stopping after `looks` windows (0: never).

    Return exit code 1 if the swarm is slower in the last window. Raises SessionError if the swarm is not running or
    stops early.
    """
    session.must_run()
    client = SwarmClient(session, owns_swarm=False, read_only=True)
    # On connection a node also sends its past cycles; `since_ns` keeps them out of the reference window.
    tracker = DriftTracker(window_cycles, since_ns=time.time_ns())
    await client.connect()
    remarks(console).print(
        f"watching {session.directory.name}: the next {window_cycles} cycles are the reference against which later "
        "cycle times are compared",
        style="dim",
    )
    place, said, last_cycle = None, 0, 0
    seen = None
    is_remote = session.is_remote()
    try:
        while not looks or said < looks:
            if is_remote:
                await client.must_reach()
            # Add the records one at a time, because several windows may have ended since the last poll.
            for record in newer_than(client.cycles, last_cycle):
                last_cycle = record.cycle
                look = tracker.update([record])
                if look is None or look is seen:
                    continue
                seen, said = look, said + 1
                if (look.toggles, look.leader, look.condition) != place:
                    place = (look.toggles, look.leader, look.condition)
                    setting = f"the swarm now runs with toggles {look.toggles.label()}, led by node {look.leader}"
                    console.print("; ".join((setting, *look.condition.captions)), style="dim")
                word = "DRIFT" if look.slower else "faster" if look.drifting else "moved" if look.moved else "steady"
                line = f"{format_time(time.time_ns(), TimeForm.CLOCK)}  cycle {look.cycle:,}  {word}: {look.text}"
                console.print(line, style="bold red" if look.slower else "")
                if said == looks:
                    break
            if not looks or said < looks:
                session.must_run()
            await asyncio.sleep(POLL_S)
    finally:
        await client.close()
    return 1 if seen is not None and seen.slower else 0
