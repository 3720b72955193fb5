"""Starts the swarm of `tradetui` and `tradetui run`.

On a live market the command continues its bot: it resumes the newest session if nothing has changed, and otherwise
creates a session that takes over from it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rich.console import Console

from core.commands.launch import start
from core.commands.launch.preflight import check_new_session
from core.commands.launch.readiness import Readiness
from core.commands.other_swarms import refuse_shared_account
from core.commands.restart import restart, start_lock
from core.commands.swarm.damage import damage_of, repair_sessions
from core.exchanges.connectors.live_venue import confirm_live
from core.market.live.live_market import parse_market
from core.model.market.spec import Instruments
from core.model.records import Severity
from core.model.text.formats import format_amount
from core.model.text.plain_text import plain
from core.session.registry.account import account_of
from core.session.registry.bots import newest_of_bot, other_bots, replaced_bot
from core.session.registry.stranded import refuse_occupied_folder
from core.session.registry.swarms import KnownSwarm, active_swarms, known_swarms, swarm_of
from core.session.settings import Settings
from core.session.store import Session, SessionError, stop_session
from core.session.store.request import changes_since, read_request, request_of, write_request
from core.session.store.takeover import read_handed_over
from core.strategy.trial.patience import Patience

if TYPE_CHECKING:
    from core.market.live.opening import OpenedMarket

ENDING_S_MAX: Final = 60.0
"""How long to wait for a swarm that is shutting down."""
POLL_S: Final = 0.25


@dataclass(frozen=True, slots=True)
class Succession:
    """What a new session on a live market continues."""

    predecessor: KnownSwarm | None = None
    """The bot's newest session, which is stopped."""
    is_fresh: bool = False
    """Whether the user wants to continue nothing."""
    config: Path | None = None
    """The command's settings file."""


def start_bot(
    settings: Settings,
    directory: Path | None,
    console: Console,
    *,
    owned: bool,
    live: bool,
    fresh: bool = False,
    config: Path | None = None,
) -> start.StartedSwarm:
    """Resume the bot's newest session, or else call `start_new_swarm`. Raises ConfigError or SessionError.

    A `directory` must be new, or hold the session that this command created.
    """
    if not settings.market:
        return start_new_swarm(settings, directory, console, owned=owned, live=live)
    for text in repair_sessions():
        console.print(plain(text), style="yellow", soft_wrap=True)
    if directory is not None and (directory / "session.toml").exists():
        named = _named_swarm(directory, settings, fresh=fresh)
        return _resume(named, settings, console, owned=owned, live=live)
    newest = None if fresh else _find_newest(settings)
    if newest is not None and newest.session.is_spread():
        newest = None  # No single host can resume it or take over from it.
    if newest is not None:
        changes = changes_since(newest.session, settings)
        if damage := damage_of(newest.session):
            console.print(plain(f"session {newest.name} cannot be resumed: {damage}"), style="yellow", soft_wrap=True)
        elif changes == [] and directory is None and not read_handed_over(newest.session).claims:
            return _resume(newest, settings, console, owned=owned, live=live)
        if not settings.venue_address:  # At a venue, `refuse_shared_account` names every swarm that is in the way.
            _must_be_stopped(newest, console)
        if changes:
            console.print(plain(f"changed since session {newest.name}: {', '.join(changes)}"), soft_wrap=True)
    succession = Succession(newest, is_fresh=fresh, config=config)
    return start_new_swarm(settings, directory, console, owned=owned, live=live, succession=succession)


def _resume(swarm: KnownSwarm, requested: Settings, console: Console, *, owned: bool, live: bool) -> start.StartedSwarm:
    _must_be_stopped(swarm, console)
    started = restart(swarm.session, console, live=live, owned=owned, cycles=requested.cycles)
    console.print(plain(f"resuming session {swarm.name}, because nothing has changed"), soft_wrap=True)
    return started


def _must_be_stopped(swarm: KnownSwarm, console: Console) -> None:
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


def _named_swarm(directory: Path, settings: Settings, *, fresh: bool) -> KnownSwarm:
    """Return the swarm in `directory`. Raises SessionError unless this command may resume it."""
    session = Session(directory.resolve())
    changes = changes_since(session, settings)
    if fresh or changes is None:
        raise SessionError(f"{directory} already holds a session; choose another --session or attach to it")
    if changes:
        raise SessionError(
            f"{directory} holds a session that differs in {', '.join(changes)}; leave out --session, or choose a new "
            "directory, for a session that takes over from it"
        )
    return swarm_of(session)


