"""The journal's tables, and conversions between their rows and orders, reports and commissions.

In the database, the last column of every row is a CRC-32 of the other columns. `Row` is a row without it.
"""

from __future__ import annotations

import sqlite3
import zlib
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, replace
from decimal import Decimal
from operator import attrgetter, itemgetter
from typing import Any, Final

import msgspec

from core.exchanges.connectors.connector import Settlement
from core.model.orders import Order, OrderRequest, TimeInForce
from core.model.orders.reports import ExecutionReport, OrderUpdate, decode_event, encode_event
from core.model.records import OrderState
from core.orders.gateway.release import GatewayJournalError
from net.storage.files import DamageError

JOURNAL_NAME: Final = "orders.sqlite"
FORMAT: Final = 3
"""The current format. Format 1 has no checksums, deadlines or archive; format 2 has other keys and indexes."""
REPORTS_BEFORE: Final = "reports_before"
"""Name of the stored count of reports in earlier journals. This journal's numbering continues from it."""
BALANCED_AT: Final = "balanced_at_trades"
"""The journal's value with each instrument's last trade of ours when the books last matched the account."""
SET_ASIDE_NOTE: Final = "reason.txt"
"""Name of the file that marks a journal as unusable and gives the reason. A journal with this file does not open."""
STOP_ORDER: Final = "STOP"
"""The `time_in_force` in a stop order's row, whose `limit_ticks` is the trigger."""

TABLES: Final = ("meta", "orders", "reports", "costs")
"""The tables in use. A stored journal may also have the table `decided`, which is ignored."""
SCHEMA: Final = """
CREATE TABLE orders (
    client_order_id TEXT PRIMARY KEY,
    instrument INTEGER NOT NULL, side INTEGER NOT NULL, quantity INTEGER NOT NULL, limit_ticks INTEGER NOT NULL,
    time_in_force TEXT NOT NULL, step INTEGER NOT NULL, epoch INTEGER NOT NULL, entry INTEGER NOT NULL,
    position INTEGER NOT NULL,
    state TEXT NOT NULL, cumulative INTEGER NOT NULL, value INTEGER NOT NULL, fee INTEGER NOT NULL,
    venue_order_id INTEGER NOT NULL, reason TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX orders_open ON orders (state) WHERE state IN
    ('submitted', 'accepted', 'partially filled', 'pending cancel', 'unknown', 'initialised');
CREATE INDEX orders_venue ON orders (venue_order_id);
CREATE TABLE reports (
    sequence INTEGER PRIMARY KEY,
    client_order_id TEXT NOT NULL, state TEXT NOT NULL, trade_id INTEGER NOT NULL, quantity INTEGER NOT NULL,
    price INTEGER NOT NULL, fee INTEGER NOT NULL, cumulative INTEGER NOT NULL, reason TEXT NOT NULL,
    ts_ns INTEGER NOT NULL,
    instrument INTEGER NOT NULL, side INTEGER NOT NULL, epoch INTEGER NOT NULL, entry INTEGER NOT NULL,
    position INTEGER NOT NULL
);
CREATE UNIQUE INDEX reports_trades ON reports (instrument, trade_id) WHERE trade_id > 0;
CREATE INDEX reports_orders ON reports (client_order_id) WHERE trade_id > 0;
CREATE TABLE costs (
    instrument INTEGER NOT NULL, trade_id INTEGER NOT NULL, asset TEXT NOT NULL, amount TEXT NOT NULL,
    quanta INTEGER NOT NULL, aside INTEGER NOT NULL, is_maker INTEGER NOT NULL,
    PRIMARY KEY (instrument, trade_id)
) WITHOUT ROWID;
CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID
"""
"""The tables of format 1. `upgrade` adds the newer columns, to new journals too."""
_KEYS_OF_FORMAT_3: Final = """
INSERT INTO new_orders SELECT * FROM orders;
DROP TABLE orders;
ALTER TABLE new_orders RENAME TO orders;
CREATE INDEX orders_venue ON orders (venue_order_id) WHERE venue_order_id != 0;
DROP INDEX reports_trades;
CREATE UNIQUE INDEX reports_trades ON reports (trade_id, instrument) WHERE trade_id > 0;
DROP INDEX reports_orders;
CREATE INDEX reports_orders ON reports (entry, position) WHERE trade_id > 0
"""
"""The keys and indexes of format 3. Every key increases with time, so a commit writes only the last page of each table
and index. Keyed by client order id, which is a hash, each order would change several pages."""
PUT_META: Final = "INSERT OR REPLACE INTO meta VALUES (?, ?, ?)"

