"""`tradetui kill`: halts one swarm or several. `core.commands.hosts.first_halt` has already told the gateways."""

from __future__ import annotations

import argparse
import asyncio
import io
from collections.abc import Sequence

from rich.console import Console

from core.commands.other_swarms import deleted_session, name_other_swarms, name_swarm, session_elsewhere
from core.commands.session_argument import running_session
from core.commands.swarm.protection import print_stops_after_halt
from core.commands.swarm.trading import cancel_stops, change_trading
from core.model.errors import SessionError
from core.model.state.signed_changes import TradingState
from core.session.home import home_directory
from core.session.process.consoles import PlainConsole, print_error, remarks
from core.session.registry.stranded import stop_swarm
from core.session.registry.swarms import KnownSwarm, active_swarms, swarms_at_exchanges
from core.session.store import Session
from core.session.store.presence import has_folder


def run_kill(arguments: argparse.Namespace, console: Console) -> int:
    reason = arguments.reason
    if arguments.all and arguments.session is not None:
        raise SessionError("nothing was halted: give either --all or a session")
    if arguments.all:
        if not (swarms := active_swarms()):
            raise SessionError(f"no swarm is running with the home directory {home_directory()}, so nothing was halted")
        halt = _halt_each(swarms, reason, console, cancels_stops=arguments.cancel_stops)
    elif arguments.session is None:
        halt = _halt_default(reason, console, cancels_stops=arguments.cancel_stops)
    else:
        named = deleted_session(arguments.session) or running_session(arguments.session)
        halt = _halt(named, reason, console, cancels_stops=arguments.cancel_stops)
    return 0 if asyncio.run(halt) else 1


async def _halt_default(reason: str, console: Console, *, cancels_stops: bool) -> bool:
    """Halt every swarm at an exchange, or else the newest swarm, and return whether each has halted.

    Raises SessionError.
    """
    swarms = swarms_at_exchanges()
    sessions = [swarm.session for swarm in swarms] or [_newest_session(console)]
    try:
        if len(swarms) > 1:
            return await _halt_each(swarms, reason, console, cancels_stops=cancels_stops)
        return await _halt(sessions[0], reason, console, cancels_stops=cancels_stops)
    finally:
        name_other_swarms(sessions, "kill", console)


def _newest_session(console: Console) -> Session:
    session = session_elsewhere()
    if session is None:
        return running_session(None)
    remarks(console).print(f"using session {session.directory}", soft_wrap=True)
    return session


async def _halt_each(swarms: Sequence[KnownSwarm], reason: str, console: Console, *, cancels_stops: bool) -> bool:
    """Halt the swarms concurrently, and return whether each has halted."""
    halts = [_halt_among_others(swarm, reason, console, cancels_stops=cancels_stops) for swarm in swarms]
    outcomes = await asyncio.gather(*halts)
    failed = [swarm.name for swarm, has_halted in zip(swarms, outcomes, strict=True) if not has_halted]
    if failed and cancels_stops:
        print_error(f"{', '.join(failed)} did not confirm the halt or --cancel-stops; see above", console)
    elif failed:
        print_error(f"{', '.join(failed)} may still send orders; repeat this command, or use `tradetui stop`", console)
    return not failed


async def _halt_among_others(swarm: KnownSwarm, reason: str, console: Console, *, cancels_stops: bool) -> bool:
    """Halt a swarm, and print the outcome with its name on each line."""
    output = io.StringIO()
    has_halted = False
    try:
        buffered = PlainConsole(file=output, soft_wrap=True, color_system=None)
        has_halted = await _halt(swarm.session, reason, buffered, cancels_stops=cancels_stops)
    except Exception as error:  # No failure may keep the other swarms from halting.
        print_error(f"{swarm.name}: {error}", console)
    for line in output.getvalue().splitlines():
        console.print(f"{swarm.name}: {line}", soft_wrap=True)
    return has_halted


async def _halt(session: Session, reason: str, console: Console, *, cancels_stops: bool) -> bool:
    if has_folder(session):
        has_halted = await change_trading(session, TradingState.HALTED, reason, console)
        is_cancelling = cancels_stops and await cancel_stops(session, reason, console)
        if has_halted:
            await print_stops_after_halt(session, console, cancelled=is_cancelling)
        name_swarm(session, console)
        return is_cancelling if cancels_stops else has_halted
    await stop_swarm(session)
    console.print(
        "swarm: stopped, because the key that signs a halt is gone with its folder; check the venue for open orders "
        "and positions"
    )
    if cancels_stops:
        console.print("no stop order was cancelled; cancel them at the exchange")
    return not cancels_stops
