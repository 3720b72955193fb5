"""Starts a new swarm for `tradetui` and `tradetui run`."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from rich.console import Console

from core.commands.other_swarms import refuse_shared_account
from core.gateway.adapters.live_venue import confirm_live
from core.launch import start
from core.launch.preflight import check_new_session
from core.market.live.live_market import parse_market
from core.market.spec import Instruments
from core.model.records import Severity
from core.runtime.registry.account import account_of
from core.runtime.registry.stranded import refuse_occupied_folder
from core.runtime.registry.swarms import KnownSwarm, known_swarms
from core.runtime.settings import Settings
from core.strategy.trial.patience import Patience


def start_new_swarm(
    settings: Settings, directory: Path | None, console: Console, *, owned: bool, live: bool
) -> start.StartedSwarm:
    """Check the strategy, the market and the venue, create a session, and start its swarm.

    At an exchange, the session takes over what earlier sessions left open. For `owned` and `live`, see `start_swarm`.
    Raises ConfigError or SessionError.
    """
    say = partial(console.print, style="dim")
    patience = Patience(partial(say, soft_wrap=True), is_urgent=partial(_has_waiting_stops, settings))
    traded, readiness = check_new_session(settings, patience, describe=say, with_dates=True)
    if readiness.obstacles and not _swarms_at_venue(settings):
        readiness.accept()  # Refuse before the user is asked to confirm anything.
    confirm_live(settings, live)
    instruments = traded if isinstance(traded, Instruments) else traded.market.traded
    if not start.reads_account(settings):
        refuse_shared_account(settings, instruments.symbols, console)
        session = start.new_session(settings, directory, traded=traded, console=console)
        for text in readiness.accept():
            say(text, style="yellow")
            session.add_event(Severity.WARNING, "session", text)
        if settings.venue_address and settings.existing_holdings == "keep":
            say("the swarm sells only what it has bought or starts with, and never short (--existing-holdings keep)")
        if settings.strategy and (settings.market or settings.venue_address):
            say("no stop order rests at this venue, so any stops need a running swarm")
        return start.start_swarm(settings, owned=owned, session=session, live=live)
    # Imported late, because it loads the code of the nodes and the gateway.
    from core.commands.swarm.successor import create_successor
    from core.takeover.account import account_lock
    from core.takeover.recognition import recognise_account

    if directory is not None:
        refuse_occupied_folder(directory)
    with account_lock(settings, say):
        recognise_account(settings, instruments)
        refuse_shared_account(settings, instruments.symbols, console)
        session = create_successor(settings, traded, directory=directory, console=console, readiness=readiness)
        return start.start_swarm(session.settings(), owned=owned, session=session, live=live)


def _swarms_at_venue(settings: Settings) -> list[KnownSwarm]:
    """Return the swarms that have traded at this venue. Only the exchange can tell whether on this account."""
    account = account_of(settings, os.environ) if start.reads_account(settings) else None
    if account is None:
        return []
    return [each for each in known_swarms() if each.account and each.account.venue == account.venue]


def _has_waiting_stops(settings: Settings) -> bool:
    if not (swarms := _swarms_at_venue(settings)):
        return False
    from core.takeover.predecessors import have_left_stops

    return have_left_stops(swarms, parse_market(settings.market).symbols if settings.market else ())
