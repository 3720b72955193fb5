"""`tradetui resolve`: lists the orders in doubt, and settles those that the venue cannot settle by itself."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Sequence

from rich.console import Console
from rich.table import Table

from core.commands.session_argument import running_session
from core.model.resolution import OrderInDoubt
from core.model.text.formats import TimeForm, format_time
from core.observe.client.client import SwarmClient, linked
from core.session.process.consoles import remarks
from core.session.process.waiting import wait_until
from core.session.settings import ConfigError
from core.session.store import Session, SessionError

CONNECT_TIMEOUT_S = 10.0
HOW_TO_RESOLVE = (
    "First make sure that the order can no longer arrive: stop the gateway process that sent it if that was replaced, "
    "or revoke its credentials at the venue. Then run `tradetui resolve --order ID` or `tradetui resolve --all`."
)


def run_resolve(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.filled and not arguments.order:
        raise ConfigError("--filled describes a single order; name it with --order ID")
    if (arguments.price or arguments.fee) and not arguments.filled:
        raise ConfigError("--price and --fee describe a fill; give its quantity with --filled")
    return asyncio.run(_connected(running_session(arguments.session), arguments, console))


async def _connected(session: Session, arguments: argparse.Namespace, console: Console) -> int:
    async with linked(session, read_only=session.is_remote() and not (arguments.order or arguments.all)) as client:
        return await resolve_orders(client, arguments, console)


async def resolve_orders(client: SwarmClient, arguments: argparse.Namespace, console: Console) -> int:
    """List or settle the orders in doubt; return the exit code. Raises SessionError if the gateway does not respond."""
    # A connection is not enough: only the gateways' first reports show which of them is the standby.
    await wait_until(lambda: any(each.state == "active" for each in client.snapshot().gateways), CONNECT_TIMEOUT_S)
    if arguments.order:
        console.print(await client.resolve_order(arguments.order, arguments.filled, arguments.price, arguments.fee))
        return 0
    orders = await client.orders_in_doubt()
    stuck = [each for each in orders if each.expires_ms is None]
    if not orders:
        console.print("no order is in doubt")
    elif not arguments.all or not stuck:
        console.print(_table(orders))
        remarks(console).print(
            HOW_TO_RESOLVE if stuck else "No action is needed: the gateway settles these orders itself."
        )
    failed = 0
    for each in stuck if arguments.all else ():
        try:
            console.print(await client.resolve_order(each.order))
        except SessionError as error:
            remarks(console).print(str(error))
            failed += 1
    return 1 if failed else 0


def _table(orders: Sequence[OrderInDoubt]) -> Table:
    table = Table(show_edge=False)
    table.add_column("order", no_wrap=True)
    for name in ("terms", "in doubt because", "ends"):
        table.add_column(name, overflow="fold")
    for each in orders:
        ends = "needs an operator"
        if each.expires_ms is not None:
            ends = f"by itself at {format_time(each.expires_ms * 1_000_000, TimeForm.CLOCK)}"
        table.add_row(
            each.order, f"{each.side} {each.quantity} {each.instrument} at {each.limit_price}", each.reason, ends
        )
    return table
