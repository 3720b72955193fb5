"""`tradetui start`: runs this host's processes of a session in the background, without a terminal."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import time
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_live_flag, add_trust_flag
from core.commands.hosts.permit import add_permit_flag, take_permit
from core.commands.session_argument import NEWEST, add_session_argument, newest_session
from core.model.errors import SessionError
from core.model.phase import RunState
from core.model.verification import Verification
from core.session.process.consoles import remarks
from core.session.process.waiting import wait_until

if TYPE_CHECKING:
    from core.commands.launch.start import StartedSwarm
    from core.session.settings import Settings
    from core.session.store import Session, SupervisorStatus

POLL_S = 0.1
CHECKS_WAIT_S = 4.0
"""How long to wait for the nodes to report what they check. The other hosts may not have been started yet."""


def add_start_command(commands: Commands) -> None:
    start = add_command(
        commands, "start", "start this host's processes of a session in the background", example="tradetui start desk"
    )
    add_session_argument(start, NEWEST)
    start.add_argument("--restart", action="store_true", help="stop the processes first if they are running")
    add_permit_flag(start)
    add_live_flag(start)
    add_trust_flag(start)
    start.set_defaults(run=_start)


def prepare(session: Session, arguments: argparse.Namespace) -> tuple[Settings, tuple[str, ...]]:
    """Check that the session may run unattended, and return its settings and this host's processes."""
    from core.commands.launch.host import host_processes
    from core.exchanges.connectors.live_venue import confirm_live
    from core.session.store.takeover import must_own_positions

    must_own_positions(session)
    settings = session.settings(to_run=True)
    processes = host_processes(session, settings)
    if not processes:
        raise SessionError(
            f"there is nothing to run: {session.directory} has no key of a current node, gateway or recorder; "
            "`tradetui join --role ROLE` creates one"
        )
    take_permit(session, settings, arguments.permit)
    if any(name.startswith("gateway") for name in processes):
        confirm_live(settings, getattr(arguments, "live", False), session=session)
    return settings, processes


def _account_notices(settings: Settings) -> list[str]:
    """Return how the stored session treats an exchange's account, where that differs from a new session's defaults."""
    from core.exchanges.connectors.live_venue import holdings_notice

    notices = []
    if settings.venue_address and settings.existing_holdings == "trade":
        notices.append(f"{holdings_notice(settings)}, and later deposits")
    if settings.venue_address and not settings.beginning.holds_fractions:
        notices.append(
            "this session counts whole lots: if a commission in coins leaves a fraction of a lot, `status`, the "
            "monitor and the daily loss limit count it as lost; `tradetui pnl` and a new session have exact figures"
        )
    return notices


def _start(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.launch.start import start_swarm
    from core.commands.other_swarms import check_restart
    from core.commands.trust import confirm_trust
    from core.session.hosts.admission import awaited
    from core.session.hosts.systemd import logout_kills_processes
    from core.session.store import stop_session
    from core.session.store.edits import changed_strategy_notice

    session = newest_session(arguments.session, console)
    state = session.running()
    is_idle = state is None or {each.state for each in state.processes} == {"stopped"}
    if state is not None and not is_idle and not arguments.restart:
        if not (absent := absent_members(session, state)):
            take_permit(session, session.settings(), arguments.permit)
            console.print(f"{session.directory.name}: already running; --restart restarts it")
            return 0
        console.print(f"restarting this host's processes, to start its {' and '.join(absent)}")
    confirm_trust(session, getattr(arguments, "trust", False), console)
    settings, processes = prepare(session, arguments)
    if any(name.startswith("gateway") for name in processes):
        check_restart(session, settings, console)
    asyncio.run(stop_session(session))
    _refuse_second_copies(session)
    failure = _wait_until_up(start_swarm(settings, owned=False, session=session, live=arguments.live))
    outcome = failure or f"started {', '.join(processes)}"
    console.print(f"{session.directory.name}: {outcome}", soft_wrap=True)
    if failure:
        return 1
    if any(name.startswith("node") for name in processes):
        checks = asyncio.run(_describe_checks(session, settings))
        remarks(console).print(checks, soft_wrap=True)
    for notice in _account_notices(settings):
        remarks(console).print(notice, style="yellow", soft_wrap=True)
    if changed := changed_strategy_notice(session):
        remarks(console).print(changed, style="yellow", soft_wrap=True)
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
    from core.observe.client.order_checks import UNKNOWN_CHECKS, Checked, OrderChecks, order_checks

    if not settings.strategy:
        return OrderChecks(Checked.LIMITS, Verification.BUILT_IN).text
    from core.observe.client.link import SwarmLink
    from core.observe.client.positions.protection import has_stops_within_bar
    from core.observe.client.stop_notices import are_stops_settled, stops_at_start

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


def _refuse_second_copies(session: Session) -> None:
    """Raise SessionError if the session's processes run without a supervisor."""
    from core.commands.launch.start import LET_GO_S
    from core.session.store.use import is_in_use

    deadline_s = time.monotonic() + LET_GO_S
    while is_in_use(session.directory):
        if time.monotonic() > deadline_s:
            raise SessionError(
                f"processes of {session.directory.name} already run on this host, as services or in the foreground; "
                f"stop them first, or under systemd run `sudo tradetui service {session.directory} --start`"
            )
        time.sleep(POLL_S)


def absent_members(session: Session, state: SupervisorStatus) -> list[str]:
    """Return the roles for which this host has a key but no running process.

    Either the supervisor gave up restarting the process, or the key was added after the supervisor started.
    """
    from core.session.hosts.own_keys import usable_key_files

    absent, given_up = [], {each.name for each in state.processes if each.state == "stopped"}
    for role in ("node", "gateway", "recorder") if session.is_joined else ():
        keys = usable_key_files(session, role)
        if any(role in given_up or key.stat().st_mtime_ns > state.started_ns for key in keys):
            absent.append(role)
    return absent


def _wait_until_up(swarm: StartedSwarm) -> str:
    """Wait until each process runs or is stopped, and return what failed, or an empty string.

    Raises SessionError if the supervisor exits first.
    """
    from core.commands.launch.start import why_it_stopped

    while swarm.supervisor.poll() is None:
        state = swarm.session.running()
        if state is not None and state.ready and all(each.state in ("running", "stopped") for each in state.processes):
            if state.run_state is RunState.FAILED:
                return state.phase
            lost = ", ".join(each.name for each in state.processes if each.state == "stopped")
            return lost and f"failed: {lost} could not start; see {swarm.session.directory / 'log'}"
        time.sleep(POLL_S)
    raise SessionError(f"the session did not start: {why_it_stopped(swarm.session).removeprefix('failed: ')}")
