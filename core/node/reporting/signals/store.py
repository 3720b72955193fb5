"""A node's kept steps, in an SQLite file of bounded size. Trading never reads the file, so it is never synced."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from core.model.signals import Seek
from core.model.signals.stored import Find, Found, StoredStep

_SCHEMA: Final = """
    PRAGMA synchronous = OFF;
    PRAGMA journal_mode = TRUNCATE;
    PRAGMA cache_size = -256;
    CREATE TABLE IF NOT EXISTS steps (
        step INTEGER PRIMARY KEY, decided_ns INTEGER, progress INTEGER, decisions BLOB, reasoning BLOB,
        is_breach INTEGER
    );
    CREATE INDEX IF NOT EXISTS breaches ON steps (is_breach, step);
"""
_MERGE: Final = """
    INSERT INTO steps VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (step) DO UPDATE SET
        progress = max(progress, excluded.progress),
        decisions = CASE WHEN excluded.progress > progress THEN excluded.decisions ELSE decisions END,
        reasoning = CASE WHEN length(reasoning) THEN reasoning ELSE excluded.reasoning END,
        is_breach = coalesce(is_breach, excluded.is_breach)
"""
_USED_BYTES: Final = (
    "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
)
_NEAREST: Final = {
    Seek.AT_OR_BEFORE: "SELECT * FROM steps WHERE step <= ? ORDER BY step DESC LIMIT 1",
    Seek.AT_OR_AFTER: "SELECT * FROM steps WHERE step >= ? ORDER BY step LIMIT 1",
}


class StepStore:
    """The file, opened on first use. The methods block, and raise sqlite3.Error or OSError. Not thread-safe."""

    def __init__(self, path: Path, bytes_max: int) -> None:
        self._path = path
        self._bytes_max = bytes_max
        self._connection: sqlite3.Connection | None = None

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        """Yield the connection. A damaged file is deleted, so that the next call starts a new one."""
        try:
            if self._connection is None:
                self._connection = sqlite3.connect(self._path, timeout=0.0, check_same_thread=False)
                self._connection.executescript(_SCHEMA)
            with self._connection:
                yield self._connection
        except sqlite3.DatabaseError as error:
            self.close()
            if not isinstance(error, sqlite3.OperationalError):  # That would be a full disk, or a lock.
                self._path.unlink(missing_ok=True)
            raise

    def add(self, steps: Sequence[StoredStep]) -> None:
        """Merge `steps` with their stored copies, and delete the oldest steps until the file fits its limit."""
        with self._transaction() as database:
            database.executemany(_MERGE, map(msgspec.structs.astuple, steps))
            while database.execute(_USED_BYTES).fetchone()[0] > self._bytes_max:
                if not database.execute("DELETE FROM steps WHERE step = (SELECT min(step) FROM steps)").rowcount:
                    break

    def find(self, request: Find) -> Found | None:
        """Return the requested step, or None if no step is stored."""
        with self._transaction() as database:
            (first,) = database.execute("SELECT min(step) FROM steps").fetchone()
            (last,) = database.execute("SELECT max(step) FROM steps").fetchone()
            if first is None:
                return None
            step = min(max(request.step, first), last)
            stored = _stored(database.execute(_NEAREST[request.seek], (step,)).fetchone())
            query = "SELECT total(is_breach), count(*) FROM steps WHERE is_breach IN (0, 1) AND step <= ?"
            breaches, tested = database.execute(query, (stored.step,)).fetchone()
        if stored.step == request.known_step:
            stored = msgspec.structs.replace(stored, reasoning=b"")
        return Found(stored=stored, first_step=first, last_step=last, breaches=int(breaches), tested_steps=tested)

    def latest(self, bytes_max: int) -> list[StoredStep]:
        """Return the newest steps that fit into `bytes_max`, oldest first."""
        steps = []
        with self._transaction() as database:
            for stored in map(_stored, database.execute("SELECT * FROM steps ORDER BY step DESC")):
                bytes_max -= stored.size_bytes
                if bytes_max < 0:
                    break
                steps.append(stored)
        return steps[::-1]


def _stored(row: Sequence[object]) -> StoredStep:
    try:
        return msgspec.convert(dict(zip(StoredStep.__struct_fields__, row, strict=False)), StoredStep, strict=False)
    except msgspec.ValidationError as error:
        raise sqlite3.DatabaseError(f"a stored step is damaged: {error}") from None
