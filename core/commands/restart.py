"""Starts a stored session again, for `tradetui start`, `tradetui attach` and a repeated command."""

from __future__ import annotations

import asyncio
import sqlite3
import time
from dataclasses import replace
from typing import IO, Final

from rich.console import Console

from core.commands.launch import early_supervisor, start
from core.commands.launch.host import host_processes
from core.commands.other_swarms import check_restart
from core.commands.trust import confirm_trust
from core.exchanges.connectors.live_venue import confirm_live, holdings_notice
from core.model.market.errors import MarketDataError
from core.model.records import OrderState
from core.session.home import home_directory
from core.session.process.consoles import remarks
from core.session.process.disk_trouble import explained
from core.session.settings import Settings
from core.session.store import Session, SessionError, stop_session
from core.session.store.edits import changed_strategy_notice
from core.session.store.spares import restore_files
from core.session.store.takeover import must_own_positions
from core.session.store.use import is_in_use
from net.storage.files import try_lock_file

POLL_S: Final = 0.1


def restart(
    session: Session,
    console: Console,
    *,
    live: bool,
    trust: bool = False,
    owned: bool = False,
    replaces_running: bool = False,
    cycles: int = 0,
) -> start.StartedSwarm:
    """Check a stored session, and start its processes on this host. Raises ConfigError or SessionError.

    `live` and `trust` are the command's flags; for `owned`, see `start_swarm`. With `replaces_running`, a running
    supervisor is stopped, but only after every check has passed. `cycles` is the number of further cycles to run; 0
    means no limit.
    """
    early_supervisor.discard()
    if session.directory.is_relative_to(home_directory()) or session.was_created_here():
        for text in restore_files(session):
            remarks(console).print(text, style="yellow", soft_wrap=True)
    confirm_trust(session, trust, console)  # Before the lock, because that writes into the folder.
    with start_lock(session):
        if session.running() is not None and not replaces_running:
            raise SessionError(f"another command has just started session {session.directory.name}")
        settings, processes = check_runnable(session, live=live)
        if any(name.startswith("node") for name in processes):  # Other hosts may lack the prices or the patterns.
            start.check_data(settings, session.instruments())
        if any(name.startswith("gateway") for name in processes):
            check_restart(session, settings, console)
        asyncio.run(stop_session(session))
        _refuse_second_copies(session)
        earlier = _earlier_totals(session) if cycles else start.EarlierTotals()
        limited = settings.model_copy(update={"cycles": earlier.cycles + cycles})
        started = start.start_swarm(limited, owned=owned, session=session, live=live)
    for notice in _notices(session, settings):
        remarks(console).print(notice, style="yellow", soft_wrap=True)
    return replace(started, earlier=earlier)


def check_runnable(session: Session, *, live: bool) -> tuple[Settings, tuple[str, ...]]:
    """Check that the session may trade, and return its settings and this host's processes.

    Orders to another machine need a permit, or `live` and a typed confirmation. Raises ConfigError or SessionError.
    """
    must_own_positions(session)
    settings = session.settings(to_run=True)
    processes = host_processes(session, settings)
    if not processes:
        raise SessionError(
            f"there is nothing to run: {session.directory} has no key of a current node, gateway or recorder; "
            "`tradetui join --role ROLE` creates one"
        )
    if any(name.startswith("gateway") for name in processes):
        confirm_live(settings, live, session=session)
    return settings, processes


def start_lock(session: Session) -> IO[str]:
    """Lock the session's start. A second command could otherwise take its swarm or its books too."""
    try:
        lock = try_lock_file(session.directory / "start.lock")
    except OSError as error:
        raise SessionError(explained(error)) from None
    if lock is None:
        name = session.directory.name
        raise SessionError(f"another command is starting session {name}; answer its question or end it")
    return lock


def _refuse_second_copies(session: Session) -> None:
    """Raise SessionError if the session's processes run without a supervisor."""
    deadline_s = time.monotonic() + start.LET_GO_S
    while is_in_use(session.directory):
        if time.monotonic() > deadline_s:
            raise SessionError(
                f"processes of {session.directory.name} already run on this host, as services or in the foreground; "
                f"stop them first, or under systemd run `sudo tradetui service {session.directory} --start`"
            )
        time.sleep(POLL_S)


def _notices(session: Session, settings: Settings) -> list[str]:
    """Return how the stored session differs from a new one: in its use of the account, and in its strategy's files."""
    notices = []
    if settings.venue_address and settings.existing_holdings == "trade":
        notices.append(f"{holdings_notice(settings)}, and later deposits")
    if changed := changed_strategy_notice(session):
        notices.append(changed)
    return notices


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
