"""`tradetui flatten`: close positions at the exchange through the log, and leave the swarm reducing."""

from __future__ import annotations

import argparse
import asyncio
import sys

from rich.console import Console

from core.commands.hosts.first_halt import default_reason
from core.commands.launch.loading.phase import finish_loading
from core.commands.other_swarms import name_other_swarms, name_swarm
from core.commands.session_argument import running_session
from core.observe.client.client import attached
from core.observe.client.flatten import (
    being_closed,
    flatten,
    instruments_named,
    positions_text,
    replacement_warning,
    what_remains,
)
from core.session.process.consoles import remarks
from core.session.process.waiting import wait_until
from core.session.settings import ConfigError
from core.session.store import Session

CONNECT_TIMEOUT_S = 10.0


def run_flatten(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.wait is not None and not arguments.wait >= 0:
        raise ConfigError(f"--wait {arguments.wait:g}: expected 0 or more seconds")
    names = [name for part in (arguments.symbols or "").split(",") if (name := part.strip())]
    if arguments.symbols is not None and not names:  # an unset shell variable must not close everything
        raise ConfigError("--symbols names no instrument; omit it to close all positions")
    session = running_session(arguments.session)
    if arguments.session is None:
        name_other_swarms([session], "flatten", console)
    if not arguments.yes and not sys.stdin.isatty():
        raise ConfigError("flatten asks for confirmation, but there is no terminal; add --yes")
    return asyncio.run(_connected(session, names, arguments, console))


async def _connected(session: Session, names: list[str], arguments: argparse.Namespace, console: Console) -> int:
    def warn_of_replacement(earlier: set[int]) -> None:
        if warning := replacement_warning(client.snapshot(), earlier, instruments):
            remarks(console).print(warning, style="yellow")

    finish_loading()
    async with attached(session, CONNECT_TIMEOUT_S, past_cycles=False) as client:
        await wait_until(lambda: bool(client.snapshot().positions), CONNECT_TIMEOUT_S)
        snapshot = client.snapshot()
        instruments = instruments_named(snapshot, names)
        name_swarm(session, console)
        console.print(f"to close: {positions_text(snapshot, instruments) or 'no position at present'}")
        warn_of_replacement(being_closed(snapshot))
        if not arguments.yes and not await _is_confirmed(console):
            console.print("nothing was changed")
            return 1
        replaced = being_closed(client.snapshot())
        console.print(await flatten(client, instruments, arguments.reason or f"flatten, {default_reason()}"))
        is_flat, lines = await what_remains(client, instruments, arguments.wait)
        console.print("\n".join(lines))
        warn_of_replacement(replaced)  # "the positions are closed" must not be the last line
    return 0 if is_flat else 1


async def _is_confirmed(console: Console) -> bool:
    """Ask on the terminal without blocking the event loop, which keeps the links alive."""
    console.print("Close at market prices, and then only reduce? [y/N] ", end="")
    loop, typed = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(sys.stdin, typed.set)
    try:
        await typed.wait()
    finally:
        loop.remove_reader(sys.stdin)
    return sys.stdin.readline().strip().lower() in ("y", "yes")