# Column indexes.
ORDER_ENTRY: Final = 8
ORDER_POSITION: Final = 9
ORDER_STATE: Final = 10
ORDER_VENUE_ID: Final = 14
REPORT_NAME: Final = 1
REPORT_TRADE_ID: Final = 3
REPORT_INSTRUMENT: Final = 10
COST_ASIDE: Final = 5

Row = tuple[Any, ...]

_encode: Final = msgspec.msgpack.encode
_NOT_DAMAGE: Final = frozenset(
    getattr(sqlite3, f"SQLITE_{name}")
    for name in ("BUSY", "LOCKED", "FULL", "IOERR", "READONLY", "CANTOPEN", "NOMEM", "PERM", "PROTOCOL", "CONSTRAINT")
)


class JournalDamagedError(GatewayJournalError, DamageError):
    """The journal or its archive no longer holds what was written to it."""


@dataclass(frozen=True, slots=True)
class Cost:
    """The commission of one trade at an exchange."""

    instrument: int
    trade_id: int
    quanta: int
    """The commission's value in the quote currency."""
    settlement: Settlement


def checksum(row: Row) -> int:
    return zlib.crc32(_encode(row))


def sealed(row: Row) -> Row:
    """Return the row with its checksum appended, as the database stores it."""
    return (*row, zlib.crc32(_encode(row)))


def all_sealed(rows: Iterable[Row]) -> list[Row]:
    return [(*row, zlib.crc32(_encode(row))) for row in rows]


def is_intact(stored: Row) -> bool:
    """Return whether a row from the database matches its checksum."""
    return bool(zlib.crc32(_encode(stored[:-1])) == stored[-1])


def checked(stored: Iterable[Row]) -> list[Row]:
    """Return rows from the database without their checksums. Raises JournalDamagedError if one does not match."""
    rows = []
    for row in stored:
        if not is_intact(row):
            raise JournalDamagedError(f"the order journal's row with key {row[0]!r} does not match its checksum")
        rows.append(row[:-1])
    return rows


def is_damage(error: sqlite3.Error) -> bool:
    """Return whether an error comes from the file's contents, and not from a full disk, a lock or the like."""
    if isinstance(error, sqlite3.ProgrammingError):
        return False
    return (getattr(error, "sqlite_errorcode", None) or 0) & 0xFF not in _NOT_DAMAGE


def has_checksums(db: sqlite3.Connection) -> bool:
    """Return whether the journal has format 2 or later."""
    return len(db.execute("PRAGMA table_info(meta)").fetchall()) > 2


def upgrade(db: sqlite3.Connection) -> None:
    """Convert an empty or format 1 journal to format 2, which adds checksums. Needs an open transaction."""
    for statement in SCHEMA.split(";"):
        db.execute(statement.replace("TABLE ", "TABLE IF NOT EXISTS ").replace("INDEX ", "INDEX IF NOT EXISTS "))
    db.execute("ALTER TABLE orders ADD COLUMN deadline_ms INTEGER NOT NULL DEFAULT 0")
    db.create_function("row_checksum", -1, lambda *row: checksum(row), deterministic=True)
    for table in TABLES:
        columns = ", ".join(f'"{column[1]}"' for column in db.execute(f"PRAGMA table_info({table})"))
        db.execute(f"ALTER TABLE {table} ADD COLUMN checksum INTEGER NOT NULL DEFAULT 0")
        db.execute(f"UPDATE {table} SET checksum = row_checksum({columns})")
    db.execute(PUT_META, sealed(("format", "2")))


