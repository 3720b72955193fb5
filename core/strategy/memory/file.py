"""The ReasoningBank's SQLite file, with fixed slots, one transaction per batch and background checkpoints."""

from __future__ import annotations

import contextlib
import sqlite3
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Final

SCHEMA_VERSION: Final = 1
CHECKPOINT_EVERY_COMMITS: Final = 200
_CREATE: Final = """
CREATE TABLE IF NOT EXISTS lesson (
    slot INTEGER PRIMARY KEY,
    serial INTEGER NOT NULL,
    key BLOB NOT NULL,
    instrument INTEGER NOT NULL,
    opened_step INTEGER NOT NULL,
    closed_step INTEGER NOT NULL,
    side INTEGER NOT NULL,
    quantity INTEGER NOT NULL,
    entry_value INTEGER NOT NULL,
    exit_value INTEGER NOT NULL,
    fees INTEGER NOT NULL,
    profit INTEGER NOT NULL,
    profit_bps REAL NOT NULL,
    situation BLOB NOT NULL,
    votes BLOB NOT NULL
)
"""
_INSERT: Final = f"INSERT OR REPLACE INTO lesson VALUES ({','.join('?' * 15)})"
Row = tuple[int, int, bytes, int, int, int, int, int, int, int, int, int, float, bytes, bytes]
"""The columns of `lesson` in order."""


class MemoryFileError(RuntimeError):
    """The memory's file cannot be used. The message gives the cause and the remedy."""


class LessonFile:
    """An SQLite table of at most `capacity` closed trades ("lessons"), keyed by row number ("slot").

    In WAL mode with synchronous=NORMAL, a commit is one write without fsync: a power cut may lose the last lessons, but
    cannot corrupt the file. A checkpoint needs an fsync, so a separate thread runs checkpoints on its own connection.
    Before SQLite 3.51.3, a commit during another connection's checkpoint can corrupt the file, so rows that arrive
    during a checkpoint wait in memory for the next write.
    """

    def __init__(self, path: Path, capacity: int, dimensions: int, agents: int) -> None:
        """Open or create the file. Raises MemoryFileError if that fails, or if the stored vectors have other sizes."""
        self._path = path
        self._commits = 0
        self._turn = threading.Lock()
        """Held during each commit and each checkpoint."""
        self._waiting: dict[int, Row] = {}
        """The rows that a checkpoint has delayed, by slot."""
        self._must_clear = False
        """Whether a delayed write has to delete all stored rows first."""
        self._due = threading.Event()
        self._closed = threading.Event()
        self.problem = ""
        """The error of the last checkpoint; empty if it succeeded."""
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            self._connection = sqlite3.connect(path, isolation_level=None, timeout=5.0, check_same_thread=False)
            self._connection.execute("PRAGMA journal_mode=WAL")
            self._connection.execute("PRAGMA synchronous=NORMAL")
            self._connection.execute("PRAGMA wal_autocheckpoint=0")
            self._connection.execute("PRAGMA cache_size=-128")  # KiB. The rows are read only once, at the start.
            self._open_schema(capacity, dimensions, agents)
            # The trading thread uses this connection, and must not wait for another connection's lock.
            self._connection.execute("PRAGMA busy_timeout=0")
        except (sqlite3.Error, OSError) as error:
            raise MemoryFileError(
                f"cannot open the trade memory {path}: {error}; move the file away to start with an empty memory"
            ) from error
        self._thread = threading.Thread(target=self._checkpoint_forever, name="memory checkpoint", daemon=True)
        self._thread.start()

    def _open_schema(self, capacity: int, dimensions: int, agents: int) -> None:
        wanted = f"{SCHEMA_VERSION}/{dimensions}/{agents}"
        self._connection.execute("CREATE TABLE IF NOT EXISTS shape (value TEXT NOT NULL)")
        found = self._connection.execute("SELECT value FROM shape").fetchone()
        if found is None:
            self._connection.execute("INSERT INTO shape VALUES (?)", (wanted,))
        elif found[0] != wanted:
            raise sqlite3.DatabaseError(
                f"the file holds trade records of shape {found[0]}, but this version needs {wanted}"
            )
        self._connection.execute(_CREATE)
        # If the capacity was reduced, keep the newest lessons that fit.
        self._connection.execute(
            "DELETE FROM lesson WHERE slot NOT IN (SELECT slot FROM lesson ORDER BY serial DESC LIMIT ?)", (capacity,)
        )

    def load(self) -> list[Row]:
        """Return all rows, oldest first."""
        self._flush()
        return self._connection.execute("SELECT * FROM lesson ORDER BY serial").fetchall()

    def write(self, rows: Sequence[Row], moved: bool = False) -> None:
        """Insert or replace `rows` in one transaction. If `moved` is set, delete all existing rows first.

        Never waits for a lock. Raises MemoryFileError if the write fails; nothing is written then.
        """
        by_slot = ({} if moved else self._waiting) | {row[0]: row for row in rows}
        if not self._turn.acquire(blocking=False):
            self._waiting, self._must_clear = by_slot, moved or self._must_clear
            return
        try:
            self._commit(list(by_slot.values()), moved or self._must_clear)
        finally:
            self._turn.release()

    def _flush(self) -> None:
        """Write the delayed rows, waiting for a running checkpoint. Raises MemoryFileError."""
        if self._waiting or self._must_clear:
            with self._turn:
                self._commit(list(self._waiting.values()), self._must_clear)

    def _commit(self, rows: Sequence[Row], moved: bool) -> None:
        try:
            self._connection.execute("BEGIN IMMEDIATE")
            if moved:
                self._connection.execute("DELETE FROM lesson")
            self._connection.executemany(_INSERT, rows)
            self._connection.execute("COMMIT")
        except sqlite3.Error as error:
            # SQLite itself rolls back after some errors, a full disk among them.
            if self._connection.in_transaction:
                with contextlib.suppress(sqlite3.Error):
                    self._connection.execute("ROLLBACK")
            raise MemoryFileError(
                f"the trade memory {self._path} cannot be written: {error}; free disk space, or stop the process that "
                "locks it"
            ) from error
        self._waiting, self._must_clear = {}, False
        self._commits += 1
        if self._commits % CHECKPOINT_EVERY_COMMITS == 0:
            self._due.set()

    def _checkpoint_forever(self) -> None:
        with_own = sqlite3.connect(self._path, isolation_level=None, timeout=5.0)
        try:
            while True:
                self._due.wait()
                self._due.clear()
                if self._closed.is_set():
                    return
                try:
                    with self._turn:
                        with_own.execute("PRAGMA wal_checkpoint(PASSIVE)")
                    self.problem = ""
                except sqlite3.Error as error:
                    self.problem = f"the trade memory {self._path}: checkpoint failed: {error}"
        finally:
            with_own.close()

    def close(self) -> None:
        """Run a final checkpoint and close the file."""
        if self._closed.is_set():
            return
        self._closed.set()
        self._due.set()
        self._thread.join(timeout=10.0)
        with contextlib.suppress(sqlite3.Error, MemoryFileError):
            self._flush()
            # If this fails, SQLite recovers the write-ahead log when the file is next opened.
            self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        self._connection.close()
