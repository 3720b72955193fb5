"""The order journal: SQLite in WAL mode, with one commit for a batch, synced before the first order is sent."""

from __future__ import annotations

import fcntl
import json
import os
import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from decimal import Decimal
from operator import attrgetter
from pathlib import Path
from typing import Any, Final, Literal

from core.gateway.connector import Balances, Settlement
from core.gateway.release import GatewayJournalError
from core.model.orders import OPEN, ExecutionReport, Order, OrderRequest, TimeInForce
from core.model.records import OrderState
from net.storage.files import SQLITE_FULL_SYNC

JOURNAL_NAME: Final = "orders.sqlite"
FORMAT: Final = 1

_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS orders (
    client_order_id TEXT PRIMARY KEY,
    instrument INTEGER NOT NULL, side INTEGER NOT NULL, quantity INTEGER NOT NULL, limit_ticks INTEGER NOT NULL,
    time_in_force TEXT NOT NULL, step INTEGER NOT NULL, epoch INTEGER NOT NULL, entry INTEGER NOT NULL,
    position INTEGER NOT NULL,
    state TEXT NOT NULL, cumulative INTEGER NOT NULL, value INTEGER NOT NULL, fee INTEGER NOT NULL,
    venue_order_id INTEGER NOT NULL, reason TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS orders_open ON orders (state) WHERE state IN
    ('submitted', 'accepted', 'partially filled', 'pending cancel', 'unknown', 'initialised');
CREATE INDEX IF NOT EXISTS orders_venue ON orders (venue_order_id);
CREATE TABLE IF NOT EXISTS reports (
    sequence INTEGER PRIMARY KEY,
    client_order_id TEXT NOT NULL, state TEXT NOT NULL, trade_id INTEGER NOT NULL, quantity INTEGER NOT NULL,
    price INTEGER NOT NULL, fee INTEGER NOT NULL, cumulative INTEGER NOT NULL, reason TEXT NOT NULL,
    ts_ns INTEGER NOT NULL,
    instrument INTEGER NOT NULL, side INTEGER NOT NULL, epoch INTEGER NOT NULL, entry INTEGER NOT NULL,
    position INTEGER NOT NULL
);
CREATE UNIQUE INDEX IF NOT EXISTS reports_trades ON reports (instrument, trade_id) WHERE trade_id > 0;
CREATE INDEX IF NOT EXISTS reports_orders ON reports (client_order_id) WHERE trade_id > 0;
CREATE TABLE IF NOT EXISTS decided (
    instrument INTEGER PRIMARY KEY, entry INTEGER NOT NULL, step INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS costs (
    instrument INTEGER NOT NULL, trade_id INTEGER NOT NULL, asset TEXT NOT NULL, amount TEXT NOT NULL,
    quanta INTEGER NOT NULL, aside INTEGER NOT NULL, is_maker INTEGER NOT NULL,
    PRIMARY KEY (instrument, trade_id)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS meta (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
"""
_PUT_ORDER: Final = f"INSERT OR REPLACE INTO orders VALUES ({', '.join('?' * 16)})"
_PUT_REPORT: Final = f"INSERT INTO reports VALUES ({', '.join('?' * 15)})"
_PUT_DECIDED: Final = (
    "INSERT INTO decided VALUES (?, ?, ?) ON CONFLICT (instrument) "
    "DO UPDATE SET entry = excluded.entry, step = excluded.step WHERE excluded.entry > entry"
)
_PUT_COST: Final = f"INSERT INTO costs VALUES ({', '.join('?' * 7)})"
_PUT_META: Final = "INSERT OR REPLACE INTO meta VALUES (?, ?)"


@dataclass(frozen=True, slots=True)
class Cost:
    """The commission of one trade at an exchange."""

    instrument: int
    trade_id: int
    quanta: int
    """Its worth."""
    settlement: Settlement


class OrderJournal:
    """Orders, numbered reports, the fence and the balance baseline. One process at a time."""

    def __init__(self, directory: Path, synchronous: Literal["FULL", "NORMAL"] = "FULL") -> None:
        """Open or create. Raises GatewayJournalError where another process holds it or it is of another format."""
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._lock = os.open(directory / "orders.lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(self._lock)
            raise GatewayJournalError(f"{directory} is held by another gateway process; stop it first") from None
        # isolation_level None: a transaction is what `write` says it is.
        self._db = sqlite3.connect(directory / JOURNAL_NAME, isolation_level=None, check_same_thread=False)
        self._db.execute(SQLITE_FULL_SYNC)
        self._db.execute("PRAGMA journal_mode = WAL")
        self._db.execute(f"PRAGMA synchronous = {synchronous}")
        self._db.executescript(_SCHEMA)
        found = int(self._meta("format", str(FORMAT)))
        if found != FORMAT:
            raise GatewayJournalError(
                f"cannot open the order journal in {directory}: it has journal format {found}, but this release uses "
                f"format {FORMAT}; use the release that wrote it"
            )
        self._db.execute(_PUT_META, ("format", str(FORMAT)))
        self._traded: tuple[int, dict[int, int]] | None = None
        """Cash and lots by instrument of all fills, once somebody has asked."""

    def write(
        self,
        orders: Iterable[Order] = (),
        reports: Sequence[ExecutionReport] = (),
        fence: tuple[int, int] | None = None,
        baseline: Balances | None = None,
        decided: Iterable[OrderRequest] = (),
        seen_trades: Mapping[int, int] | None = None,
        costs: Sequence[Cost] = (),
        rests: Sequence[str] | None = None,
    ) -> None:
        """One transaction; on disk when it returns. `decided`: orders that a Byzantine quorum decided.

        Whatever it raises (sqlite3.Error, mostly), nothing was written.
        """
        self._db.execute("BEGIN IMMEDIATE")
        try:
            self._db.executemany(_PUT_ORDER, [_order_row(order) for order in orders])
            if reports:
                self._db.executemany(_PUT_REPORT, [_report_row(report) for report in reports])
            self._db.executemany(_PUT_DECIDED, [(r.instrument, r.index, r.step) for r in decided])
            if fence is not None:
                self._db.execute(_PUT_META, ("fence", json.dumps(fence)))
            if baseline is not None:
                self._db.execute(_PUT_META, ("baseline", json.dumps([baseline.cash_quanta, *baseline.base_lots])))
            self._db.executemany(_PUT_COST, [_cost_row(cost) for cost in costs])
            if rests is not None:
                self._db.execute(_PUT_META, ("rests", json.dumps(rests)))
            if seen_trades is not None:
                self._db.execute(_PUT_META, ("seen_trades", json.dumps(sorted(seen_trades.items()))))
            self._db.execute("COMMIT")
        except BaseException:
            # A number that SQLite cannot hold is an OverflowError; a transaction left open would refuse all others.
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
            raise
        self._count(reports, sum(cost.settlement.aside_quanta for cost in costs))

    def _count(self, reports: Sequence[ExecutionReport], aside_quanta: int) -> None:
        if self._traded is None:
            return
        cash, base = self._traded
        cash += aside_quanta
        for report in reports:
            if report.last_quantity:
                base[report.instrument] = base.get(report.instrument, 0) + report.side * report.last_quantity
                cash -= report.side * report.last_quantity * report.last_price_ticks + report.fee_quanta
        self._traded = cash, base

    def order(self, client_order_id: str) -> Order | None:
        """The order as last written, or None."""
        row = self._db.execute("SELECT * FROM orders WHERE client_order_id = ?", (client_order_id,)).fetchone()
        return None if row is None else self._order(row)

    def order_of_venue_id(self, venue_order_id: int) -> Order | None:
        """The order that the venue knows by this id, or None."""
        row = self._db.execute("SELECT * FROM orders WHERE venue_order_id = ?", (venue_order_id,)).fetchone()
        return None if row is None else self._order(row)

    def orders_in(self, states: Iterable[OrderState]) -> list[Order]:
        """Every order in one of these states."""
        names = [str(state) for state in states]
        marks = ", ".join("?" * len(names))
        rows = self._db.execute(f"SELECT * FROM orders WHERE state IN ({marks})", names).fetchall()
        return [self._order(row) for row in rows]

    def open_orders(self) -> list[Order]:
        """Orders that the venue may hold."""
        return self.orders_in(OPEN)

    def fence(self) -> tuple[int, int]:
        """The highest (epoch, term) that was let through; (0, 0) before the first."""
        epoch, term = json.loads(self._meta("fence", "[0, 0]"))
        return epoch, term

    def decided_steps(self) -> list[tuple[int, int, int]]:
        """Instrument, log index and step of the newest order of each instrument that a Byzantine quorum decided."""
        return self._db.execute("SELECT instrument, entry, step FROM decided").fetchall()

    def baseline(self) -> Balances | None:
        """Balances before the journal's first fill; None before the first reconciliation."""
        text = self._meta("baseline", "")
        if not text:
            return None
        cash, *base = json.loads(text)
        return Balances(cash, tuple(base))

    def seen_trades(self) -> dict[int, int]:
        """By instrument, the account's newest trade that was looked at, ours or not; none before the first look."""
        return dict(json.loads(self._meta("seen_trades", "[]")))

    def traded(self, instruments: int) -> Balances:
        """What all fills together did to the balances, fees deducted that were paid out of them."""
        if self._traded is None:
            self._traded = self._read_traded()
        cash, base = self._traded
        return Balances(cash, tuple(base.get(instrument, 0) for instrument in range(instruments)))

    def _read_traded(self) -> tuple[int, dict[int, int]]:
        base: dict[int, int] = {}
        # Python sums: SQLite's SUM overflows at 2**63, and these are exact.
        cash = sum(aside for (aside,) in self._db.execute("SELECT aside FROM costs WHERE aside <> 0"))
        for instrument, side, lots, price, fee in self._db.execute(
            "SELECT instrument, side, quantity, price, fee FROM reports WHERE trade_id > 0"
        ):
            base[instrument] = base.get(instrument, 0) + side * lots
            cash -= side * lots * price + fee
        return cash, base

    def rests(self) -> list[str]:
        """What the account held beside whole quanta and lots, as `core.gateway.holdings` writes it."""
        return list(json.loads(self._meta("rests", "[]")))

    def costs(self) -> list[Cost]:
        """The commissions of every trade at an exchange; those of a session's own venue are in its fills alone."""
        rows = self._db.execute("SELECT * FROM costs ORDER BY instrument, trade_id")
        return [
            Cost(
                instrument,
                trade_id,
                quanta,
                Settlement(Decimal(), Decimal(), asset, Decimal(amount), aside, bool(maker)),
            )
            for instrument, trade_id, asset, amount, quanta, aside, maker in rows
        ]

    def trade_values(self) -> dict[tuple[int, int], int]:
        """Quanta that each fill was worth, by instrument and trade id."""
        rows = self._db.execute("SELECT instrument, trade_id, quantity, price FROM reports WHERE trade_id > 0")
        return {(instrument, trade_id): lots * price for instrument, trade_id, lots, price in rows}

    def last_sequence(self) -> int:
        """The number of the last report; 0 before the first."""
        value: int = self._db.execute("SELECT COALESCE(MAX(sequence), 0) FROM reports").fetchone()[0]
        return value

    def last_trade_id(self, instrument: int) -> int:
        """The highest trade id reported for an instrument; 0 before the first."""
        found = self._db.execute(
            "SELECT MAX(trade_id) FROM reports WHERE instrument = ? AND trade_id > 0", (instrument,)
        )
        return found.fetchone()[0] or 0

    def trade_owner(self, instrument: int, trade_id: int) -> str | None:
        """The client order id under which a trade is reported, or None."""
        found = self._db.execute(
            "SELECT client_order_id FROM reports WHERE instrument = ? AND trade_id = ? AND trade_id > 0",
            (instrument, trade_id),
        ).fetchone()
        return None if found is None else str(found[0])

    def reports_since(self, sequence: int, limit: int) -> list[ExecutionReport]:
        """Reports numbered above `sequence`, in order, at most `limit`."""
        rows = self._db.execute(
            "SELECT * FROM reports WHERE sequence > ? ORDER BY sequence LIMIT ?", (sequence, limit)
        ).fetchall()
        return [_report(row) for row in rows]

    def close(self) -> None:
        self._db.close()
        os.close(self._lock)

    def _meta(self, name: str, default: str) -> str:
        row = self._db.execute("SELECT value FROM meta WHERE name = ?", (name,)).fetchone()
        return default if row is None else str(row[0])

    def _order(self, row: Sequence[Any]) -> Order:
        name = row[0]
        trades = self._db.execute("SELECT trade_id FROM reports WHERE client_order_id = ? AND trade_id > 0", (name,))
        request = OrderRequest(*(*row[:5], TimeInForce(row[5]), *row[6:10]))
        trade_ids = frozenset(trade_id for (trade_id,) in trades)
        return Order(request, OrderState(row[10]), *(*row[11:14], trade_ids, *row[14:]))


def read_reports(file: Path, client_order_id: str) -> list[ExecutionReport]:
    """Every report of one order, oldest first. By a connection of its own, so that whoever writes the journal does not
    wait for a search through all of it. Raises sqlite3.Error.
    """
    with closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=ro", uri=True)) as db:
        found = db.execute("SELECT * FROM reports WHERE client_order_id = ? ORDER BY sequence", (client_order_id,))
        return [_report(row) for row in found]


_order_row: Final = attrgetter(
    *("request.client_order_id", "request.instrument", "request.side", "request.quantity_lots", "request.limit_ticks"),
    *("request.time_in_force._value_", "request.step", "request.epoch", "request.index", "request.position"),
    *("state._value_", "cumulative_quantity", "value_quanta", "fee_quanta", "venue_order_id", "reason"),
)
_report_row: Final = attrgetter(
    *("sequence", "client_order_id", "state._value_", "trade_id", "last_quantity", "last_price_ticks", "fee_quanta"),
    *("cumulative_quantity", "reason", "ts_ns", "instrument", "side", "epoch", "index", "position"),
)


def _cost_row(cost: Cost) -> tuple[Any, ...]:
    paid = cost.settlement
    place = (cost.instrument, cost.trade_id)
    return (*place, paid.fee_asset, str(paid.fee), cost.quanta, paid.aside_quanta, paid.is_maker)


def _report(row: Sequence[Any]) -> ExecutionReport:
    sequence, name, state, *rest = row
    return ExecutionReport(name, OrderState(state), *(*rest[:7], sequence, *rest[7:]))
