"""Chooses the key with which a monitor or command connects to its swarm.

Several processes can use one key at once. Each locks a numbered slot, a "seat", which gives it a distinct link id.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import IO

from core.session.hosts.admission import learn_of_admission
from core.session.hosts.own_keys import joining_key_file, own_identities
from core.session.store import Session, SessionError
from net.identity import MONITOR_ROLES, SEAT_STRIDE, SEATS, Identity, RosterEntry
from net.storage.files import try_lock_file


class MissingKeyError(SessionError):
    """This host has no key of the role that a command needs."""


def take_seat(session: Session, *, read_only: bool, is_remote: bool, to_halt: bool = False) -> tuple[Identity, IO[str]]:
    """Reserve an identity that no other local process uses. Return it with a lock file; closing the file frees it.

    For a remote swarm, each key provides several identities, and the last is kept for halting trading (`to_halt`).
    Raises MissingKeyError, or SessionError if all identities are in use.
    """
    keys, seats = _keys(session, read_only, is_remote), 1 if not is_remote else SEATS if to_halt else SEATS - 1
    for seat in range(seats):
        for identity, entry in keys:
            name = f"{entry.name}.{seat}.lock" if seat else f"{entry.name}.lock"
            if (lock := try_lock_file(session.directory / "keys" / name)) is not None:
                return Identity(identity.id + seat * SEAT_STRIDE, identity.signing_key), lock
    role = "observer" if read_only else "operator"
    raise SessionError(
        f"all {role} keys are in use: {len(keys) * seats} {role}s are attached to {session.directory}; detach one first"
    )


def _keys(session: Session, read_only: bool, is_remote: bool) -> list[tuple[Identity, RosterEntry]]:
    # A host of a multi-host swarm has only one key, and each of these roles may read.
    readers = ("recorder", "observer", "operator") if is_remote else ("observer",)
    if any(joining_key_file(session, role).exists() for role in MONITOR_ROLES):
        with ThreadPoolExecutor(1) as thread:  # This thread may already run an event loop.
            thread.submit(asyncio.run, learn_of_admission(session)).result()
    if keys := [key for role in (readers if read_only else ("operator",)) for key in own_identities(session, role)]:
        return keys
    folder = session.directory / "keys"
    if not is_remote:
        role, watch = ("observer", "") if read_only else ("operator", ", or watch with `tradetui attach --read-only`")
        raise SessionError(f"{folder} holds no {role} key that the roster lists; restore {role}-0.key{watch}")
    here = [entry.name for entry in session.roster() if session.key_file(entry.name).exists()]
    held = f"only the key of {', '.join(here)}" if here else "no key of a current member"
    needed = "an operator's or observer's key" if read_only else "an operator's key"
    raise MissingKeyError(f"this command needs {needed}, but {folder} holds {held}; run it on an operator's machine")
