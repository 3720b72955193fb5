"""Finds the members whose private keys are on this host. Nothing here creates a key."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

from core.session.store import Session, SessionError
from net.identity import Identity, RosterEntry
from net.storage.files import replace_file

if TYPE_CHECKING:
    from core.session.settings import Settings

HOST_ROLES: Final = ("node", "gateway", "recorder", "operator", "observer")
"""The roles in which a host can join. In the roster a recorder is an observer whose name starts with `recorder`."""


def role_of(entry: RosterEntry) -> str:
    """Return which of `HOST_ROLES` a member has."""
    return "recorder" if entry.role == "observer" and entry.name.startswith("recorder") else entry.role


def joining_key_file(session: Session, role: str) -> Path:
    """Return the path of this host's key for `role` while it awaits admission, and so has no member name yet."""
    return session.key_file(f"joining-{role}")


def own_identities(session: Session, role: str) -> list[tuple[Identity, RosterEntry]]:
    """Return the current members of `role` (one of `HOST_ROLES`) whose private keys are on this host.

    The key file of a newly admitted member is renamed after that member. Raises SessionError or IdentityError.
    """
    found = []
    for entry in (each for each in session.roster() if role_of(each) == role):
        named, joining = session.key_file(entry.name), joining_key_file(session, role)
        with contextlib.suppress(FileNotFoundError):  # Another process has just renamed it.
            if joining.exists() and Identity.load(joining, entry.id).public_key == entry.public_key:
                joining.replace(named)
        if named.exists() and (identity := Identity.load(named, entry.id)).public_key == entry.public_key:
            found.append((identity, entry))
    return found


def joined_processes(session: Session, settings: Settings) -> tuple[str, ...]:
    """Return the names of the processes to run on a host that has joined a swarm.
    The names are roles, such as `node`, because a member gets its own name only when it is admitted."""
    roles = [role for role in ("gateway", "node", "recorder") if usable_key_files(session, role)]
    return ("venue", *roles) if "gateway" in roles and not settings.venue_address else tuple(roles)


def usable_key_files(session: Session, role: str) -> list[Path]:
    """Return this host's key files for a role, including one that awaits admission, but none known to be revoked."""
    files = (session.directory / "keys").glob("*.key")
    own = [file for file in files if file.stem.removeprefix("joining-").partition("-")[0] == role]
    with contextlib.suppress(SessionError):  # Without a roster, the process itself waits for one or reports the damage.
        chain = session.roster_chain()
        revoked = {entry.name for entry in chain.history()} - {entry.name for entry in chain.roster}
        return [file for file in own if file.stem not in revoked]
    return own


def store_listen_address(session: Session, role: str, listen: str) -> None:
    """Save the `--listen` address given to `tradetui join` for `role`. If empty, the roster's address applies."""
    if listen:
        replace_file(session.directory / f"listen-{role}", listen.encode())
    else:
        (session.directory / f"listen-{role}").unlink(missing_ok=True)


def stored_listen_address(session: Session, name: str) -> str | None:
    """Return the address that `store_listen_address` saved for the role of process `name`, or None."""
    file = session.directory / f"listen-{name.partition('-')[0]}"
    return file.read_text(encoding="utf-8", errors="replace").strip() if file.exists() else None


def load_identity(session: Session, name: str, member: int) -> Identity:
    """Return the key of the member that this process is to run as. Raises SessionError if it is not here."""
    file, entry = session.key_file(name), session.roster().get(member)
    if entry is None:
        raise SessionError(f"{name} is not a member of this swarm; `tradetui join` asks for a host's admission")
    if not file.exists():
        raise SessionError(
            f"{file} does not exist, so this host cannot run {name}. If the key is lost, join again as a new member "
            f"with `tradetui join`, and have an operator run `tradetui admit --replace {name}`"
        )
    identity = Identity.load(file, member)
    if identity.public_key != entry.public_key:
        raise SessionError(f"{file} is not the key that the roster lists for {name}; join again with `tradetui join`")
    return identity
