"""`tradetui move`: gives a node or gateway another address."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.hosts.common import add_joined_session_flag
from core.commands.session_argument import running_session


def add_move_command(commands: Commands) -> None:
    move = add_command(
        commands, "move", "give a node or gateway another address", example="tradetui move node-2 n2.example:7000"
    )
    move.add_argument("name", metavar="NAME", help="the member's name, such as node-2")
    move.add_argument("address", metavar="HOST:PORT", help="the member's new UDP address")
    add_joined_session_flag(move)
    move.set_defaults(run=_move)


def _move(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.admitting import move
    from core.session.hosts.admission import member_text

    entry = asyncio.run(move(running_session(arguments.session), arguments.name, arguments.address))
    console.print(f"moved {member_text(entry)}")
    return 0