def _find_newest(settings: Settings) -> KnownSwarm | None:
    """Return the bot's newest session. The exchange is asked only if that may have used another API key."""
    if (newest := newest_of_bot(settings)) is not None or not settings.venue_address:
        return newest
    request = request_of(settings)
    alike = next((each for each in _swarms_at_venue(settings) if read_request(each.session) == request), None)
    if alike is None or (instruments := alike.session.instruments()) is None:
        return None
    from core.orders.takeover.recognition import recognise_account

    recognise_account(settings, instruments)
    return newest_of_bot(settings)


def start_new_swarm(
    settings: Settings,
    directory: Path | None,
    console: Console,
    *,
    owned: bool,
    live: bool,
    succession: Succession | None = None,
) -> start.StartedSwarm:
    """Check the strategy, the market and the venue, create a session, and start its swarm.

    At an exchange, the session takes over what earlier sessions left open. Without a `succession`, no command resumes
    it. For `owned` and `live`, see `start_swarm`. Raises ConfigError or SessionError.
    """
    say = partial(console.print, style="dim")
    patience = Patience(partial(say, soft_wrap=True), is_urgent=partial(_has_waiting_stops, settings))
    traded, readiness = check_new_session(settings, patience, describe=say, with_dates=True)
    if readiness.obstacles and not _swarms_at_venue(settings):
        readiness.accept()  # Refuse before the user is asked to confirm anything.
    predecessor = None if succession is None else succession.predecessor
    confirm_live(settings, live, session=None if predecessor is None else predecessor.session)
    instruments = traded if isinstance(traded, Instruments) else traded.market.traded
    is_fresh = succession is not None and succession.is_fresh
    replaced = None
    if succession is not None and predecessor is None and not isinstance(traded, Instruments):
        if not is_fresh and directory is None:
            replaced = replaced_bot(settings, quote=traded.market.quote, config=succession.config)
        predecessor = replaced
    with contextlib.ExitStack() as locks:
        if settings.venue_address or predecessor is not None:
            # Imported late, because it loads the code of the nodes and the gateway.
            from core.commands.swarm.successor import create_successor
            from core.orders.takeover.account import account_lock
            from core.orders.takeover.recognition import recognise_account

            if directory is not None:
                refuse_occupied_folder(directory)
            earlier = None if replaced is None else replaced.session
            if replaced is not None:
                console.print(plain(f"changed since session {replaced.name}: market"), soft_wrap=True)
            if settings.venue_address:
                locks.enter_context(account_lock(settings, say))
                recognise_account(settings, instruments)
                refuse_shared_account(settings, instruments.symbols, console)
            elif predecessor is not None:
                locks.enter_context(start_lock(predecessor.session))
                earlier = predecessor.session
            session = create_successor(
                settings, traded, directory, console, readiness=readiness, predecessor=earlier, fresh=is_fresh
            )
        else:
            session = _create_first(settings, traded, directory, console, readiness=readiness)
        if settings.strategy and settings.market and not settings.venue_address:
            say("no stop order rests at this venue, so any stops need a running swarm")
        if succession is not None:
            write_request(session, settings, succession.config)
            if predecessor is None:
                _announce_new_ledger(session, settings, console)
        limited = session.settings().model_copy(update={"cycles": settings.cycles})
        return start.start_swarm(limited, owned=owned, session=session, live=live)


def _announce_new_ledger(session: Session, settings: Settings, console: Console) -> None:
    """Say so if the session continues no ledger, although the account has other bots."""
    if not (session.directory / "ledger").exists() and (others := other_bots(settings)):
        names = ", ".join(each.name for each in others)
        text = plain(f"this is a new bot with a new ledger, halt and capital, beside the bot of session {names}")
        console.print(text, style="yellow", soft_wrap=True)
        session.add_event(Severity.INFO, "session", text)


def _create_first(
    settings: Settings,
    traded: Instruments | OpenedMarket,
    directory: Path | None,
    console: Console,
    *,
    readiness: Readiness,
) -> Session:
    """Create a session that takes nothing over, at the embedded venue."""
    say = partial(console.print, style="dim")
    session = start.new_session(settings, directory, traded=traded, console=console)
    for text in readiness.accept():
        say(text, style="yellow")
        session.add_event(Severity.WARNING, "session", text)
    if settings.market:
        say(f"a new paper account, with {format_amount(settings.starting_cash)} in cash")
    return session


def _swarms_at_venue(settings: Settings) -> list[KnownSwarm]:
    """Return the swarms that have traded at this venue. Only the exchange can tell whether on this account."""
    account = account_of(settings, os.environ)
    if account is None:
        return []
    return [each for each in known_swarms() if each.account and each.account.venue == account.venue]


def _has_waiting_stops(settings: Settings) -> bool:
    if not (swarms := _swarms_at_venue(settings)):
        return False
    from core.orders.takeover.predecessors import have_left_stops

    return have_left_stops(swarms, parse_market(settings.market).symbols if settings.market else ())
