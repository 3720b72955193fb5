"""Reads a whole journal, archive included, in bounded memory and without disturbing a gateway that writes it."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from copy import deepcopy
from pathlib import Path
from typing import Any, Final

from core.orders.gateway.storage.archive import ARCHIVE_FOLDER, Segment, Totals, read_segment, segment_files
from core.orders.gateway.storage.archiver import TOTALS_KEY
from core.orders.gateway.storage.rows import (
    JOURNAL_NAME,
    REPORTS_BEFORE,
    JournalDamagedError,
    Row,
    has_checksums,
    is_intact,
)

PAGE_REPORTS: Final = 8_192


def copy_journal(journal: Path, folder: Path) -> None:
    """Copy a journal's database, as of one moment, into `folder`. Raises sqlite3.Error."""
    with (
        closing(sqlite3.connect(f"{journal.resolve().as_uri()}?mode=ro", uri=True)) as theirs,
        closing(sqlite3.connect(folder / JOURNAL_NAME)) as ours,
    ):
        theirs.backup(ours)


class JournalReader:
    """Reads a snapshot of a journal, taken when this object is created, whatever the journal's format version.

    Methods may raise sqlite3.Error.
    """

    def __init__(self, directory: Path, scratch: Path, on_damage: Callable[[str], None], keep_damaged: bool) -> None:
        """Copy the database to the folder `scratch`; archived segments never change and are read in place.

        `on_damage` gets a description of each damaged row or segment. With `keep_damaged`, such rows are returned too.
        """
        self.directory = directory
        self._on_damage = on_damage
        self._keep_damaged = keep_damaged
        copy_journal(directory / JOURNAL_NAME, scratch)
        self._db = sqlite3.connect(scratch / JOURNAL_NAME)
        try:
            self._db.execute("PRAGMA cache_size = 64")  # pages; a session may have many journals
            self._has_checksums = has_checksums(self._db)
            self._values = {row[0]: row[1] for row in self._select("meta")}
            last = self._db.execute("SELECT COALESCE(MAX(sequence), 0) FROM reports").fetchone()[0]
            self.archived = Totals.from_json(self._values.get(TOTALS_KEY, "{}"))
            """The net cash and lots of the fills in the archive."""
            self.reports_before: int = self.value(REPORTS_BEFORE, 0)
            self.last_sequence: int = max(last, self.archived.sequence, self.reports_before)
        except BaseException:
            self._db.close()
            raise

    def close(self) -> None:
        self._db.close()

    def value(self, name: str, default: Any = None) -> Any:
        return json.loads(self._values[name]) if name in self._values else default

    def pages(self) -> Iterator[Segment]:
        """Yield all reports in order, each page with its orders and commissions. Unreadable segments are skipped."""
        yield from self._segments()
        yield from self._unarchived_pages()

    def orders(self) -> Iterator[Row]:
        """Yield the row of every order. If an order appears several times, the last row is the newest."""
        for segment in self._segments():
            yield from segment.orders.values()
        yield from self._select("orders")

    def totals(self) -> Totals:
        """Return the net cash and lots of all fills, archived or not."""
        totals = deepcopy(self.archived)
        for page in self._unarchived_pages():
            totals.add(page.reports, page.costs)
        return totals

    def _segments(self) -> Iterator[Segment]:
        for path in segment_files(self.directory / ARCHIVE_FOLDER):
            if int(path.stem) <= self.archived.sequence:
                try:
                    yield read_segment(path)
                except JournalDamagedError as error:
                    if path.exists():  # otherwise the journal has just been set aside
                        self._on_damage(str(error))

    def _unarchived_pages(self) -> Iterator[Segment]:
        after = self.archived.sequence
        page = "reports WHERE sequence > ? ORDER BY sequence LIMIT ?"
        while last := self._db.execute(
            f"SELECT MAX(sequence) FROM (SELECT sequence FROM {page})", (after, PAGE_REPORTS)
        ).fetchone()[0]:
            where = (after, PAGE_REPORTS)
            orders = self._select(f"orders WHERE client_order_id IN (SELECT client_order_id FROM {page})", *where)
            costs = f"costs WHERE (instrument, trade_id) IN (SELECT instrument, trade_id FROM {page})"
            has_costs = self._db.execute("SELECT 1 FROM sqlite_master WHERE name = 'costs'").fetchone()
            yield Segment(
                {row[0]: row for row in orders},
                list(self._select(page, *where)),
                list(self._select(costs, *where)) if has_costs else [],
            )
            after = last

    def _select(self, source: str, *parameters: int) -> Iterable[Row]:
        for row in self._db.execute(f"SELECT * FROM {source}", parameters):
            if not self._has_checksums:
                yield row
                continue
            if not (is_sound := is_intact(row)):
                table = source.partition(" ")[0]
                self._on_damage(f"row {row[0]!r} of table {table} does not match its checksum")
            if is_sound or self._keep_damaged:
                yield row[:-1]
