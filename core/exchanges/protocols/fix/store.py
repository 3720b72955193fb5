"""Persistent state of a FIX session: both sequence numbers, and the latest application messages sent."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Final

import msgpack

from core.exchanges.protocols.fix.message import Fields
from net.storage.files import SQLITE_FULL_SYNC

_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS sent (
    sequence INTEGER PRIMARY KEY, kind TEXT NOT NULL, sent TEXT NOT NULL, fields BLOB NOT NULL
);
CREATE TABLE IF NOT EXISTS numbers (name TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
"""
SENT_MAX: Final = 20_000
"""Number of recent sent messages that are kept for resending, even while the peer is disconnected. A peer that misses
older messages gets a gap fill, and must query the orders, trades and positions instead."""
RESERVED: Final = 1_000
"""Number of outgoing sequence numbers reserved at a time."""
STORE_NAME: Final = "fix.sqlite"
"""The store's file in a gateway's folder."""
_PUT_NUMBER: Final = "INSERT OR REPLACE INTO numbers VALUES (?, ?)"


class MessageStore:
    """Stores a session's sequence numbers and sent messages in SQLite (WAL), or in memory if `path` is None.

    Writes survive the death of the process, but a power cut may lose the newest. A sequence number must never be
    reused, or the peer refuses all later messages. Numbers are therefore reserved in blocks, with a full sync, before
    use. After an unclean shutdown the store continues after the whole block; the peer sees a gap, which is gap-filled.
    """

    def __init__(self, path: Path | None, kept_max: int = SENT_MAX) -> None:
        """Open or create the store. Raises sqlite3.Error if the file is not a valid store."""
        self._kept_max = kept_max
        if path is not None:
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._db = sqlite3.connect(path or ":memory:", isolation_level=None, check_same_thread=False)
        self._db.execute(SQLITE_FULL_SYNC)
        self._db.execute("PRAGMA journal_mode = WAL")
        self._db.execute("PRAGMA synchronous = NORMAL")
        self._db.executescript(_SCHEMA)
        self._reserved = self._number("reserved")
        """Sequence numbers below this value may have been used."""
        self.next_out = max(self._number("next_out"), self._reserved)
        """MsgSeqNum of the next message that we send."""
        self.next_in = self._durable_in = self._number("next_in")
        """MsgSeqNum of the next message that we expect."""

    def _number(self, name: str) -> int:
        row = self._db.execute("SELECT value FROM numbers WHERE name = ?", (name,)).fetchone()
        return 1 if row is None else int(row[0])

    def sent(self, kind: str, fields: Fields | None, sent: str) -> int:
        """Assign and return the next outgoing MsgSeqNum. If `fields` is given, store the message for resending."""
        sequence = self.next_out
        if sequence >= self._reserved:
            self._db.execute("PRAGMA synchronous = FULL")
            self._reserve(sequence + RESERVED)
            self._db.execute("PRAGMA synchronous = NORMAL")
        self._db.execute("BEGIN")
        if fields is not None:
            packed = msgpack.packb(list(fields))
            self._db.execute("INSERT OR REPLACE INTO sent VALUES (?, ?, ?, ?)", (sequence, kind, sent, packed))
            self._db.execute("DELETE FROM sent WHERE sequence <= ?", (sequence - self._kept_max,))
        self._db.execute(_PUT_NUMBER, ("next_out", sequence + 1))
        self._db.execute("COMMIT")
        self.next_out = sequence + 1
        return sequence

    def _reserve(self, number: int) -> None:
        self._db.execute(_PUT_NUMBER, ("reserved", number))
        self._reserved = number

    def rest(self) -> None:
        """Release the outgoing sequence numbers that are reserved but unused, so that a restart leaves no gap."""
        self._reserve(self.next_out)

    def received(self, next_in: int) -> None:
        """Mark all messages below `next_in` as processed, in memory only. `keep_received` persists the mark."""
        self.next_in = next_in

    def keep_received(self) -> None:
        """Persist `next_in`, so that the processed messages are never requested again."""
        if self._durable_in != self.next_in:
            self._db.execute(_PUT_NUMBER, ("next_in", self.next_in))
            self._durable_in = self.next_in

    def messages(self, first: int, last: int, limit: int) -> list[tuple[int, str, str, Fields]]:
        """Return up to `limit` stored messages from `first` to `last`, in order, as (MsgSeqNum, kind, time, fields)."""
        rows = self._db.execute(
            "SELECT sequence, kind, sent, fields FROM sent WHERE sequence BETWEEN ? AND ? ORDER BY sequence LIMIT ?",
            (first, last, limit),
        )
        return [
            (sequence, kind, sent, [(tag, value) for tag, value in msgpack.unpackb(fields)])
            for sequence, kind, sent, fields in rows
        ]

    def reset(self) -> None:
        self._db.execute("BEGIN")
        self._db.execute("DELETE FROM sent")
        self._db.execute("DELETE FROM numbers")
        self._db.execute("COMMIT")
        self.next_out = self.next_in = self._durable_in = self._reserved = 1

    def close(self) -> None:
        self.rest()
        self._db.close()


def copy_numbers(source: Path, target: Path) -> None:
    """Create a store at `target` that continues the session of the closed store `source`. Raises sqlite3.Error."""
    with closing(sqlite3.connect(source)) as earlier, closing(sqlite3.connect(target)) as later:
        earlier.backup(later)
