"""The order journal: SQLite in WAL mode. A batch of orders is written in one transaction before it is sent.

The database holds open orders and the latest reports. Everything older moves to a compressed archive
(`core.orders.gateway.storage`), which lookups also search, so opening a journal takes the same time at any age. Every
row has a checksum, which is checked on opening and on every read. Orders are stored in the order of their log entries,
and an index in memory finds them by client order id.
"""

from __future__ import annotations

import contextlib
import errno
import itertools
import json
import os
import sqlite3
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from copy import deepcopy
from pathlib import Path
from typing import Any, Final, Literal, NoReturn, TypeAlias, TypeVar

import psutil

from core.exchanges.connectors.connector import Balances
from core.model.orders import OPEN, Order
from core.model.orders.reports import ExecutionReport, OrderUpdate
from core.orders.gateway.release import GatewayJournalError
from core.orders.gateway.storage import rows
from core.orders.gateway.storage.archive import ARCHIVE_FOLDER, INDEX_NAME, TRADE_IDS, JournalArchive, Segment, Totals
from core.orders.gateway.storage.archiver import SEGMENT_REPORTS, Archiver, archived_totals
from core.orders.gateway.storage.rows import (
    FORMAT,
    JOURNAL_NAME,
    PUT_META,
    REPORTS_BEFORE,
    SET_ASIDE_NOTE,
    Cost,
    JournalDamagedError,
    Row,
    all_sealed,
)
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from net.storage.files import SQLITE_FULL_SYNC, sync_folder, take_lock

FREE_PAGES_MAX: Final = 8_192
"""A database with more unused pages than this is vacuumed on opening. Archiving a large journal leaves many."""
PAGE_BYTES: Final = 1_024
"""Page size of a new database. A commit writes whole pages, and changes only a few rows of each."""

_PUT_ORDER: Final = f"INSERT OR REPLACE INTO orders VALUES ({', '.join('?' * 18)})"
_PUT_REPORT: Final = f"INSERT INTO reports VALUES ({', '.join('?' * 16)})"
_PUT_COST: Final = f"INSERT INTO costs VALUES ({', '.join('?' * 8)})"
_COUNT_REPORTS: Final = "SELECT COUNT(*) FROM reports"
_UNARCHIVED_COSTS: Final = (
    "SELECT * FROM costs WHERE (instrument, trade_id) NOT IN "
    "(SELECT instrument, trade_id FROM reports WHERE sequence <= ?)"
)

_Found = TypeVar("_Found")
OnDamaged: TypeAlias = Callable[["OrderJournal", JournalDamagedError], None]


def _print_error(text: str) -> None:
    print(text, file=sys.stderr)


