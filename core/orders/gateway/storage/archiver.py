"""Moves old reports and settled orders from the journal to its archive, in a thread of its own.

Each step is durable before the next one starts, so a crash at any point loses nothing:

1. write the segment and index it;
2. record the archive's new totals in the journal, after which readers take these reports from the archive;
3. delete the archived rows, a few at a time, so that an order never waits long for the journal.
"""

from __future__ import annotations

import sqlite3
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from core.model.orders import FINAL
from core.orders.gateway.storage.archive import (
    ARCHIVE_FOLDER,
    EARLIER_SEGMENT,
    TRADE_IDS,
    JournalArchive,
    Segment,
    Totals,
)
from core.orders.gateway.storage.rows import (
    JOURNAL_NAME,
    ORDER_ENTRY,
    ORDER_STATE,
    PUT_META,
    REPORT_INSTRUMENT,
    REPORT_NAME,
    REPORT_TRADE_ID,
    Row,
    checked,
    checksum,
    sealed,
)
from net.storage.files import SQLITE_FULL_SYNC

TOTALS_KEY: Final = "archived"
"""Name of the archive's totals in the journal's `meta` table."""
SEGMENT_REPORTS: Final = 2_048
"""Reports per segment. The journal itself keeps between one and two times as many."""
ROWS_PER_DELETE: Final = 64
DELETE_PAUSE_S: Final = 0.001
"""How long the archiver's thread leaves the journal's lock to the event loop between two deletions."""

_DELETE: Final = "DELETE FROM orders WHERE entry = ? AND client_order_id = ? AND checksum = ?"


def archived_totals(db: sqlite3.Connection) -> Totals:
    """Return the totals of a journal's archive. Raises JournalDamagedError."""
    found = checked(db.execute("SELECT * FROM meta WHERE name = ?", (TOTALS_KEY,)))
    return Totals.from_json(found[0][1]) if found else Totals()


