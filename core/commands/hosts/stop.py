"""`tradetui stop`: ends a supervisor on this machine, or every member of a swarm on several hosts."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import sys
import time
from typing import Final

from rich.console import Console
from rich.text import Text

from core.commands.other_swarms import deleted_session, name_other_swarms
from core.commands.profile import stop_program
from core.commands.session_argument import profiled_program, running_session
from core.model.errors import SessionError
from core.model.records import StopState, VenueState
from core.model.text.plain_text import plain
from core.observe.client.stop_notices import are_stops_settled, describe_protection
from core.observe.client.trading_verdict import Activity, trading_verdict
from core.session.exit_problems import read_exit_problems
from core.session.hosts.own_keys import usable_key_files
from core.session.left_stops import UNKNOWN_HOLDINGS, Holdings, describe_left
from core.session.process.consoles import PlainConsole, print_error, remarks
from core.session.process.waiting import wait_until
from core.session.registry.account import stored_account
from core.session.registry.stranded import stop_swarm, stranded_swarm
from core.session.store import Session, stop_session

SETTLE_S: Final = 5.0
"""How long `--local` waits for the other hosts to replace the leader or the gateway that it has stopped."""
_OTHERS_UNKNOWN: Final = (
    "this host cannot tell whether the other hosts protect the positions; check `tradetui status` on an operator's host"
)


def run_stop(arguments: argparse.Namespace, console: Console) -> int:
    if (program := profiled_program(arguments.session)) is not None:
        asyncio.run(stop_program(program, console))
        return 0
    session = deleted_session(arguments.session) or running_session(arguments.session)
    if arguments.session is None and not arguments.local:
        confirm_stop(session)
    try:
        return 0 if asyncio.run(stop(session, console, local=arguments.local)) else 1
    finally:
        if arguments.session is None:
            name_other_swarms([session], "stop", console)


def confirm_stop(session: Session) -> None:
    """Ask at the terminal, if there is one, before other hosts are stopped. Raises SessionError unless confirmed."""
    if sys.stdin is None or not sys.stdin.isatty() or not session.is_spread():
        return
    if not usable_key_files(session, "operator"):  # Without that key, only this host's processes are stopped.
        return
    name = plain(session.directory.name)
    question = f"Stop {name} on all its hosts? Each must then be started again on that host. [y/N] "
    PlainConsole(stderr=True).print(Text(question), end="", soft_wrap=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise SessionError(
            f"nothing was stopped; `tradetui stop {name}` stops all hosts without asking, and --local only this one"
        )


async def stop(session: Session, console: Console, *, local: bool = False) -> bool:
    """Stop the swarm, or with `local` only this host's processes. Return whether they are all known to have stopped.

    Raises SessionError if the swarm cannot be reached.
    """
    name = session.directory.name
    began_ns = time.time_ns()
    if stranded_swarm(session) is not None or not session.is_remote():
        was_running = await stop_swarm(session)
        if was_running:
            _print_warnings(describe_left(session, began_ns), console)
            _print_warnings(read_exit_problems(session, began_ns), console)
            print_undelivered(session, console)
        console.print(f"{name}: {'stopped' if was_running else 'was not running'}")
        return True
    from core.observe.client.connection_keys import (
        MissingKeyError,  # Imported late: it loads QUIC, which would delay a local stop.
    )

    if not local:
        try:
            return await _stop_everywhere(session, console)
        except MissingKeyError:
            if session.running() is None:
                raise
    if not await stop_session(session):
        raise SessionError(
            f"`tradetui start` runs no process of session {name} on this host; stop services with `systemctl stop`, "
            "and foreground processes with SIGTERM"
        )
    if stored_account(session, {}) is not None:
        lines = await _protection_by_other_hosts(session)
        if lines is None:
            lines = [*describe_left(session, began_ns, is_stopped=False), _OTHERS_UNKNOWN]
        _print_warnings(lines, console)
    _print_warnings(read_exit_problems(session, began_ns), console)
    console.print(f"{name}: stopped on this host only; the other hosts keep running")
    return True


async def _protection_by_other_hosts(session: Session) -> list[str] | None:
    """Return a line for each open position, as the remaining members report it; None if no node and gateway do."""
    from core.observe.client.client import linked

    with contextlib.suppress(SessionError, OSError):  # This host may have no key, or the others may be down too.
        async with linked(session, read_only=True, past_cycles=False) as client:

            def is_settled() -> bool:
                now = client.snapshot()
                is_electing = trading_verdict(now).activity in (Activity.NO_LEADER, Activity.OUT_OF_REACH)
                return now.gateway_connected and not is_electing and are_stops_settled(now)

            await wait_until(is_settled, SETTLE_S)
            snapshot = client.snapshot()
            if snapshot.positions and snapshot.gateway_connected:
                return describe_protection(snapshot)
    return None


def _print_warnings(lines: list[str], console: Console) -> None:
    for line in lines:
        remarks(console).print(line, style="yellow")


def print_undelivered(session: Session, console: Console) -> None:
    if (session.directory / "alerts" / "queue").exists():  # The import would delay every other stop.
        from core.observe.recorder.notify.files import describe_undelivered

        _print_warnings(describe_undelivered(session), console)


async def _stop_everywhere(session: Session, console: Console) -> bool:
    from core.observe.client.client import linked
    from core.observe.client.remote.stop import stop_members

    began_ns = time.time_ns()
    async with linked(session, past_cycles=False) as client:
        left = await stop_members(client, lambda line: console.print(Text(plain(line))))
        has_account = stored_account(session, {}) is not None
        rows = client.snapshot().positions
        held = {row.instrument: row.quantity for row in rows if row.quantity and row.stop is not StopState.DUST}
        if has_account and (report := client.last_gateway_report) is not None:
            is_connected = report.venue == VenueState.CONNECTED
            holdings = Holdings(time.time_ns(), held, stops=report.stop_checks, is_connected=is_connected)
            _print_warnings(holdings.lines(is_stopped=not left), console)
        elif has_account:
            listed = plain(", ".join(f"{quantity:,.10g} {symbol}" for symbol, quantity in held.items()))
            lines = [f"still open by the nodes' books, but no gateway has confirmed it: {listed}"] if held else []
            _print_warnings([*lines, UNKNOWN_HOLDINGS], console)
    await stop_session(session)  # wait for this host's supervisor, so that `start` can follow at once
    _print_warnings(read_exit_problems(session, began_ns), console)
    print_undelivered(session, console)
    if left:
        print_error(f"{', '.join(left)} may still be running; repeat this command, or stop each on its host", console)
    else:
        console.print(f"{session.directory.name}: stopped")
    return not left
