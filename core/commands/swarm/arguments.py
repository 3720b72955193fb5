"""Arguments and handlers of `tradetui run`, `stop`, `limits` and `members`."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.arguments import Commands, add_live_flag, add_new_session_flag
from core.commands.profile import stop_program
from core.commands.session_argument import add_session_argument, profiled_program, running_session, session_and_changes
from core.commands.settings_flags import add_settings_flags, settings_of
from core.runtime.consoles import remarks
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError


def add_run_command(commands: Commands) -> None:
    run = commands.add_parser(
        "run", help="trade without the monitor; --json records how long each stage of the cycle took"
    )
    run.add_argument(
        "--cycles", type=int, required=True, metavar="N", help="number of trading cycles to run, 1 or more"
    )
    add_json_flag(run)
    add_new_session_flag(run)
    add_live_flag(run)
    add_settings_flags(run)
    run.set_defaults(run=_run)


def _run(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.swarm.starting import start_new_swarm
    from core.launch.run import follow_run

    if arguments.cycles < 1:
        raise ConfigError(f"--cycles {arguments.cycles}: must be at least 1")
    settings = settings_of(arguments).model_copy(update={"cycles": arguments.cycles})
    started = start_new_swarm(settings, arguments.session, remarks(console), owned=True, live=arguments.live)
    work = follow_run(started, started.session.settings(), json_file=arguments.json, console=console)
    return 0 if asyncio.run(work) else 1


def add_stop_command(commands: Commands) -> None:
    stop = commands.add_parser("stop", help="stop a running swarm, on all its hosts, or a profiled program by name")
    add_session_argument(stop)
    stop.add_argument(
        "--local", action="store_true", help="for a swarm on several hosts: stop only what `start` runs on this host"
    )
    stop.set_defaults(run=_stop)


def _stop(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.stop import confirm_stop, stop
    from core.commands.other_swarms import deleted_session, name_other_swarms

    if (program := profiled_program(arguments.session)) is not None:
        asyncio.run(stop_program(program, console))
        return 0
    session = deleted_session(arguments.session) or running_session(arguments.session)
    if arguments.session is None and not arguments.local:
        confirm_stop(session)
    session.mark_finished()
    try:
        return 0 if asyncio.run(stop(session, console, local=arguments.local)) else 1
    finally:
        if arguments.session is None:
            name_other_swarms(session, "stop", console)


def add_limits_command(commands: Commands) -> None:
    limits = commands.add_parser(
        "limits", help="show the trading limits of a running swarm; change them while it trades"
    )
    limits.add_argument(
        "changes",
        nargs="*",
        metavar="SESSION|NAME=VALUE",
        help="the session, followed by any trading limits to change, as NAME=VALUE; amounts are in the quote "
        "currency, price_band_bps in basis points",
    )
    add_session_argument(limits, word=False)
    limits.set_defaults(run=_limits)


def _limits(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.swarm.limits import parse_changes, set_limits, show_limits

    session, changes = session_and_changes(arguments)
    if changes:
        asyncio.run(set_limits(session, parse_changes(changes), console))
    else:
        asyncio.run(show_limits(session, console))
    return 0


def add_members_command(commands: Commands) -> None:
    members = commands.add_parser("members", help="show the voting nodes (the default), or add and remove nodes")
    actions = members.add_subparsers(dest="action", metavar="ACTION")
    for name, text in (("show", "list every member"), ("add", "start another node and add it to the voting nodes")):
        add_session_argument(actions.add_parser(name, help=text))
    remove = actions.add_parser("remove", help="remove a node from the swarm and end its process")
    remove.add_argument("--id", type=int, required=True, metavar="N", help="number of the node")
    add_session_argument(remove)
    add_session_argument(
        actions.add_parser(
            "rules",
            help="upgrade the swarm to the newest version of the rules by which nodes apply log entries; every "
            "voting node must support it",
        )
    )
    members.set_defaults(run=_members, session=None)


def _members(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.swarm.members import add_node, begin_rules, remove_node, show_members

    session = running_session(arguments.session)
    if arguments.action == "add":
        asyncio.run(add_node(session, console))
    elif arguments.action == "remove":
        asyncio.run(remove_node(session, arguments.id, console))
    elif arguments.action == "rules":
        asyncio.run(begin_rules(session, console))
    else:
        asyncio.run(show_members(session, console))
    return 0
