"""`tradetui kill`: halts one swarm or all of them. `core.commands.hosts.first_halt` has already told the gateways."""

from __future__ import annotations

import asyncio
import io
from pathlib import Path

from rich.console import Console

from core.commands.other_swarms import deleted_session, name_other_swarms, name_swarm, session_elsewhere
from core.commands.session_argument import running_session
from core.commands.swarm.trading import change_trading
from core.runtime.consoles import PlainConsole, print_error, remarks
from core.runtime.home import home_directory
from core.runtime.registry.stranded import stop_swarm
from core.runtime.registry.swarms import KnownSwarm, active_swarms
from core.runtime.session import Session, SessionError
from core.runtime.session.presence import has_folder
from core.state.signed_changes import TradingState


async def kill_one(directory: Path | None, reason: str, console: Console) -> bool:
    """Halt the swarm in `directory`, or else the default one, and return whether it halted. Raises SessionError."""
    if directory is not None:
        return await _halt(deleted_session(directory) or running_session(directory), reason, console)
    session = session_elsewhere()
    if session is None:
        session = running_session(None)
    else:
        remarks(console).print(f"using session {session.directory}", highlight=False, soft_wrap=True)
    try:
        return await _halt(session, reason, console)
    finally:
        name_other_swarms(session, "kill", console)


async def kill_all(reason: str, console: Console) -> bool:
    """Halt all swarms at once, and return whether each has halted. Raises SessionError if none is running."""
    swarms = active_swarms()
    if not swarms:
        raise SessionError(f"no swarm is running with the home directory {home_directory()}, so nothing was halted")
    outcomes = await asyncio.gather(*(_halt_among_others(swarm, reason, console) for swarm in swarms))
    failed = [swarm.name for swarm, has_halted in zip(swarms, outcomes, strict=True) if not has_halted]
    if failed:
        print_error(f"{', '.join(failed)} may still send orders; repeat this command, or use `tradetui stop`", console)
    return not failed


async def _halt_among_others(swarm: KnownSwarm, reason: str, console: Console) -> bool:
    """Halt a swarm, and print the outcome with its name on each line."""
    output = io.StringIO()
    has_halted = False
    try:
        has_halted = await _halt(swarm.session, reason, PlainConsole(file=output, soft_wrap=True, color_system=None))
    except Exception as error:  # No failure may keep the other swarms from halting.
        print_error(f"{swarm.name}: {error}", console)
    for line in output.getvalue().splitlines():
        console.print(f"{swarm.name}: {line}", highlight=False, soft_wrap=True)
    return has_halted


async def _halt(session: Session, reason: str, console: Console) -> bool:
    if has_folder(session):
        has_halted = await change_trading(session, TradingState.HALTED, reason, console)
        if has_halted:
            console.print("stops are off too; `tradetui reduce` lets them act again", highlight=False)
        name_swarm(session, console)
        return has_halted
    await stop_swarm(session)
    console.print(
        "swarm: stopped, because the key that signs a halt is gone with its folder; check the venue for open orders "
        "and positions",
        highlight=False,
    )
    return True
