"""The folders of simulated gateways. They hold real journals, which are copied, lost, cut short and damaged."""

from __future__ import annotations

import random
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

from core.orders.gateway.storage.rows import JOURNAL_NAME

JournalFiles = dict[str, bytes]
"""The contents of a journal's database and of its write-ahead log, by file name."""


class Disks:
    """Creates a new folder for each start of a gateway, because a killed simulated process keeps its files open."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._made = 0

    def empty(self) -> Path:
        self._made += 1
        folder = self._root / str(self._made)
        folder.mkdir()
        return folder

    def copy(self, source: Path) -> Path:
        """Return a new folder with the files that a process would leave in `source` if it died now."""
        folder = self.empty()
        for file in source.iterdir():
            if file.is_file() and file.suffix not in (".sqlite-shm", ".lock"):
                shutil.copyfile(file, folder / file.name)
        return folder

    def copy_with(self, journal: JournalFiles, source: Path) -> Path:
        """Return a copy of `source` whose journal is an earlier version."""
        folder = self.copy(source)
        for name, data in journal.items():
            (folder / name).write_bytes(data)
        return folder


def read_journal_files(folder: Path) -> JournalFiles:
    return {name: (folder / name).read_bytes() for name in (JOURNAL_NAME, f"{JOURNAL_NAME}-wal")}


def damage(folder: Path, chance: random.Random) -> str:
    """Corrupt a stopped gateway's journal at random. Return what was done; "" if it is missing or already corrupt."""
    file, log = folder / JOURNAL_NAME, folder / f"{JOURNAL_NAME}-wal"
    if not file.exists():
        return ""
    how = chance.choice(("last fill", "last fill", "bit", "log"))
    if how == "log" and log.exists():
        # SQLite treats a damaged frame as the end of its write-ahead log, and silently drops the later transactions.
        log.write_bytes(log.read_bytes()[: -chance.randint(1, 100_000)])
        return "the end of its write-ahead log is lost"
    try:
        with closing(sqlite3.connect(file, isolation_level=None)) as db:
            db.execute("PRAGMA synchronous = OFF")
            last_fill = "SELECT MAX(sequence) FROM reports WHERE quantity > 0"
            change = f"UPDATE reports SET quantity = quantity + 1 WHERE sequence = ({last_fill})"
            if db.execute(change if how == "last fill" else last_fill).rowcount > 0:
                return "the quantity of its last fill is changed"
    except (sqlite3.Error, UnicodeDecodeError):
        return ""
    data = bytearray(file.read_bytes())
    at = chance.randrange(len(data))
    at = len(data) - len(data[at:].lstrip(b"\0")) if any(data[at:]) else at  # most bytes are unused zeros
    at = min(at + chance.randrange(40), len(data) - 1)
    data[at] ^= 1 << chance.randrange(8)
    file.write_bytes(data)
    return f"a bit of byte {at} is flipped"
