"""Waits until a host's process is admitted to the roster, and stops the process if it is revoked or moved."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from core.market.live.quiet_period import QUIET
from core.session.hosts.own_keys import joining_key_file, own_identities
from core.session.process.waiting import is_set_within
from core.session.store import Session, SessionError
from net.identity import MONITOR_ROLES, RosterEntry
from net.transport.loopback import host_port
from net.transport.roster.chain import RosterChain, RosterChange
from net.transport.roster.follower import fetch_changes

CHECK_INTERVAL_S: Final = 0.5
QUIET_S: Final = 0.3
"""How long a starting process waits for changes of the roster that it has missed."""


async def admitted(session: Session, role: str, stopping: asyncio.Event, say: Callable[[str], None]) -> str | None:
    """Wait until this host has a member of `role` and return its name; None if `stopping` is set first.

    `say` receives messages about the wait. Raises SessionError if the host never requested to join, or was revoked.
    """
    said = ""
    while not stopping.is_set():
        if session.roster_file.exists() or not session.founders_file.exists():  # A lost roster raises its own error.
            await fetch_changes(session.roster_chain(), QUIET_S)
            own = own_identities(session, role)
            if not joining_key_file(session, role).exists():
                if own:
                    return own[-1][1].name
                raise SessionError(
                    f"this host has no {role} in the swarm: it never joined as one, or its key was revoked; run "
                    f"`tradetui join --role {role}` with a new invitation"
                )
        if (waiting := awaited(session, role)) != said:
            say(said := waiting)
        await is_set_within(stopping, QUIET_S)
    return None


def awaited(session: Session, role: str) -> str:
    """Return a message saying what must happen before this host can join as `role`; empty if nothing is pending."""
    if not session.roster_file.exists():
        return "waiting for the first members: run `tradetui invite --found | ssh HOST tradetui join -`"
    is_waiting = joining_key_file(session, role).exists()
    return f"waiting for an operator to admit this {role} with `tradetui admit`" if is_waiting else ""


async def learn_of_admission(session: Session) -> None:
    """Ask the members whether this host has been admitted as an operator or observer, if it is still waiting."""
    if roles := [role for role in MONITOR_ROLES if joining_key_file(session, role).exists()]:
        await fetch_changes(session.roster_chain(), QUIET_S)
        for role in roles:
            own_identities(session, role)


async def stop_when_displaced(session: Session, name: str, listen: str | None, stopping: asyncio.Event) -> None:
    """Set `stopping` and raise an exception when the member `name` is revoked or moved.

    A revocation raises SessionError. A move raises ConnectionError, because a restart at the new address may succeed.
    Moves are ignored if `listen` differs from the member's original roster address.
    """
    chain = session.roster_chain()
    before = next((entry for entry in chain.roster if entry.name == name), None)
    if before is None:
        return
    follows_address = before.address is not None and listen in (None, host_port(*before.address))
    while True:
        await QUIET.doze(CHECK_INTERVAL_S)
        chain.load()
        now = chain.roster.get(before.id)
        if now is None or now.public_key != before.public_key:
            stopping.set()
            raise SessionError(f"an operator revoked {name}; to return, join again with `tradetui join`")
        if follows_address and now.address is not None and now.address != before.address:
            stopping.set()
            raise ConnectionError(f"{name} was moved to {host_port(*now.address)}; start it again there")


def change_text(chain: RosterChain, change: RosterChange) -> str:
    history = chain.history()
    names = {entry.id: entry.name for entry in history}
    known = {entry.public_key for entry in history[: len(history) - len(change.entries)]}
    parts = [f"{'moved' if each.public_key in known else 'admitted'} {member_text(each)}" for each in change.entries]
    parts += [f"revoked {names.get(member, member)}" for member in change.revoked]
    return f"{names[change.author]} {' and '.join(parts)}"


def member_text(entry: RosterEntry) -> str:
    return entry.name if entry.address is None else f"{entry.name} at {host_port(*entry.address)}"
