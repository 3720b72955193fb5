"""`tradetui resume`: lets a halted or reducing swarm trade again."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_reason_flag
from core.commands.session_argument import add_session_argument, running_session


def add_resume_command(commands: Commands) -> None:
    resume = add_command(
        commands,
        "resume",
        "resume trading after `tradetui kill`, `reduce`, `flatten` or the daily loss limit",
        example='tradetui resume --reason "prices are right again"',
    )
    add_reason_flag(resume)
    add_session_argument(resume)
    resume.set_defaults(run=_resume)


def _resume(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.swarm.trading import change_trading
    from core.model.state.signed_changes import TradingState

    session = running_session(arguments.session)
    return 0 if asyncio.run(change_trading(session, TradingState.ACTIVE, arguments.reason, console)) else 1
