"""Resumes a bot's stopped session for a command that has not changed, with the checks of `tradetui start`."""

from __future__ import annotations

import asyncio
import sqlite3
import time
from dataclasses import replace
from typing import IO, Final

from rich.console import Console

from core.commands.launch import early_supervisor, start
from core.commands.other_swarms import check_restart
from core.commands.trust import confirm_trust
from core.exchanges.connectors.live_venue import confirm_live
from core.model.market.errors import MarketDataError
from core.model.records import OrderState
from core.model.text.plain_text import plain
from core.session.process.disk_trouble import explained
from core.session.registry.swarms import KnownSwarm, active_swarms
from core.session.settings import Settings
from core.session.settings.editing import change_stored
from core.session.store import Session, SessionError, stop_session
from core.session.store.takeover import must_own_positions
from net.storage.files import try_lock_file

ENDING_S_MAX: Final = 60.0
"""How long to wait for a swarm that is shutting down."""
POLL_S: Final = 0.25


def resume_session(
    swarm: KnownSwarm, requested: Settings, console: Console, *, owned: bool, live: bool
) -> start.StartedSwarm:
    """Start the session for `requested.cycles` more cycles, or without a limit. Raises ConfigError or SessionError."""
    session = swarm.session
    early_supervisor.discard()
    with start_lock(swarm):
        must_be_stopped(swarm, console)
        must_own_positions(session)
        confirm_trust(session, False, console)
        settings = session.settings(to_run=True)
        confirm_live(settings, live, session=session)
        check_restart(session, settings, console)
        console.print(plain(f"resuming session {swarm.name}, because nothing has changed"), soft_wrap=True)
        earlier = _earlier_totals(session) if requested.cycles else start.EarlierTotals()
        try:
            change_stored(session.settings_file, "cycles", earlier.cycles + requested.cycles)
        except OSError as error:
            raise SessionError(explained(error)) from None
        started = start.start_swarm(settings, owned=owned, session=session, live=live)
    return replace(started, earlier=earlier)


def start_lock(swarm: KnownSwarm) -> IO[str]:
    """Lock the session's start. A second command could otherwise take its swarm or its books too."""
    try:
        lock = try_lock_file(swarm.session.directory / "start.lock")
    except OSError as error:
        raise SessionError(explained(error)) from None
    if lock is None:
        raise SessionError(f"another command is starting session {swarm.name}; answer its question or end it")
    return lock


def must_be_stopped(swarm: KnownSwarm, console: Console) -> None:
    """Wait for the swarm if it is shutting down. Raises SessionError if it keeps running."""
    session = swarm.session
    status = session.running()
    if status is not None and {each.state for each in status.processes} == {"stopped"}:
        asyncio.run(stop_session(session))  # The supervisor has given up.
    deadline_s = time.monotonic() + ENDING_S_MAX
    has_announced = False
    while active := [each for each in active_swarms() if each.session.directory == session.directory]:
        if not active[0].is_ending or time.monotonic() > deadline_s:
            second = "" if swarm.account is not None else "; --fresh starts a second paper account"
            raise SessionError(
                f"nothing was started: this bot is still running; `tradetui attach {swarm.name}` shows it, and "
                f"`tradetui stop {swarm.name}` stops it{second}"
            )
        if not has_announced:
            has_announced = True
            console.print(f"waiting up to {ENDING_S_MAX:.0f} s for session {swarm.name} to shut down", style="dim")
        time.sleep(POLL_S)


def _earlier_totals(session: Session) -> start.EarlierTotals:
    # Imported late, because it loads the code of the nodes and the gateway.
    from core.orders.accounting.orders.sources import order_sources

    try:
        with order_sources(session) as sources:
            longest = sources.longest
    except (OSError, ValueError, RuntimeError, sqlite3.Error, MarketDataError):
        # The swarm may recover from this damage. `CycleGoal` then raises the limit.
        longest = None
    if longest is None:
        return start.EarlierTotals()
    closed = longest.state.orders_closed
    filled = closed.get(OrderState.FILLED, 0)
    return start.EarlierTotals(
        cycles=longest.state.cycles_done,
        orders_filled=filled,
        orders_unfilled=sum(closed.values()) - filled - closed.get(OrderState.DENIED, 0),
    )
