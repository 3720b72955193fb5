"""`tradetui reduce`: lets a swarm send only orders that bring a position closer to zero."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_reason_flag
from core.commands.session_argument import add_session_argument, running_session


def add_reduce_command(commands: Commands) -> None:
    reduce = add_command(
        commands,
        "reduce",
        "only allow orders that bring a position closer to zero",
        example='tradetui reduce --reason "end of the day"',
    )
    add_reason_flag(reduce)
    add_session_argument(reduce)
    reduce.set_defaults(run=_reduce)


def _reduce(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.other_swarms import name_other_swarms
    from core.commands.swarm.trading import change_trading
    from core.model.state.signed_changes import TradingState

    session = running_session(arguments.session)
    try:
        return 0 if asyncio.run(change_trading(session, TradingState.REDUCING, arguments.reason, console)) else 1
    finally:
        if arguments.session is None:
            name_other_swarms([session], "reduce", console)