def rekey(db: sqlite3.Connection) -> None:
    """Convert a journal of format 2 to format 3. Rows keep their checksums. Needs an open transaction."""
    columns = ", ".join(f"{name} {kind} NOT NULL" for _, name, kind, *_ in db.execute("PRAGMA table_info(orders)"))
    db.execute(f"CREATE TABLE new_orders ({columns}, PRIMARY KEY (entry, client_order_id)) WITHOUT ROWID")
    for statement in _KEYS_OF_FORMAT_3.split(";"):
        db.execute(statement)
    db.execute(PUT_META, sealed(("format", str(FORMAT))))


def check_columns(db: sqlite3.Connection) -> None:
    """Raise JournalDamagedError if a table's columns are not those of the current format.

    The text that defines a table has no checksum, and SQLite accepts it with a damaged column name.
    """
    with closing(sqlite3.connect(":memory:")) as new:
        upgrade(new)
        for table in TABLES:
            found, expected = ([row[1] for row in each.execute(f"PRAGMA table_info({table})")] for each in (db, new))
            if found != expected:
                raise JournalDamagedError(f"the columns of its table {table} have changed")


_order_fields: Final = attrgetter(
    *("request.client_order_id", "request.instrument", "request.side", "request.quantity_lots", "request.limit_ticks"),
    *("request.time_in_force._value_", "request.step", "request.epoch", "request.index", "request.position"),
    *("state._value_", "cumulative_quantity", "value_quanta", "fee_quanta", "venue_order_id", "reason"),
    "request.deadline_ms",
)
_update_fields: Final = attrgetter(
    *("sequence", "client_order_id", "state._value_", "trade_id", "last_quantity", "last_price_ticks", "fee_quanta"),
    *("cumulative_quantity", "reason", "ts_ns", "instrument", "side", "epoch", "index", "position"),
)
order_key: Final = itemgetter(0, ORDER_ENTRY)


def order_row(order: Order) -> Row:
    row: Row = _order_fields(order)
    if order.request.trigger_ticks:
        return (*row[:4], order.request.trigger_ticks, STOP_ORDER, *row[6:])
    return row


def report_row(report: ExecutionReport) -> Row:
    if isinstance(report, OrderUpdate):
        return _update_fields(report)
    name, state, price, fee = encode_event(report)
    return (report.sequence, name, state.value, 0, 0, price, fee, 0, "", report.ts_ns, report.instrument, 0, 0, 0, 0)


def cost_row(cost: Cost) -> Row:
    paid = cost.settlement
    key = (cost.instrument, cost.trade_id)
    return (*key, paid.fee_asset, str(paid.fee), cost.quanta, paid.aside_quanta, int(paid.is_maker))


def order_of(row: Row, trade_ids: Iterable[int]) -> Order:
    """Build an order from its row. The row lacks the order's `trade_ids`, which are stored with its reports."""
    is_stop = row[5] == STOP_ORDER
    time_in_force = TimeInForce.IOC if is_stop else TimeInForce(row[5])
    request = OrderRequest(*(*row[:5], time_in_force, *row[6:10], *row[16:17]))
    if is_stop:
        request = replace(request, limit_ticks=0, trigger_ticks=request.limit_ticks)
    return Order(request, OrderState(row[10]), *(*row[11:14], frozenset(trade_ids), *row[14:16]))


def report_of(row: Row) -> ExecutionReport:
    sequence, name, state, _, _, price, fee, _, _, ts_ns, instrument, *_ = row
    event = decode_event(name, state, price, fee, instrument=instrument, sequence=sequence, ts_ns=ts_ns)
    return event or OrderUpdate(name, OrderState(state), *(*row[3:10], sequence, *row[10:]))


def cost_of(row: Row) -> Cost:
    instrument, trade_id, asset, amount, quanta, aside, maker = row
    return Cost(
        instrument, trade_id, quanta, Settlement(Decimal(), Decimal(), asset, Decimal(amount), aside, bool(maker))
    )
