"""SQLite archive of the venue's finished orders, client ids and trades, with a checkpoint of its state.

The journal is the source of truth. The archive is rebuilt from it if it is missing, has another format or belongs to
another journal. It may lag behind the journal but is never ahead of it: a checkpoint is one transaction holding what
finished since the last checkpoint, the state, and the matching journal offset. A killed venue recovers from its last
checkpoint and the journal's later events.
"""

from __future__ import annotations

import contextlib
import os
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path
from typing import Any, Final

import msgpack
from msgspec.msgpack import encode

from core.exchanges.local.account import VenueOrder
from core.exchanges.local.events import OrderStatus, Traded
from core.exchanges.local.journal import JournalError, Position
from net.storage.files import SQLITE_FULL_SYNC

ARCHIVE_NAME: Final = "archive.sqlite"
FORMAT: Final = 1
"""Format version of the tables and of `ExchangeState.checkpoint`. Other versions are rebuilt from the journal."""
EVENTS_BETWEEN: Final = 250
"""Events between checkpoints, per 100 instruments. A checkpoint blocks all requests for about 3 ms."""

_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS orders (
    order_id INTEGER PRIMARY KEY, owner INTEGER NOT NULL, instrument INTEGER NOT NULL, row BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS orders_of ON orders (owner, instrument, order_id);
CREATE TABLE IF NOT EXISTS names (
    owner INTEGER NOT NULL, client_order_id TEXT NOT NULL, order_id INTEGER NOT NULL,
    PRIMARY KEY (owner, client_order_id)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS trades (
    instrument INTEGER NOT NULL, place INTEGER NOT NULL, owner INTEGER NOT NULL, trade_id INTEGER NOT NULL,
    row BLOB NOT NULL, PRIMARY KEY (instrument, place)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS trades_of ON trades (owner, instrument, trade_id);
CREATE TABLE IF NOT EXISTS checkpoint (
    one INTEGER PRIMARY KEY CHECK (one = 1), end INTEGER NOT NULL, checksum INTEGER NOT NULL, state BLOB NOT NULL
);
"""
pack_order: Final = attrgetter(*VenueOrder.__slots__)
_trade_fields: Final = attrgetter(*Traded.__slots__)
_STATUS_AT: Final = VenueOrder.__slots__.index("status")


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """A serialised exchange state, and the journal position that it corresponds to."""

    position: Position
    state: bytes


@dataclass(frozen=True, slots=True)
class Ended:
    """The records that move from memory to the archive at a checkpoint."""

    orders: Iterable[VenueOrder]
    names: Mapping[tuple[int, str], int]
    """Maps (owner, client order id) to the order id, including for open orders."""
    trades: Iterable[tuple[int, int, int, Traded]]
    """Rows of (instrument, index among the instrument's trades, owner, trade)."""


class _NameFilter:
    """A Bloom filter of client order ids, with one hash function. It never misses an id that was added."""

    _BITS: Final = 1 << 23

    def __init__(self) -> None:
        self._bytes = bytearray(self._BITS // 8)

    def add(self, name: str) -> None:
        bit = hash(name) % self._BITS
        self._bytes[bit // 8] |= 1 << (bit % 8)

    def may_hold(self, name: str) -> bool:
        bit = hash(name) % self._BITS
        return self._bytes[bit // 8] & (1 << (bit % 8)) != 0


class OrderArchive:
    """An SQLite file with the venue's finished orders, its trades and its last checkpoint.

    Only the process that holds the journal opens it. Methods raise JournalError if the file is unusable.
    """

    def __init__(self, path: Path, *, events_between: int = EVENTS_BETWEEN) -> None:
        """Open or create the archive. A file that is damaged or has another format is replaced with an empty one."""
        self.path = path
        self.events_between = events_between
        self.on_failed: Callable[[JournalError], None] = lambda failure: None
        """Called before a method raises, because a venue that cannot read its history must stop responding."""
        self._names: _NameFilter | None = None
        """Saves the query for most new ids. None if the file had ids when opened: reading them would delay a start."""
        try:
            with self._failing():
                self._db = self._open()
        except JournalError as error:
            if isinstance(error.__cause__, sqlite3.OperationalError):
                raise  # a full disk or missing write permission, not a damaged file
            self._db = self._anew()

    def _open(self) -> sqlite3.Connection:
        os.close(os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))
        db = sqlite3.connect(self.path, isolation_level=None)
        try:
            db.execute("PRAGMA journal_mode = WAL")
            # Stay consistent after a power cut, even without journal sync: a lost client id could be accepted twice.
            db.execute("PRAGMA synchronous = NORMAL")
            db.execute("PRAGMA cache_size = -512")  # KiB. The system caches the file too.
            db.execute(SQLITE_FULL_SYNC)
            if db.execute("PRAGMA user_version").fetchone()[0] not in (0, FORMAT):
                raise sqlite3.DatabaseError("another format")
            db.executescript(_SCHEMA)
            db.execute(f"PRAGMA user_version = {FORMAT}")
            db.execute("SELECT * FROM checkpoint").fetchone()
            has_names = db.execute("SELECT 1 FROM names LIMIT 1").fetchall()
            self._names = None if has_names else _NameFilter()
            # A transaction is always open: otherwise the lookup for each new order would lock and unlock the file.
            db.execute("BEGIN")
        except sqlite3.Error:
            db.close()
            raise
        return db

    def _anew(self) -> sqlite3.Connection:
        for suffix in ("", "-wal", "-shm"):
            self.path.with_name(self.path.name + suffix).unlink(missing_ok=True)
        with self._failing():
            return self._open()

    @contextlib.contextmanager
    def _failing(self) -> Iterator[None]:
        try:
            yield
        except sqlite3.Error as error:
            remedy = "free disk space, or stop the venue and delete this file: it is rebuilt from the journal"
            if not isinstance(error, sqlite3.OperationalError):  # damaged
                self.path.unlink(missing_ok=True)
                remedy = "it was removed and will be rebuilt from the journal when the venue restarts"
            failure = JournalError(f"{self.path} cannot be used: {error}; {remedy}")
            self.on_failed(failure)
            raise failure from error

    def clear(self) -> None:
        self._db.close()
        self._db = self._anew()

    def close(self) -> None:
        self._db.close()

    def checkpoint(self) -> Checkpoint | None:
        found = self._one("SELECT end, checksum, state FROM checkpoint")
        return None if found is None else Checkpoint(Position(found[0], found[1]), found[2])

    def write(self, checkpoint: Checkpoint, ended: Ended) -> None:
        """Store the checkpoint and the finished orders and trades in one transaction."""
        orders = [(o.order_id, o.owner, o.instrument, encode(pack_order(o))) for o in ended.orders]
        names = [(owner, name, order_id) for (owner, name), order_id in ended.names.items()]
        trades = [(i, at, owner, t.trade_id, encode(_trade_fields(t))) for i, at, owner, t in ended.trades]
        position = checkpoint.position
        if self._names is not None:
            for _, name in ended.names:
                self._names.add(name)
        with self._failing():
            try:
                self._db.executemany("INSERT OR REPLACE INTO orders VALUES (?, ?, ?, ?)", orders)
                self._db.executemany("INSERT OR REPLACE INTO names VALUES (?, ?, ?)", names)
                self._db.executemany("INSERT INTO trades VALUES (?, ?, ?, ?, ?)", trades)
                row = (position.end, position.checksum, checkpoint.state)
                self._db.execute("INSERT OR REPLACE INTO checkpoint VALUES (1, ?, ?, ?)", row)
                self._db.execute("COMMIT")
            finally:
                self._db.rollback()
                self._db.execute("BEGIN")

    def order(self, order_id: int) -> VenueOrder | None:
        return next(iter(self._orders("SELECT row FROM orders WHERE order_id = ?", order_id)), None)

    def order_id(self, owner: int, client_order_id: str) -> int | None:
        if self._names is not None and not self._names.may_hold(client_order_id):
            return None
        if not client_order_id.isascii():
            return None  # no accepted order has such an id, and SQLite may be unable to encode it
        query = "SELECT order_id FROM names WHERE owner = ? AND client_order_id = ?"
        try:
            found = self._db.execute(query, (owner, client_order_id)).fetchone()
        except sqlite3.Error:
            with self._failing():  # entered only on failure, because the query runs for every new order
                raise
        return None if found is None else int(found[0])

    def page(self, owner: int, instrument: int, first: int | None, limit: int) -> list[VenueOrder]:
        """Return up to `limit` ended orders in one instrument, sorted by id: from `first`, or the newest if None."""
        of = "SELECT row FROM orders WHERE owner = ? AND instrument = ?"
        if first is not None:
            query = f"{of} AND order_id >= ? ORDER BY order_id LIMIT ?"
            return self._orders(query, owner, instrument, first, limit)
        return self._orders(f"{of} ORDER BY order_id DESC LIMIT ?", owner, instrument, limit)[::-1]

    def trade(self, instrument: int, place: int) -> Traded:
        """Return the instrument's trade at index `place`. Raises KeyError if it is not archived."""
        found = self._one("SELECT row FROM trades WHERE instrument = ? AND place = ?", instrument, place)
        if found is None:
            raise KeyError(f"{self.path}: the archive has no trade at index {place} for instrument {instrument}")
        return _trade(found[0])

    def trades(self, owner: int, instrument: int, from_id: int, limit: int) -> list[Traded]:
        of = "SELECT row FROM trades WHERE owner = ? AND instrument = ? AND trade_id >= ?"
        found = self._all(f"{of} ORDER BY trade_id, place LIMIT ?", owner, instrument, from_id, limit)
        return [_trade(row) for (row,) in found]

    def newest_of(self, owner: int, instrument: int) -> Iterator[Traded]:
        query = "SELECT row FROM trades WHERE owner = ? AND instrument = ? ORDER BY trade_id DESC, place DESC"
        with self._failing():
            for (row,) in self._db.execute(query, (owner, instrument)):
                yield _trade(row)

    def newest_trades(self, instrument: int, limit: int) -> list[Traded]:
        """Return the instrument's latest `limit` trades across all accounts, newest first."""
        query = "SELECT row FROM trades WHERE instrument = ? ORDER BY place DESC LIMIT ?"
        return [_trade(row) for (row,) in self._all(query, instrument, limit)]

    def _orders(self, query: str, *values: int) -> list[VenueOrder]:
        return [unpack_order(msgpack.unpackb(row, use_list=False)) for (row,) in self._all(query, *values)]

    def _one(self, query: str, *values: object) -> tuple[Any, ...] | None:
        return next(iter(self._all(query, *values)), None)

    def _all(self, query: str, *values: object) -> list[tuple[Any, ...]]:
        with self._failing():
            return self._db.execute(query, values).fetchall()


def unpack_order(row: tuple[Any, ...]) -> VenueOrder:
    """Rebuild an order from a `pack_order` row, which must be decoded with tuples instead of lists."""
    fields = list(row)
    fields[_STATUS_AT] = OrderStatus(fields[_STATUS_AT])
    return VenueOrder(*fields)


def _trade(row: bytes) -> Traded:
    return Traded(*msgpack.unpackb(row, use_list=False))
