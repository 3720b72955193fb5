"""`tradetui move`: gives a node or gateway another address."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.hosts.admitting import move
from core.commands.session_argument import running_session
from core.session.hosts.admission import member_text


def run_move(arguments: argparse.Namespace, console: Console) -> int:
    entry = asyncio.run(move(running_session(arguments.session), arguments.name, arguments.address))
    console.print(f"moved {member_text(entry)}")
    return 0
