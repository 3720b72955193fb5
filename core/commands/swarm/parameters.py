"""`tradetui parameters`: shows the parameters of the user's strategy, and changes them while it trades."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Sequence
from typing import Final

from rich.console import Console
from rich.table import Table

from core.commands.session_argument import session_and_changes
from core.model.node_status import OwnParameter, own_parameters
from core.observe.client.client import attached
from core.session.store import Session, SessionError
from core.session.strategy_source import parse_parameters
from core.strategy.load import check_parameters

TIMEOUT_S: Final = 10.0


def run_parameters(arguments: argparse.Namespace, console: Console) -> int:
    session, changes = session_and_changes(arguments)
    asyncio.run(parameters_command(session, changes, console))
    return 0


async def parameters_command(session: Session, changes: Sequence[str], console: Console) -> None:
    """Apply `changes` to the strategy parameters of a running swarm or, if there are none, print all parameters.

    Raises SessionError if the swarm is not running, has no such parameter, or rejects the change.
    """
    async with attached(session, TIMEOUT_S, read_only=not changes and session.is_remote()) as client:
        known = own_parameters(client.snapshot().nodes)
        if changes:
            console.print(await client.change_parameters(checked(changes, known)))
        else:
            console.print(_table(known))


def checked(changes: Sequence[str], known: Sequence[OwnParameter]) -> dict[str, float]:
    """Parse and validate words such as `fast=20`. Raises SessionError that lists the allowed names or values."""
    try:
        values = parse_parameters(",".join(changes))
        check_parameters(values, known)
    except ValueError as error:
        raise SessionError(str(error)) from None
    return values


def _table(known: Sequence[OwnParameter]) -> Table:
    table = Table("parameter", "value", "from", "to")
    for each in known:
        table.add_row(each.name, *(f"{number:,.10g}" for number in (each.value, each.low, each.high)))
    return table
