"""TLS session tickets for both sides: bound to an authenticated identity, single-use, and kept across restarts.

aioquic accepts a ticket any number of times (RFC 8446 §8 leaves replay protection to the server), so replayed early
data would be processed twice. Here a ticket is deleted, on disk too, before its early data is read; presenting it again
leads to a full handshake. Each ticket is stored in its own file with mode 0600, as it holds a resumption secret.
"""

from __future__ import annotations

import contextlib
import datetime
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgpack
from aioquic import tls

from net.bounded import KIB, read_bytes
from net.storage.files import PRIVATE, replace_file, sync_folder

TICKETS_MAX: Final = 256
_FILE_BYTES_MAX: Final = 256 * KIB
_GIVEN: Final = "given-"
_HELD: Final = "held-"
_TICKET_BYTES_MAX: Final = 65_536


class TicketStore:
    """Stores the newest `TICKETS_MAX` tickets issued to diallers, and one ticket received from each acceptor."""

    __slots__ = ("_folder", "_given", "_held")

    def __init__(self, folder: Path | None = None) -> None:
        """Load the tickets in `folder`; with None, keep tickets only in memory. Raise OSError if it is unusable.

        Damaged and expired ticket files are deleted, so their owners get a full handshake.
        """
        self._folder = folder
        self._given: dict[bytes, tuple[tls.SessionTicket, int]] = {}
        self._held: dict[int, tls.SessionTicket] = {}
        if folder is None:
            return
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        for path in sorted(folder.iterdir(), key=lambda path: path.stat().st_mtime_ns):
            self._load(path)

    def _load(self, path: Path) -> None:
        try:
            identity, ticket = _from_bytes(read_bytes(path, _FILE_BYTES_MAX))
        except ValueError:
            path.unlink()
            return
        if not ticket.is_valid:
            path.unlink()
        elif path.name.startswith(_GIVEN):
            self._given[ticket.ticket] = (ticket, identity)
        elif path.name.startswith(_HELD):
            self._held[identity] = ticket

    # The accepting side

    def keep(self, tickets: Iterable[tls.SessionTicket], identity: int) -> None:
        """Store the tickets that were issued to a dialler authenticated as `identity`."""
        for ticket in tickets:
            self._given[ticket.ticket] = (ticket, identity)
            self._write(_given_name(ticket.ticket), identity, ticket)
        while len(self._given) > TICKETS_MAX:
            oldest = next(iter(self._given))
            del self._given[oldest]
            self._remove(_given_name(oldest))

    def redeem(self, ticket: bytes) -> tuple[tls.SessionTicket, int] | None:
        """Remove a ticket and return it with its owner's id; return None if it is unknown or already used."""
        found = self._given.pop(ticket, None)
        if found is None or not self._remove(_given_name(ticket)):
            return None
        return found

    # The dialling side

    def hold(self, acceptor: int, ticket: tls.SessionTicket) -> None:
        """Store the newest ticket from an acceptor whose certificate matched the pinned key."""
        self._held[acceptor] = ticket
        self._write(f"{_HELD}{acceptor}", acceptor, ticket)

    def take(self, acceptor: int) -> tls.SessionTicket | None:
        ticket = self._held.pop(acceptor, None)
        if ticket is not None:
            self._remove(f"{_HELD}{acceptor}")
        return ticket

    def holds(self, acceptor: int) -> bool:
        return acceptor in self._held

    # Files

    def _write(self, name: str, identity: int, ticket: tls.SessionTicket) -> None:
        if self._folder is None:
            return
        # An unwritten ticket only costs a full handshake later, so a full disk must not close the link.
        with contextlib.suppress(OSError):
            replace_file(self._folder / name, _to_bytes(identity, ticket), mode=PRIVATE, durable=False)

    def _remove(self, name: str) -> bool:
        """Durably delete a ticket's file. Return False if that fails; the ticket must then be rejected."""
        if self._folder is None:
            return True
        try:
            (self._folder / name).unlink(missing_ok=True)
            sync_folder(self._folder)
        except OSError:
            return False
        return True


def _given_name(ticket: bytes) -> str:
    return _GIVEN + sha256(ticket).hexdigest()


def _to_bytes(identity: int, ticket: tls.SessionTicket) -> bytes:
    data: bytes = msgpack.packb(
        (
            identity,
            ticket.age_add,
            int(ticket.cipher_suite),
            ticket.not_valid_after.timestamp(),
            ticket.not_valid_before.timestamp(),
            ticket.resumption_secret,
            ticket.server_name,
            ticket.ticket,
            ticket.max_early_data_size,
            ticket.other_extensions,
        )
    )
    return data


def _from_bytes(data: bytes) -> tuple[int, tls.SessionTicket]:
    """Decode the result of `_to_bytes`; raise ValueError if it is malformed."""
    if len(data) > _TICKET_BYTES_MAX:
        raise ValueError("no ticket")
    try:
        identity, age_add, suite, after, before, secret, name, ticket, early, extensions = msgpack.unpackb(data)
        found = tls.SessionTicket(
            age_add=int(age_add),
            cipher_suite=tls.CipherSuite(suite),
            not_valid_after=datetime.datetime.fromtimestamp(after, datetime.UTC),
            not_valid_before=datetime.datetime.fromtimestamp(before, datetime.UTC),
            resumption_secret=bytes(secret),
            server_name=str(name),
            ticket=bytes(ticket),
            max_early_data_size=early,
            other_extensions=[(int(kind), bytes(value)) for kind, value in extensions],
        )
    except (TypeError, OverflowError, OSError, msgpack.UnpackException) as error:
        raise ValueError("no ticket") from error
    return int(identity), found
