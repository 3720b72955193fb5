"""The journal's archive: compressed segments that never change, and an index to find an order in them.

A segment holds consecutive reports, their commissions, and each order that they mention. An order appears in several
segments if its reports do; the newest version counts. The index is rebuilt from the segments if it is missing.
"""

from __future__ import annotations

import functools
import hashlib
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec

from core.orders.gateway.storage.rows import (
    COST_ASIDE,
    ORDER_VENUE_ID,
    REPORT_INSTRUMENT,
    REPORT_NAME,
    REPORT_TRADE_ID,
    JournalDamagedError,
    Row,
)
from net.storage.compressed import SUFFIX, read_compressed, write_compressed
from net.storage.files import SQLITE_FULL_SYNC

ARCHIVE_FOLDER: Final = "archive"
INDEX_NAME: Final = "index.sqlite"
SEGMENTS_CACHED: Final = 2

# Indexes of the columns that an archived order has in addition to those of the journal.
TRADE_IDS: Final = 17
EARLIER_SEGMENT: Final = 18
"""Column of an archived order that identifies the previous segment with that order; 0 if there is none."""

_NAMES_PER_QUERY: Final = 16
_ANY_NAME: Final = f"SELECT 1 FROM names WHERE hash IN ({', '.join('?' * _NAMES_PER_QUERY)})"
_INDEX_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS segments (first INTEGER PRIMARY KEY, last INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS names (hash INTEGER PRIMARY KEY, segment INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS venue_ids (id INTEGER PRIMARY KEY, segment INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS trades (
    instrument INTEGER, highest INTEGER, lowest INTEGER, segment INTEGER, PRIMARY KEY (instrument, highest, segment)
) WITHOUT ROWID;
"""


@dataclass(frozen=True, slots=True)
class Segment:
    """Consecutive execution reports with their orders and commissions. Its first report's number identifies it."""

    orders: dict[str, Row]
    reports: list[Row]
    costs: list[Row]


@dataclass(slots=True)
class Totals:
    """The net cash and lots of all fills up to report number `sequence`.

    The journal stores the totals of its archive, so that it need not read the archive when it is opened.
    """

    sequence: int = 0
    cash_quanta: int = 0
    lots: dict[int, int] = field(default_factory=dict)
    last_trade_ids: dict[int, int] = field(default_factory=dict)

    def add(self, reports: Iterable[Row], costs: Iterable[Row]) -> None:
        for cost in costs:
            self.cash_quanta += cost[COST_ASIDE]
        for sequence, _, _, trade_id, lots, price, fee, _, _, _, instrument, side, *_ in reports:
            self.sequence = max(self.sequence, sequence)
            if trade_id > 0:
                self.lots[instrument] = self.lots.get(instrument, 0) + side * lots
                self.cash_quanta -= side * lots * price + fee
                self.last_trade_ids[instrument] = max(trade_id, self.last_trade_ids.get(instrument, 0))

    def to_json(self) -> str:
        return msgspec.json.encode(self).decode()

    @staticmethod
    def from_json(text: str) -> Totals:
        return msgspec.json.decode(text, type=Totals)


def segment_files(folder: Path) -> list[Path]:
    return sorted(path for path in folder.glob(f"*{SUFFIX}") if path.stem.isdecimal())


def read_segment(path: Path) -> Segment:
    """Read a segment file. Raises JournalDamagedError if it is damaged or missing."""
    try:
        tables = msgspec.msgpack.decode(read_compressed(path))
        orders, reports, costs = (list(zip(*columns, strict=True)) for columns in tables)
    except FileNotFoundError:
        raise JournalDamagedError(f"{path} is missing") from None
    except (ValueError, TypeError, msgspec.DecodeError) as error:
        raise JournalDamagedError(str(error)) from error
    return Segment({row[0]: row for row in orders}, reports, costs)


class JournalArchive:
    """One connection to an archive. Each thread needs its own."""

    def __init__(self, folder: Path, *, read_only: bool = False) -> None:
        self._folder = folder
        self.segment = functools.lru_cache(SEGMENTS_CACHED)(lambda first: read_segment(self._file(first)))
        """Return the segment that starts with the given sequence number."""
        if read_only:
            self._db = sqlite3.connect(f"{(folder / INDEX_NAME).absolute().as_uri()}?mode=ro", uri=True)
            return
        folder.mkdir(exist_ok=True, mode=0o700)
        self._db = sqlite3.connect(folder / INDEX_NAME, check_same_thread=False)
        try:
            # Order ids are random, so each one changes a different page: small pages mean fewer bytes to write.
            for pragma in ("page_size = 1024", "journal_mode = WAL", "synchronous = FULL", "journal_size_limit = 0"):
                self._db.execute(f"PRAGMA {pragma}")
            self._db.execute("PRAGMA cache_size = -256")  # KiB. The system caches the file too.
            self._db.execute(SQLITE_FULL_SYNC)
            self._db.executescript(_INDEX_SCHEMA)
        except sqlite3.Error:
            self._db.close()
            raise

    def close(self) -> None:
        self._db.close()

    def _file(self, first: int) -> Path:
        return self._folder / f"{first:020}{SUFFIX}"

    def add(self, segment: Segment) -> None:
        """Store a segment durably. A segment that starts at the same report, left by a crash, is replaced."""
        tables = (segment.orders.values(), segment.reports, segment.costs)
        # Store by column: similar values compress better when they are adjacent.
        content = msgspec.msgpack.encode([list(zip(*rows, strict=True)) for rows in tables])
        write_compressed(self._file(segment.reports[0][0]), content)
        self.segment.cache_clear()
        self._index(segment)

    def complete_index(self, sequence: int) -> None:
        """Index every segment up to report `sequence` that the index lacks. Raises JournalDamagedError."""
        if self._last_indexed() >= sequence:
            return
        for path in segment_files(self._folder):
            if self._last_indexed() < int(path.stem) <= sequence:
                self._index(read_segment(path))
        if self._last_indexed() < sequence:
            raise JournalDamagedError(
                f"the order archive {self._folder} is missing the order reports with sequence numbers "
                f"{self._last_indexed() + 1} to {sequence}"
            )

    def _last_indexed(self) -> int:
        found = self._db.execute("SELECT last FROM segments ORDER BY first DESC LIMIT 1").fetchone()
        return 0 if found is None else int(found[0])

    def _index(self, segment: Segment) -> None:
        first = segment.reports[0][0]
        trades: dict[int, list[int]] = {}
        for report in segment.reports:
            if report[REPORT_TRADE_ID] > 0:
                trades.setdefault(report[REPORT_INSTRUMENT], []).append(report[REPORT_TRADE_ID])
        rows: dict[str, Sequence[Row]] = {
            "segments VALUES (?, ?)": [(first, segment.reports[-1][0])],
            "names VALUES (?, ?)": sorted((_hash(name), first) for name in segment.orders),
            "venue_ids VALUES (?, ?)": sorted((row[ORDER_VENUE_ID], first) for row in segment.orders.values()),
            "trades VALUES (?, ?, ?, ?)": [(at, max(ids), min(ids), first) for at, ids in trades.items()],
        }
        with self._db:
            for table, values in rows.items():
                self._db.executemany(f"INSERT OR REPLACE INTO {table}", values)

    def segment_of(self, client_order_id: str) -> int:
        """Return the id (first report number) of the newest segment that holds the order, or 0."""
        found = self._db.execute("SELECT segment FROM names WHERE hash = ?", (_hash(client_order_id),)).fetchone()
        return 0 if found is None else int(found[0])

    def holds_any(self, client_order_ids: Iterable[str]) -> bool:
        hashes = list(map(_hash, client_order_ids))
        hashes += hashes[-1:] * (-len(hashes) % _NAMES_PER_QUERY)  # pad, so that one compiled statement serves all
        for first in range(0, len(hashes), _NAMES_PER_QUERY):
            if self._db.execute(_ANY_NAME, hashes[first : first + _NAMES_PER_QUERY]).fetchall():
                return True
        return False

    def order(self, client_order_id: str) -> Row | None:
        """Return the newest archived version of an order, or None."""
        first = self.segment_of(client_order_id)
        return self.segment(first).orders.get(client_order_id) if first else None

    def name_of_venue_id(self, venue_order_id: int) -> str | None:
        """Return the client order id of the archived order with this venue id, or None."""
        found = self._db.execute("SELECT segment FROM venue_ids WHERE id = ?", (venue_order_id,)).fetchone()
        orders = {} if found is None else self.segment(found[0]).orders
        return next((name for name, row in orders.items() if row[ORDER_VENUE_ID] == venue_order_id), None)

    def trade_owner(self, instrument: int, trade_id: int) -> str | None:
        """Return the client order id of an archived trade, or None."""
        query = "SELECT segment FROM trades WHERE instrument = ?1 AND highest >= ?2 AND lowest <= ?2"
        for (first,) in self._db.execute(query, (instrument, trade_id)).fetchall():
            for report in self.segment(first).reports:
                if report[REPORT_TRADE_ID] == trade_id and report[REPORT_INSTRUMENT] == instrument:
                    return str(report[REPORT_NAME])
        return None

    def reports_of(self, client_order_id: str) -> list[Row]:
        found: list[Row] = []
        first = self.segment_of(client_order_id)
        while first and client_order_id in (segment := self.segment(first)).orders:
            found[:0] = [report for report in segment.reports if report[REPORT_NAME] == client_order_id]
            earlier = segment.orders[client_order_id][EARLIER_SEGMENT]
            first = earlier if earlier < first else 0
        return found

    def segments(self, after: int, last: int) -> Iterator[Segment]:
        """Yield the segments that hold the reports after sequence number `after`, up to `last`."""
        start = "SELECT COALESCE(MAX(first), 0) FROM segments WHERE first <= ?1 + 1"
        query = f"SELECT first, last FROM segments WHERE first >= ({start}) AND last > ?1 ORDER BY first LIMIT 1"
        while after < last and (found := self._db.execute(query, (after,)).fetchone()):
            yield self.segment(found[0])
            after = found[1]


def _hash(client_order_id: str) -> int:
    return int.from_bytes(hashlib.blake2b(client_order_id.encode(), digest_size=8).digest(), "big", signed=True)
