"""`tradetui start`: runs this host's processes of a session in the background, without a terminal."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import time

from rich.console import Console

from core.commands.early_end import reporting_early_end
from core.commands.hosts.permit import take_permit
from core.commands.launch.host import host_processes
from core.commands.launch.start import StartedSwarm, why_it_stopped
from core.commands.restart import restart
from core.commands.session_argument import newest_session
from core.model.errors import SessionError
from core.model.phase import RunState
from core.model.verification import Verification
from core.observe.client.order_checks import UNKNOWN_CHECKS, Checked, OrderChecks, order_checks
from core.observe.client.positions.protection import has_stops_within_bar
from core.observe.client.stop_notices import are_stops_settled, stops_at_start
from core.session.hosts.admission import awaited
from core.session.hosts.own_keys import usable_key_files
from core.session.hosts.systemd import logout_kills_processes
from core.session.process.consoles import remarks
from core.session.process.waiting import wait_until
from core.session.settings import Settings
from core.session.store import Session, SupervisorStatus

POLL_S = 0.1
CHECKS_WAIT_S = 4.0
"""How long to wait for the nodes to report what they check. The other hosts may not have been started yet."""


def run_start(arguments: argparse.Namespace, console: Console) -> int:
    session = newest_session(arguments.session, console)
    with reporting_early_end(session, console):
        return _start_session(session, arguments, console)


def _start_session(session: Session, arguments: argparse.Namespace, console: Console) -> int:
    take_permit(session, arguments.permit)
    state = session.running()
    is_idle = state is None or {each.state for each in state.processes} == {"stopped"}
    if state is not None and not is_idle and not arguments.restart:
        if not (absent := absent_members(session, state)):
            console.print(f"{session.directory.name}: already running; --restart restarts it")
            return 0
        console.print(f"restarting this host's processes, to start its {' and '.join(absent)}")
    trust = getattr(arguments, "trust", False)
    started = restart(session, console, live=arguments.live, trust=trust, replaces_running=state is not None)
    settings = session.settings()
    processes = host_processes(session, settings)
    failure = _wait_until_up(started)
    left_out = {} if failure else _left_out(session)
    outcome = failure or f"started {', '.join(name for name in processes if name not in left_out)}"
    console.print(f"{session.directory.name}: {outcome}", soft_wrap=True)
    if failure:
        return 1
    for text in left_out.values():
        remarks(console).print(f"the swarm trades, but {text}", style="yellow", soft_wrap=True)
    if any(name.startswith("node") for name in processes):
        checks = asyncio.run(_describe_checks(session, settings))
        remarks(console).print(checks, soft_wrap=True)
    if logout_kills_processes():
        warning = (
            "systemd may end these processes when this login ends, because KillUserProcesses is on; stop them with "
            f"`tradetui stop --local`, and run `sudo tradetui service {session.directory} --start`"
        )
        console.print(warning, style="yellow", soft_wrap=True)
    for text in dict.fromkeys(awaited(session, role) for role in processes if session.is_joined and role != "venue"):
        if text:
            console.print(text, soft_wrap=True)
    return 0


async def _describe_checks(session: Session, settings: Settings) -> str:
    """Say whether the nodes verify each order, and how stops are kept. For a user's strategy, ask the swarm."""
    if not settings.strategy:
        return OrderChecks(Checked.LIMITS, Verification.BUILT_IN).text
    from core.observe.client.link import SwarmLink

    with contextlib.suppress(SessionError):  # This host may have no key with which to watch the swarm.
        link = SwarmLink(session, owns_swarm=False, read_only=True, past_cycles=False)
        await link.connect()
        try:
            if await wait_until(lambda: order_checks(link.snapshot()) != UNKNOWN_CHECKS, CHECKS_WAIT_S, POLL_S):
                if has_stops_within_bar(link.snapshot()):
                    await wait_until(lambda: are_stops_settled(link.snapshot()), CHECKS_WAIT_S, POLL_S)
                return "\n".join((order_checks(link.snapshot()).text, *stops_at_start(link.snapshot())))
        finally:
            await link.close()
    return "this host cannot tell yet whether the nodes verify each order or only its limits; see `tradetui status`"


def absent_members(session: Session, state: SupervisorStatus) -> list[str]:
    """Return the roles for which this host has a key but no running process.

    Either the supervisor gave up restarting the process, or the key was added after the supervisor started.
    """
    absent, given_up = [], {each.name for each in state.processes if each.state == "stopped"}
    for role in ("node", "gateway", "recorder") if session.is_joined else ():
        keys = usable_key_files(session, role)
        if any(role in given_up or key.stat().st_mtime_ns > state.started_ns for key in keys):
            absent.append(role)
    return absent


def _left_out(session: Session) -> dict[str, str]:
    """Return why each process that the supervisor has left out cannot run, by name."""
    state = session.running()
    return {} if state is None else {each.name: each.failure for each in state.processes if each.failure}


def _wait_until_up(swarm: StartedSwarm) -> str:
    """Wait until each process runs or is left out, and return why the start has failed, or an empty string.

    Raises SessionError if the supervisor exits first.
    """
    while swarm.supervisor.poll() is None:
        state = swarm.session.running()
        if state is not None and state.ready and all(each.state in ("running", "stopped") for each in state.processes):
            if state.run_state is RunState.FAILED:
                return state.phase
            lost = ", ".join(each.name for each in state.processes if each.state == "stopped")
            if lost and swarm.session.is_spread():  # It may be all that this host is for.
                return f"failed: {lost} could not start; see {swarm.session.directory / 'log'}"
            return ""
        time.sleep(POLL_S)
    raise SessionError(f"the session did not start: {why_it_stopped(swarm.session).removeprefix('failed: ')}")
