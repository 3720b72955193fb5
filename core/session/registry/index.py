"""The lasting index of the sessions that this user has started: one file each, in `registry/` of the home directory.

An entry is updated at every start. It never says whether the session runs, because a crash could not update that.
The session's folder has a copy, so that it still knows its account after a move.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from core.model.market.symbols import plain_symbol
from core.model.records import Severity
from core.session.home import home_directory, sessions_root
from core.session.registry.account import UNKNOWN_VENUE, Account, stored_account
from core.session.store import JSON_BYTES_MAX, Session, SessionError
from core.session.store.directory import read_if_intact
from net.bounded import read_bytes
from net.storage.files import PRIVATE, replace_file

MISSING_KEPT: Final = 50
"""Number of entries that outlive their folders, which may be on a disk that is not mounted."""
RESUMED_KEYS_KEPT: Final = 16
_OWN_COPY: Final = "registry.json"


class Entry(msgspec.Struct, frozen=True):
    """What a session traded when it was last started."""

    directory: str
    account: Account | None
    """The account of the first start; None for the embedded venue."""
    symbols: tuple[str, ...]
    """The instruments as `plain_symbol` spells them; empty if they are unknown."""
    started_ns: int
    """Unix time of the last start; 0 if it is unknown."""
    supervisor_pid: int = 0
    """The supervisor of that start, or 0. The id may belong to another process by now."""
    roster_digest: str = ""
    """Distinguishes the session from a later one in the same directory."""
    resumed_on: tuple[Account, ...] = ()
    """The accounts of later starts, the last one last. Any of their keys may have been wrong."""

    @property
    def is_replaced(self) -> bool:
        """Whether the directory now holds another session."""
        return roster_digest(Session(Path(self.directory))) not in ("", self.roster_digest)


def index_folder() -> Path:
    return home_directory() / "registry"


def describe(session: Session, environment: Mapping[str, str], started_ns: int, supervisor_pid: int = 0) -> Entry:
    """Build an entry from the session's files. `environment` may hold the API key."""
    symbols: tuple[str, ...] = ()
    with contextlib.suppress(SessionError, OSError, ValueError):
        if (instruments := session.instruments()) is not None:
            symbols = tuple(map(plain_symbol, instruments.symbols))
    return Entry(
        directory=str(session.directory),
        account=stored_account(session, environment),
        symbols=symbols,
        started_ns=started_ns,
        supervisor_pid=supervisor_pid,
        roster_digest=roster_digest(session),
    )


def register(session: Session, supervisor_pid: int = 0) -> None:
    """Record durably that the session starts now, with the API key that this process would use. Raises OSError."""
    _write_entry(_with_earlier_keys(session, describe(session, os.environ, time.time_ns(), supervisor_pid)))
    _prune()


def add_account(session: Session, account: Account) -> None:
    """Record that a session's orders were found on `account`, as if it had been resumed there. Raises OSError."""
    described = describe(session, {}, started_ns=0)
    entry = _stored_entry(session) or described
    if account not in entry.resumed_on:
        _write_entry(msgspec.structs.replace(entry, resumed_on=(*entry.resumed_on, account)[-RESUMED_KEYS_KEPT:]))


def _write_entry(entry: Entry) -> None:
    index_folder().mkdir(parents=True, exist_ok=True, mode=0o700)
    # Unlike msgspec, `json` can store a path that is not valid UTF-8.
    content = json.dumps(msgspec.to_builtins(entry)).encode()
    replace_file(_file_of(entry), content, mode=PRIVATE)
    with contextlib.suppress(OSError):  # Without the copy, a moved session is recognised by its orders.
        replace_file(Path(entry.directory, _OWN_COPY), content, mode=PRIVATE)


def _stored_entry(session: Session) -> Entry | None:
    entry = next((each for each in read_entries() if each.directory == str(session.directory)), None)
    return carried_entry(session) if entry is None or entry.is_replaced else entry


def carried_entry(session: Session) -> Entry | None:
    """Return the entry that the session's folder has brought along from another path or machine."""
    entry = read_if_intact(session.directory / _OWN_COPY, Entry)
    if entry is None or entry.roster_digest != roster_digest(session):
        return None
    return msgspec.structs.replace(entry, directory=str(session.directory), supervisor_pid=0)


def _with_earlier_keys(session: Session, entry: Entry) -> Entry:
    """Add the fingerprints of the session's earlier starts, because the venue has not yet accepted this start's key."""
    if entry.account is None:
        return entry
    before = _stored_entry(session)
    if before is None:
        if not any(session.directory.glob("node-*/log")):
            return entry
        before = describe(session, {}, 0)  # The session has run without an entry, as under an earlier release.
    if before.account is None or before.account.venue == UNKNOWN_VENUE:
        return entry
    resumed_on = [each for each in before.resumed_on if each != entry.account]
    if entry.account.key_fingerprint:
        resumed_on.append(entry.account)
    return msgspec.structs.replace(entry, account=before.account, resumed_on=tuple(resumed_on[-RESUMED_KEYS_KEPT:]))


def register_or_warn(session: Session, source: str, supervisor_pid: int = 0) -> None:
    """Call `register`. A failure becomes an event from `source`, because a swarm can trade without a home directory."""
    try:
        register(session, supervisor_pid)
    except OSError as error:
        text = (
            f"this session cannot be listed in {index_folder()} ({error.strerror}), so later sessions on its account "
            "may not find it; set TRADETUI_HOME to a writable folder"
        )
        session.add_event(Severity.WARNING, source, text)


def read_entries() -> list[Entry]:
    """Return the latest readable entry of each directory, in no particular order."""
    stored = []
    with contextlib.suppress(OSError):
        stored = [read_if_intact(file, Entry) for file in index_folder().glob("*.json")]
    entries = sorted((_at_home(each) for each in stored if each is not None), key=lambda each: each.started_ns)
    return list({entry.directory: entry for entry in entries}.values())


def _at_home(entry: Entry) -> Entry:
    """Return the entry with its session's folder in this home directory, if the session was copied there."""
    here = sessions_root() / Path(entry.directory).name
    if str(here) == entry.directory or not entry.roster_digest or roster_digest(Session(here)) != entry.roster_digest:
        return entry
    return msgspec.structs.replace(entry, directory=str(here.resolve()))


def _prune() -> None:
    """Delete the entries of missing folders beyond `MISSING_KEPT`, beginning with old ones at the embedded venue."""
    missing = [entry for entry in read_entries() if not os.path.isdir(entry.directory)]
    missing.sort(key=lambda entry: (entry.account is not None, entry.started_ns), reverse=True)
    for entry in missing[MISSING_KEPT:]:
        _file_of(entry).unlink(missing_ok=True)


def _file_of(entry: Entry) -> Path:
    return index_folder() / f"{hashlib.sha256(os.fsencode(entry.directory)).hexdigest()[:32]}.json"


def roster_digest(session: Session) -> str:
    """Return a hash of the first members, which identifies the swarm; empty if they cannot be read."""
    try:
        return hashlib.sha256(read_bytes(session.roster_file, JSON_BYTES_MAX)).hexdigest()[:32]
    except (OSError, ValueError):
        return ""
