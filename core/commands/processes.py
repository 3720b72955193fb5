"""`tradetui node`, `gateway`, `venue` and `recorder`: run one process of a session in the foreground."""

from __future__ import annotations

import argparse
import asyncio
import os
import shlex
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_live_flag, add_number
from core.commands.session_argument import add_session_argument, bot_chain, running_session
from core.model.errors import SessionError
from core.model.text.masking import mask_text
from core.session.process.consoles import print_error, remarks

if TYPE_CHECKING:
    from core.session.store import Session


def add_process_commands(commands: Commands) -> None:
    node = add_command(
        commands, "node", "run one node of a session as its own process", example="tradetui node --id 0 desk"
    )
    add_number(node, "--id N", None, "number of the node to run, counted from 0; not on a joined host")
    add_session_argument(node)
    _add_listen_flag(node)
    gateway = add_command(
        commands,
        "gateway",
        "run a session's gateway, the process that sends orders to the venue",
        example="tradetui gateway desk",
    )
    add_number(
        gateway,
        "--id N",
        0,
        "which gateway to run: 0, or 1 for the second gateway of a session started with --gateways 2",
    )
    add_session_argument(gateway)
    add_live_flag(gateway)
    _add_listen_flag(gateway)
    venue = add_command(
        commands,
        "venue",
        "run a session's embedded venue, the process that matches orders",
        example="tradetui venue desk",
    )
    add_session_argument(venue)
    recorder = add_command(
        commands,
        "recorder",
        "run a recorder, the process that records and sends alerts",
        example="tradetui recorder desk",
    )
    add_session_argument(recorder)
    for process in (node, gateway, recorder):
        process.add_argument("--health", metavar="HOST:PORT", help="serve /healthz and /readyz at this address")
    for process in (node, gateway, venue, recorder):
        process.set_defaults(run=_run_process)


def _add_listen_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--listen",
        metavar="HOST:PORT",
        help="address on which this process accepts connections from the swarm; default: the address "
        "given to `tradetui join`, else loopback only",
    )


def _run_process(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.launch.process import needs_repair
    from core.session.hosts.systemd import EXIT_NEEDS_REPAIR, is_service, notify

    try:
        return _run_foreground(arguments, console)
    except Exception as error:
        if not (is_service() and needs_repair(error)):
            raise
        notify(f"STATUS={mask_text(str(error))}")
        print_error(error, console)
        return EXIT_NEEDS_REPAIR


def _run_foreground(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.launch.companion import recorder_beside
    from core.commands.launch.process import run_process
    from core.commands.other_swarms import check_restart
    from core.exchanges.connectors.live_permit import pass_permit_on
    from core.exchanges.connectors.live_venue import confirm_live, give_leave
    from core.session.store import GATEWAY_ID, Session, gateway_name
    from core.session.store.takeover import must_own_positions

    name = arguments.command
    # A unit's command outlasts the bot's edits, and the folder that it names.
    named = Session(arguments.session.resolve()) if arguments.session else running_session(None)
    chain = bot_chain(named, console)
    session = running_session(chain[-1].directory)
    must_own_positions(session)
    if name == "node" and arguments.id is not None:
        name = f"node-{arguments.id}"
    elif name == "node" and not session.is_joined:
        raise SessionError("add --id N to say which of the session's nodes to run")
    if name == "gateway":
        name = gateway_name(GATEWAY_ID + getattr(arguments, "id", 0))
    if len(chain) > 1:
        _check_successor(name, chain, console)
    if name.startswith("gateway"):
        pass_permit_on(chain)
        confirm_live(session.settings(), arguments.live, session=session)
        check_restart(session, session.settings(), console)
        give_leave(session, session.settings(), arguments.live)
    listen, health = getattr(arguments, "listen", None), getattr(arguments, "health", None)
    with recorder_beside(name, session):
        run_process(name, session, owned=False, listen=listen, health=health)
    return 0


def _check_successor(name: str, chain: list[Session], console: Console) -> None:
    """End a process that was meant for the first session of `chain`, unless it can serve the last one."""
    from core.commands.launch.host import host_processes
    from core.observe.recorder.notify.last_word import report_failure
    from core.session.process.process_care import EXIT_STOPPED

    session = chain[-1]
    if not os.access(session.directory, os.W_OK):
        reason = (
            f"the bot does not trade, because this process may not write to its newest session; run `sudo tradetui "
            f"service {shlex.quote(str(session.directory))} --start`"
        )
        asyncio.run(report_failure(chain[0], name, reason))  # The alert needs a folder that can be written.
        raise SessionError(reason)
    if name not in host_processes(session, session.settings()):
        remarks(console).print(f"the bot no longer has a {name}")
        raise SystemExit(EXIT_STOPPED)
