"""Decides whether a session may be restarted without asking, and lists what a restart would run.

A session directory names code, commands and addresses, so restarting somebody else's session runs whatever they chose.
Sessions created here and sessions below the home directory are trusted. For any other, the user's consent covers
exactly what was listed: a changed strategy, command or address needs consent again.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from core.model.text.masking import mask_url
from core.session.home import home_directory, set_trust_marker, trust_marker
from core.session.settings import Settings
from core.session.store import Session
from core.session.store.market import live_market
from net.identity import Roster
from net.transport.loopback import is_loopback

_NAMES_SHOWN = 10


@dataclass(frozen=True, slots=True)
class Action:
    """One thing that a restart would do outside the session's directory."""

    text: str
    """Completes the sentence "It would ...". Secrets in addresses are masked."""
    identity: str
    """A value that changes whenever the action does, even in a detail that `text` does not show."""


def untrusted_actions(session: Session) -> tuple[Action, ...]:
    """Return the actions that need the user's consent before `session` is restarted; empty if none do.

    This runs none of the session's code and contacts no address.
    """
    if session.directory.is_relative_to(home_directory()) or session.was_created_here():
        return ()
    actions = session_actions(session, session.settings(to_run=True), session.roster())
    return () if trust_marker(session.directory, _evidence(actions)).exists() else actions


def session_actions(session: Session, settings: Settings, roster: Roster) -> tuple[Action, ...]:
    """Return everything that the session's processes do outside its directory."""
    return (*_code(session, settings), *_addresses(session, settings, roster), *_links(session.directory))


def remember_consent(session: Session, actions: tuple[Action, ...]) -> None:
    """Record that the user agreed to `actions`. Raises OSError."""
    set_trust_marker(session.directory, _evidence(actions))


def _evidence(actions: tuple[Action, ...]) -> bytes:
    return ascii([(action.text, action.identity) for action in actions]).encode()


def _code(session: Session, settings: Settings) -> Iterator[Action]:
    for source in session.strategies():
        if source.file is None:
            yield Action(f"import and run the strategy {source.name}", source.text)
        else:
            yield Action(f"run the strategy file {source.file}", _digest(source.file))
    yield from _files_of_strategies(session)
    if settings.heartbeat_url:
        yield Action(f"send heartbeats to {mask_url(settings.heartbeat_url)}", settings.heartbeat_url)
    if settings.on_alert.startswith(("http:", "https:")):
        yield Action(f"post alerts to {mask_url(settings.on_alert)}", settings.on_alert)
    elif settings.on_alert:
        # Not masked: the user must see the whole command to judge it.
        yield Action(f"run this command for each alert: {settings.on_alert}", settings.on_alert)


def _files_of_strategies(session: Session) -> Iterator[Action]:
    """Yield an `Action` for the other files of the strategies' copy, which a strategy could import or unpickle."""
    strategies = {source.file for source in session.strategies() if source.file is not None}
    folder = session.directory / "strategy"
    if strategies and (others := sorted(set(_files_in(folder, session.directory)) - strategies)):
        names = [str(path.relative_to(folder)) for path in others]
        shown = ", ".join(names[:_NAMES_SHOWN])
        more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
        identity = ascii([(name, _digest(path)) for name, path in zip(names, others, strict=True)])
        yield Action(f"let the strategy import or read the other files in {folder}: {shown}{more}", identity)


def _files_in(folder: Path, directory: Path) -> Iterator[Path]:
    """Yield the files below `folder`, following symbolic links to folders inside the session `directory`.
    A linked folder that is outside the session, or was already visited, is yielded itself and not entered."""
    seen: set[Path] = set()
    for parent, folders, files in os.walk(folder, followlinks=True):
        real = Path(os.path.realpath(parent))
        if real in seen or not real.is_relative_to(directory):
            folders.clear()
            yield Path(parent)
        else:
            seen.add(real)
            folders.sort()
            yield from (Path(parent, name) for name in files)


def _digest(file: Path) -> str:
    if not file.is_file():
        return "missing"
    with file.open("rb") as code:
        return hashlib.file_digest(code, "sha256").hexdigest()


def _addresses(session: Session, settings: Settings, roster: Roster) -> Iterator[Action]:
    if settings.market:
        # The processes connect to the stored description of the market, which can differ from the settings.
        market = live_market(session)
        places = (market.address or market.exchange, settings.market_address or settings.market.partition(":")[0])
        for place in dict.fromkeys(places):
            yield Action(f"read prices from {mask_url(place)}", f"{place} {market.facts}")
    if settings.venue_address:
        venue, keys = settings.venue_address, settings.venue_keys or "your environment"
        yield Action(f"send orders to {mask_url(venue)} with the keys in {keys}", venue)
    if settings.headlines != "sample":
        yield Action(f"read headlines from {mask_url(settings.headlines)}", settings.headlines)
    hosts = {entry.address[0] for entry in roster if entry.address is not None}
    for host in sorted(host for host in hosts if not is_loopback(host)):
        yield Action(f"connect to members of the swarm at {host}", host)


def _links(directory: Path) -> Iterator[Action]:
    """Yield an action for each symbolic link that leaves `directory`: a process could overwrite its target."""
    for folder, folders, files in os.walk(directory):
        folders.sort()
        for path in (Path(folder, name) for name in (*folders, *sorted(files))):
            if path.is_symlink() and not (target := Path(os.path.realpath(path))).is_relative_to(directory):
                yield Action(f"read or overwrite {target} through the link {path.relative_to(directory)}", "")