class OrderJournal:
    """Stores orders, numbered execution reports, the fencing token and the account's starting balances.

    Only one process may have it open. Every method that reads raises JournalDamagedError instead of returning damaged
    data.
    """

    def __init__(
        self,
        directory: Path,
        synchronous: Literal["FULL", "NORMAL"] = "FULL",
        segment_reports: int = SEGMENT_REPORTS,
        *,
        on_error: Callable[[str], None] = _print_error,
        on_damaged: OnDamaged | None = None,
    ) -> None:
        """Open or create the journal. `segment_reports`: how many reports are archived at a time.

        `on_error` is called, from another thread, if archiving fails; the journal keeps the rows and tries again later.
        `on_damaged` is called, from any thread, if damage is found after opening; the reader also gets the error.

        Raises JournalDamagedError, or GatewayJournalError if another process holds it or its format is unknown.
        """
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._on_error = on_error
        self._on_damaged: OnDamaged | None = None
        self._directory = directory
        self._synchronous = synchronous
        self._is_sync_deferred = False
        self._segment_reports = segment_reports
        self._mutex = threading.RLock()
        self._archiving: threading.Thread | None = None
        self._is_closing = False
        self._archive: JournalArchive | None = None
        self._entries: dict[str, int] = {}
        """The log index of each order in the database, by client order id. Index and id form the row's primary key."""
        self._lock = os.open(directory / "orders.lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        if not take_lock(self._lock):
            os.close(self._lock)
            raise GatewayJournalError(f"{directory} is held by another gateway process; stop it first")
        # With isolation_level None, `write` begins and ends transactions itself.
        self._db = sqlite3.connect(directory / JOURNAL_NAME, isolation_level=None, check_same_thread=False)
        try:
            with self._detecting_damage():
                self._open(synchronous)
                self._archived = archived_totals(self._db)
                self._totals = self._check_and_add_up()
        except BaseException:
            self.close()
            raise
        self._on_damaged = on_damaged
        self._reports_until_archiving = 2 * segment_reports - self._db.execute(_COUNT_REPORTS).fetchone()[0]
        self._archive_if_due()

    def _open(self, synchronous: str) -> None:
        if (note := self._directory / SET_ASIDE_NOTE).exists():
            raise JournalDamagedError(note.read_text(encoding="utf-8", errors="replace").strip())
        self._db.execute(SQLITE_FULL_SYNC)
        if not self._db.execute("PRAGMA page_count").fetchone()[0]:
            self._db.execute(f"PRAGMA page_size = {PAGE_BYTES}")
        self._db.execute("PRAGMA journal_mode = WAL")
        self._db.execute("PRAGMA cache_size = -512")  # KiB. The system caches the file too.
        self._db.execute(f"PRAGMA synchronous = {synchronous}")
        if self._db.execute("PRAGMA freelist_count").fetchone()[0] > FREE_PAGES_MAX:
            self._db.execute("VACUUM")
        if (problem := self._db.execute("PRAGMA integrity_check(1)").fetchone()[0]) != "ok":
            raise JournalDamagedError(" ".join(problem.split()))
        try:
            found = self._convert()
        except sqlite3.OperationalError as error:
            if getattr(error, "sqlite_errorcode", None) != sqlite3.SQLITE_FULL:  # a decoding error has no code
                raise
            needed_mb = 1 + 2 * (self._directory / JOURNAL_NAME).stat().st_size // 10**6
            raise GatewayJournalError(
                f"{self._directory}: {os.strerror(errno.ENOSPC)}; free about {needed_mb:,} MB, so that the order "
                "journal can be written in this release's format. The journal is unchanged"
            ) from error
        if found not in ("2", str(FORMAT)):
            raise GatewayJournalError(
                f"{self._directory}: the journal has format {found}, but this release writes format {FORMAT};"
                " use the release that wrote it"
            )
        rows.check_columns(self._db)

    def _convert(self) -> str | None:
        """Bring an empty or older journal to the current format in one transaction.

        Return the format number from before the last conversion step: "2" if the journal was converted.
        """
        self._db.execute("BEGIN IMMEDIATE")
        with self._db:
            if not rows.has_checksums(self._db):
                rows.upgrade(self._db)
            found = {row[0]: row[1] for row in rows.checked(self._db.execute("SELECT * FROM meta"))}.get("format")
            if found == "2":
                rows.rekey(self._db)
        return found

    def _check_and_add_up(self) -> Totals:
        """Check every row of the database, and return the totals of all reports."""
        for table in rows.TABLES:
            cursor = self._db.execute(f"SELECT * FROM {table}")
            while page := cursor.fetchmany(1_000):
                rows.checked(page)
        self._entries.update(self._db.execute("SELECT client_order_id, entry FROM orders"))
        totals, last = deepcopy(self._archived), self._archived.sequence
        reports = self._db.execute("SELECT * FROM reports WHERE sequence > ? AND trade_id > 0", (last,))
        totals.add(reports, self._db.execute(_UNARCHIVED_COSTS, (last,)))
        totals.sequence = max(last, self._db.execute("SELECT COALESCE(MAX(sequence), 0) FROM reports").fetchone()[0])
        totals.sequence = max(totals.sequence, self.read_value(REPORTS_BEFORE, 0))
        if last:
            self._open_archive().complete_index(last)
        return totals

    def write(
        self,
        orders: Iterable[Order] = (),
        reports: Sequence[ExecutionReport] = (),
        fence: tuple[int, int] | None = None,
        baseline: Balances | None = None,
        seen_trades: Mapping[int, int] | None = None,
        costs: Sequence[Cost] = (),
        rests: Sequence[str] | None = None,
        values: Mapping[str, object] | None = None,
        *,
        defers_sync: bool = False,
    ) -> None:
        """Write one transaction, which is on disk when this returns. If it raises, nothing was written.

        With `defers_sync`, it survives a crash of the process at once, but a power cut only after the next usual write.
        `values` holds JSON values for
        `read_value`. The other arguments are read back by the methods of the same names.
        """
        meta: dict[str, object] = {"fence": fence, "rests": rests, **(values or {})}
        if baseline is not None:
            meta["baseline"] = [baseline.cash_quanta, *baseline.base_lots]
        if seen_trades is not None:
            meta["seen_trades"] = sorted(seen_trades.items())
        order_rows, report_rows = all_sealed(map(rows.order_row, orders)), all_sealed(map(rows.report_row, reports))
        cost_rows = all_sealed(map(rows.cost_row, costs)) if costs else []
        meta_rows = [(name, json.dumps(value)) for name, value in meta.items() if value is not None]
        statements = (
            (_PUT_ORDER, order_rows),
            (_PUT_REPORT, report_rows),
            (_PUT_COST, cost_rows),
            (PUT_META, all_sealed(meta_rows) if meta_rows else []),
        )
        with self._mutex:
            self._defer_sync(defers_sync)
            self._db.execute("BEGIN IMMEDIATE")
            # The connection rolls back after any error: a transaction left open would block all others.
            with self._db:
                for statement, parameters in statements:
                    if parameters:
                        self._db.executemany(statement, parameters)
                commit_ns = time.perf_counter_ns()
                self._db.execute("COMMIT")  # This statement is cached; the connection would parse its own each time.
            FLIGHT_RECORDER.synced(commit_ns)
            self._entries.update(map(rows.order_key, order_rows))
        self._totals.add(report_rows, cost_rows)
        if values and REPORTS_BEFORE in values:
            self._totals.sequence = max(self._totals.sequence, self.read_value(REPORTS_BEFORE))
        self._reports_until_archiving -= len(report_rows)
        if self._reports_until_archiving <= 0:
            self._archive_if_due()

    def _defer_sync(self, is_deferred: bool) -> None:
        if is_deferred != self._is_sync_deferred and self._synchronous == "FULL":
            # NORMAL still syncs around checkpoints, so a power cut can only remove whole transactions from the end.
            self._db.execute(f"PRAGMA synchronous = {'NORMAL' if is_deferred else 'FULL'}")
            self._is_sync_deferred = is_deferred

    def read_value(self, name: str, default: Any = None) -> Any:
        """Return a value stored with `write(values=...)`, or `default`."""
        found = self._select("meta WHERE name = ?", name)
        return json.loads(found[0][1]) if found else default

    def is_original(self) -> bool:
        """Return whether these are the very files that `mark_original` marked, and the machine has run ever since.

        Only then does a missing row prove anything: a copy, a restored backup or a power cut may have lost it.
        """
        return bool(self.read_value("original") == self._identity())

    def mark_original(self) -> None:
        self.write(values={"original": self._identity()})

    def _identity(self) -> list[float]:
        # A copy may reuse an inode's number, but cannot have the change time of the lock file, which is never written.
        return [psutil.boot_time(), os.fstat(self._lock).st_ctime_ns, (self._directory / JOURNAL_NAME).stat().st_ino]

    def order(self, client_order_id: str) -> Order | None:
        with self._mutex:
            if (entry := self._entries.get(client_order_id)) is not None:
                found = self._select("orders WHERE entry = ? AND client_order_id = ?", entry, client_order_id)
                if not found:
                    self._fail(JournalDamagedError(f"the row of order {client_order_id} is missing"))
                return self._order(found[0])
            row = self._search_archive(lambda archive: archive.order(client_order_id))
        return None if row is None else rows.order_of(row, row[TRADE_IDS])

    def orders(self, client_order_ids: Sequence[str]) -> dict[str, Order]:
        """Return the orders with these ids, by id, omitting unknown ones. If all are unknown, one query suffices."""
        with self._mutex:
            is_any_known = not self._entries.keys().isdisjoint(client_order_ids)
            if not is_any_known and not self._search_archive(lambda archive: archive.holds_any(client_order_ids)):
                return {}
            return {name: order for name in client_order_ids if (order := self.order(name)) is not None}

    def order_of_venue_id(self, venue_order_id: int) -> Order | None:
        found = self._select("orders WHERE venue_order_id = ? AND venue_order_id != 0 LIMIT 1", venue_order_id)
        name = found[0][0] if found else self._search_archive(lambda archive: archive.name_of_venue_id(venue_order_id))
        return None if name is None else self.order(name)

    def order_at_venue(self, instrument: int, venue_order_id: int) -> Order | None:
        """Return an instrument's order with this venue id. A venue may use the same id in other instruments."""
        query = "orders WHERE venue_order_id = ? AND venue_order_id != 0 AND instrument = ?"
        with self._mutex:
            if found := self._select(query, venue_order_id, instrument):
                return self._order(found[0])
            order = self.order_of_venue_id(venue_order_id)
            if order is None or order.request.instrument == instrument:
                return order
            # The archive's index holds one order per id, so this rare case searches the whole archive.
            archived = (row for segment in self._segments() for row in segment.orders.values())
            key = (instrument, venue_order_id)
            name = next((row[0] for row in archived if (row[1], row[rows.ORDER_VENUE_ID]) == key), None)
        return None if name is None else self.order(name)

    def open_orders(self) -> list[Order]:
        with self._mutex:
            found = self._select(f"orders WHERE state IN ({', '.join('?' * len(OPEN))})", *map(str, OPEN))
            return [self._order(row) for row in found]

    def fence(self) -> tuple[int, int]:
        """Return the fencing token: the highest (epoch, Raft term) accepted so far, or (0, 0)."""
        epoch, term = self.read_value("fence", (0, 0))
        return epoch, term

    def baseline(self) -> Balances | None:
        """Return the balances before the journal's first fill; None before the first reconciliation."""
        found = self.read_value("baseline")
        return None if found is None else Balances(found[0], tuple(found[1:]))

    def seen_trades(self) -> dict[int, int]:
        """Return, by instrument, the id of the account's newest trade that reconciliation has examined."""
        return dict(self.read_value("seen_trades", ()))

    def traded(self, instruments: int) -> Balances:
        """Return the effect of all fills on the balances, including the fees that were paid from them."""
        lots = self._totals.lots
        return Balances(self._totals.cash_quanta, tuple(lots.get(instrument, 0) for instrument in range(instruments)))

    def rests(self) -> list[str]:
        """Return the account's unreported fractions of cash and lots, in the form of `Holdings.rests`."""
        return list(self.read_value("rests", ()))

    def costs(self) -> list[Cost]:
        """Return the commissions of all trades at an external exchange. The session's own venue records none here."""
        with self._mutex:
            found = [row for segment in self._segments() for row in segment.costs] + self._select("costs")
        return [rows.cost_of(row) for row in sorted(set(found))]

    def last_sequence(self) -> int:
        """Return the number of the last report; 0 before the first."""
        return self._totals.sequence

    def last_trade_id(self, instrument: int) -> int:
        """Return the highest trade id reported for an instrument; 0 before the first."""
        return self._totals.last_trade_ids.get(instrument, 0)

    def trade_owner(self, instrument: int, trade_id: int) -> str | None:
        """Return the client order id under which a trade is reported, or None."""
        found = self._select("reports WHERE instrument = ? AND trade_id = ? AND trade_id > 0", instrument, trade_id)
        if found:
            return str(found[0][rows.REPORT_NAME])
        return self._search_archive(lambda archive: archive.trade_owner(instrument, trade_id))

    def reports_since(self, sequence: int, limit: int) -> list[ExecutionReport]:
        """Return the reports numbered above `sequence`, in order, at most `limit`."""
        with self._mutex:
            found: list[Row] = []
            if sequence < self._archived.sequence:
                later = (row for segment in self._segments(sequence) for row in segment.reports if row[0] > sequence)
                found = list(itertools.islice(later, limit))
            after = max(sequence, self._archived.sequence)
            found += self._select("reports WHERE sequence > ? ORDER BY sequence LIMIT ?", after, limit - len(found))
        return [rows.report_of(row) for row in found]

    def finish_archiving(self) -> None:
        while self._archiving is not None:
            self._archiving.join()
            self._archiving = None
            self._archive_if_due()

    def close(self) -> None:
        self._is_closing = True
        self.finish_archiving()
        if self._archive is not None:
            self._archive.close()
        self._db.close()
        os.close(self._lock)

    def _select(self, source: str, *parameters: object) -> list[Row]:
        try:
            return rows.checked(self._db.execute(f"SELECT * FROM {source}", parameters).fetchall())
        except (JournalDamagedError, sqlite3.Error) as error:
            self._fail(error)

    def _order(self, row: Row) -> Order:
        key = (row[rows.ORDER_ENTRY], row[rows.ORDER_POSITION], row[0])
        fills = self._select("reports WHERE entry = ? AND position = ? AND client_order_id = ? AND trade_id > 0", *key)
        archived = self._search_archive(lambda archive: archive.order(row[0]))
        earlier = () if archived is None else archived[TRADE_IDS]
        return rows.order_of(row, (*earlier, *(fill[rows.REPORT_TRADE_ID] for fill in fills)))

    # The archive

    def _open_archive(self) -> JournalArchive:
        if self._archive is None:
            self._archive = JournalArchive(self._directory / ARCHIVE_FOLDER)
        return self._archive

    def _search_archive(self, search: Callable[[JournalArchive], _Found | None]) -> _Found | None:
        if not self._archived.sequence:
            return None
        try:
            return search(self._open_archive())
        except (JournalDamagedError, sqlite3.Error) as error:
            self._fail(error)

    def _segments(self, after: int = 0) -> Iterator[Segment]:
        if after < self._archived.sequence:
            with self._detecting_damage():
                yield from self._open_archive().segments(after, self._archived.sequence)

    def _archive_if_due(self) -> None:
        is_running = self._archiving is not None and self._archiving.is_alive()
        if self._is_closing or is_running or self._reports_until_archiving > 0:
            return
        self._reports_until_archiving = self._reports_until_archiving % self._segment_reports or self._segment_reports
        self._archiving = threading.Thread(target=self._run_archiver, name="archiver", daemon=True)
        self._archiving.start()

    def _run_archiver(self) -> None:
        def on_archived(totals: Totals) -> None:
            self._archived = totals

        try:
            with (
                self._detecting_damage(),
                closing(Archiver(self._directory, self._mutex, on_archived, self._entries)) as archiver,
            ):
                archiver.run(self._segment_reports, lambda: self._is_closing)
        except (JournalDamagedError, sqlite3.Error, OSError) as error:
            self._on_error(f"settled orders could not be archived and stay in the journal for now: {error}")

    # Damage

    @contextlib.contextmanager
    def _detecting_damage(self) -> Iterator[None]:
        try:
            yield
        except (JournalDamagedError, sqlite3.Error, UnicodeDecodeError) as error:
            self._fail(error)

    def _fail(self, error: Exception) -> NoReturn:
        """Raise `error`. If it shows damage, mark the journal as unusable and raise JournalDamagedError."""
        if isinstance(error, sqlite3.Error) and not rows.is_damage(error):
            raise error
        note = self._directory / SET_ASIDE_NOTE
        if not note.exists():
            with contextlib.suppress(OSError):
                note.write_text(f"{error}\n", encoding="utf-8")
        damage = JournalDamagedError(f"the order journal in {self._directory} is damaged: {error}")
        if self._on_damaged is not None:
            self._on_damaged(self, damage)
        raise damage from error


def journal_parts(directory: Path) -> list[Path]:
    """Return the existing files and folders of a journal, in the order in which `set_aside` moves them."""
    # The note moves last: after a crash in between, the journal does not open and is set aside again.
    names = (f"{JOURNAL_NAME}-wal", f"{JOURNAL_NAME}-shm", JOURNAL_NAME, ARCHIVE_FOLDER, SET_ASIDE_NOTE)
    return [directory / name for name in names if (directory / name).exists()]


def set_aside(directory: Path, label: str = "damaged") -> Path:
    """Move a closed journal and its archive to a new subfolder `LABEL-N`, and return that. Nothing is deleted."""
    if not (directory / SET_ASIDE_NOTE).exists():
        (directory / SET_ASIDE_NOTE).write_text(f"it was being set aside as {label}\n", encoding="utf-8")
    parts = journal_parts(directory)
    # Prefer a folder left by an interrupted move, so that the parts of one journal stay together.
    folders = itertools.chain(
        sorted([*directory.glob("damaged-*"), *directory.glob("replaced-*")]),
        (directory / f"{label}-{number}" for number in itertools.count(1)),
    )
    folder = next(folder for folder in folders if not any((folder / part.name).exists() for part in parts))
    folder.mkdir(mode=0o700, exist_ok=True)
    for part in parts:
        part.replace(folder / part.name)
    sync_folder(folder)
    sync_folder(directory)
    return folder


def read_reports(file: Path, client_order_id: str) -> list[OrderUpdate]:
    """Return every report of one order, oldest first. Raises sqlite3.Error or JournalDamagedError.

    This uses connections of its own, so that the journal's writer does not wait for the search.
    """
    with closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=ro", uri=True)) as db:
        found = db.execute("SELECT * FROM reports WHERE client_order_id = ?", (client_order_id,)).fetchall()
        found = rows.checked(found) if rows.has_checksums(db) else found
    if (file.parent / ARCHIVE_FOLDER / INDEX_NAME).exists():
        with closing(JournalArchive(file.parent / ARCHIVE_FOLDER, read_only=True)) as archive:
            found += archive.reports_of(client_order_id)
    return [each for each in map(rows.report_of, sorted(set(found))) if isinstance(each, OrderUpdate)]