class Archiver:
    """Moves the journal's oldest reports and their orders to the archive, over separate database connections."""

    def __init__(
        self, directory: Path, lock: threading.RLock, on_archived: Callable[[Totals], None], entries: dict[str, int]
    ) -> None:
        """`lock` guards the journal; `on_archived` is called with the lock held, whenever the archive has grown.

        `entries` is the journal's index of its orders. The archiver removes the orders that it deletes from that index.
        """
        self._entries = entries
        self._lock = lock
        self._on_archived = on_archived
        self._archive = JournalArchive(directory / ARCHIVE_FOLDER)
        self._db = sqlite3.connect(directory / JOURNAL_NAME)
        # A power cut may undo the last commits. That is safe: the rows are then archived again.
        self._db.execute("PRAGMA synchronous = NORMAL")
        self._db.execute("PRAGMA wal_autocheckpoint = 0")
        self._db.execute("PRAGMA cache_size = -256")  # KiB. Each commit of the gateway empties this cache anyway.
        self._db.execute(SQLITE_FULL_SYNC)  # each connection has its own setting, and this one makes checkpoints

    def close(self) -> None:
        self._db.close()
        self._archive.close()

    def run(self, segment_reports: int, is_stopping: Callable[[], bool]) -> None:
        """Archive until the journal holds under 2 * `segment_reports` reports.

        Raises JournalDamagedError, sqlite3.Error or OSError.
        """
        totals = archived_totals(self._db)
        if self._db.execute("SELECT 1 FROM reports WHERE sequence <= ?", (totals.sequence,)).fetchone():
            self._delete(next(self._archive.segments(totals.sequence - 1, totals.sequence)))  # left by a crash
        enough = "SELECT 1 FROM reports ORDER BY sequence LIMIT 1 OFFSET ?"
        while not is_stopping() and self._db.execute(enough, (2 * segment_reports - 1,)).fetchone():
            segment = self._oldest(segment_reports)
            self._archive.add(segment)
            totals = archived_totals(self._db)
            totals.add(segment.reports, segment.costs)
            with self._lock:
                with self._db:
                    self._db.execute(PUT_META, sealed((TOTALS_KEY, totals.to_json())))
                self._on_archived(totals)
            self._delete(segment)

    def _oldest(self, count: int) -> Segment:
        reports = checked(self._db.execute("SELECT * FROM reports ORDER BY sequence LIMIT ?", (count,)))
        first, last = reports[0][0], reports[-1][0]
        keys = "(entry, client_order_id) IN (SELECT entry, client_order_id FROM reports WHERE sequence <= ?)"
        orders = checked(self._db.execute(f"SELECT * FROM orders WHERE {keys}", (last,)))
        fills = "SELECT instrument, trade_id FROM reports WHERE sequence <= ?"
        costs = checked(self._db.execute(f"SELECT * FROM costs WHERE (instrument, trade_id) IN ({fills})", (last,)))
        trade_ids: dict[str, list[int]] = {report[REPORT_NAME]: [] for report in reports}
        for report in reports:
            if report[REPORT_TRADE_ID] > 0:
                trade_ids[report[REPORT_NAME]].append(report[REPORT_TRADE_ID])
        by_name = {row[0]: row for row in orders}
        # Keep the order of the reports, in which steps and ids increase and so compress well.
        rows = {name: self._archived(by_name[name], ids, first) for name, ids in trade_ids.items() if name in by_name}
        return Segment(rows, reports, costs)

    def _archived(self, order: Row, trade_ids: list[int], first: int) -> Row:
        """Return the row to archive for an order in the segment that starts at report `first`.

        The row ends with all the order's trade ids and the id of the previous segment that holds the order, or 0.
        """
        earlier = self._archive.segment_of(order[0])
        if earlier == first:  # a crash interrupted the previous attempt
            earlier = self._archive.segment(first).orders[order[0]][EARLIER_SEGMENT]
        before = self._archive.segment(earlier).orders.get(order[0]) if earlier else None
        return (*order, trade_ids, 0) if before is None else (*order, [*before[TRADE_IDS], *trade_ids], earlier)

    def _delete(self, segment: Segment) -> None:
        """Delete a segment's rows from the journal, except orders that are open or have later reports."""
        settled = sorted(
            (row[ORDER_ENTRY], name, checksum(row[:TRADE_IDS]))
            for name, row in segment.orders.items()
            if row[ORDER_STATE] in FINAL
        )
        needed: set[str] = set()
        seen = self._note_orders_after(segment.reports[-1][0], needed)
        for chunk in _chunks(settled):
            with self._lock:
                with self._db:
                    seen = self._note_orders_after(seen, needed)
                    deleted = [key for key in chunk if key[1] not in needed and self._db.execute(_DELETE, key).rowcount]
                for _, name, _ in deleted:
                    self._entries.pop(name, None)
        for chunk in _chunks(segment.reports):
            fills = [(report[REPORT_INSTRUMENT], report[REPORT_TRADE_ID]) for report in chunk if segment.costs]
            with self._lock, self._db:
                self._db.executemany("DELETE FROM costs WHERE instrument = ? AND trade_id = ?", fills)
                self._db.execute("DELETE FROM reports WHERE sequence <= ?", (chunk[-1][0],))
        # Checkpoint here, so that the next order's commit does not have to copy these pages. Hold the lock: in SQLite
        # before 3.51.3, a checkpoint that races with another connection's commit can lose that commit.
        with self._lock:
            self._db.execute("PRAGMA wal_checkpoint(PASSIVE)")

    def _note_orders_after(self, sequence: int, names: set[str]) -> int:
        """Add the orders with reports after `sequence` to `names`, and return the last sequence number."""
        query = "SELECT sequence, client_order_id FROM reports WHERE sequence > ? ORDER BY sequence"
        later = self._db.execute(query, (sequence,)).fetchall()
        names.update(name for _, name in later)
        return int(later[-1][0]) if later else sequence


def _chunks(rows: Sequence[Row]) -> Iterator[Sequence[Row]]:
    """Yield a few rows at a time, and pause in between: locks are not fair, so a waiting order would starve."""
    for first in range(0, len(rows), ROWS_PER_DELETE):
        yield rows[first : first + ROWS_PER_DELETE]
        time.sleep(DELETE_PAUSE_S)
