"""Decides whether a session may be restarted without asking, and lists what a restart would run.

A session directory names code, commands and addresses, so restarting one that somebody else made acts for that person.
Sessions created here and sessions below the home directory are trusted. For any other, the user's consent covers
exactly what was listed: a changed strategy, command or address needs consent again.
"""

from __future__ import annotations

import hashlib
import ipaddress
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from core.runtime.home import home_directory, set_trust_marker, trust_marker
from core.runtime.masking import mask_url
from core.runtime.session import Session
from core.runtime.session_market import live_market
from core.runtime.settings import Settings


@dataclass(frozen=True, slots=True)
class Action:
    """One thing that a restart would do outside the session's directory."""

    text: str
    """Completes the sentence "It would ...". Secrets in addresses are masked."""
    identity: str
    """Changes whenever the action does, also in a part that `text` does not show."""


def untrusted_actions(session: Session) -> tuple[Action, ...]:
    """Return what the user must agree to before `session` is restarted; empty if there is nothing to ask.

    Nothing of the session is run and no address is contacted.
    """
    if session.directory.is_relative_to(home_directory()) or session.was_created_here():
        return ()
    settings = session.settings(to_run=True)
    actions = (*_code(session, settings), *_addresses(session, settings), *_links(session.directory))
    return () if trust_marker(session.directory, _evidence(actions)).exists() else actions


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
    if settings.on_alert.startswith(("http:", "https:")):
        yield Action(f"post alerts to {mask_url(settings.on_alert, whole_path=True)}", settings.on_alert)
    elif settings.on_alert:
        # Not masked: the user must see the whole command to judge it.
        yield Action(f"run this command for each alert: {settings.on_alert}", settings.on_alert)


def _digest(file: Path) -> str:
    if not file.is_file():
        return "missing"
    with file.open("rb") as code:
        return hashlib.file_digest(code, "sha256").hexdigest()


def _addresses(session: Session, settings: Settings) -> Iterator[Action]:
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
    hosts = {entry.address[0] for entry in session.roster() if entry.address is not None}
    for host in sorted(host for host in hosts if not _is_loopback(host)):
        yield Action(f"connect to members of the swarm at {host}", host)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _links(directory: Path) -> Iterator[Action]:
    """The processes write their logs and locks by name, so a link would let them overwrite any file of the user."""
    for folder, folders, files in os.walk(directory):
        folders.sort()
        for path in (Path(folder, name) for name in (*folders, *sorted(files))):
            if path.is_symlink() and not (target := Path(os.path.realpath(path))).is_relative_to(directory):
                yield Action(f"read or overwrite {target} through the link {path.relative_to(directory)}", "")
