"""The order journal: what was committed comes back, a failed transaction leaves nothing, one process at a time."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from core.exchanges.connectors.connector import Balances
from core.model.orders import Order, OrderRequest, TimeInForce
from core.model.orders.reports import OrderUpdate
from core.model.records import OrderState as S
from core.orders.gateway.journal import OrderJournal, set_aside
from core.orders.gateway.release import GatewayJournalError
from core.orders.gateway.storage import rows
from core.orders.gateway.storage.rows import JOURNAL_NAME, JournalDamagedError
from tests.support.gateway.sending import journalled_orders

REQUEST = OrderRequest("tt-a", 1, -1, 10, 100, TimeInForce.FOK, step=4, epoch=2, index=3, position=5)
ORDER = Order(REQUEST, S.PARTIALLY_FILLED, 4, 400, 2, frozenset({7}), venue_order_id=9, reason="because")
REPORT = OrderUpdate("tt-a", S.PARTIALLY_FILLED, 7, 4, 100, 2, 4, "", 55, 1, 1, -1, 2, 3, 5)


@pytest.mark.parametrize("synchronous", ["FULL", "NORMAL"])
def test_everything_comes_back_equal(tmp_path: Path, synchronous: str) -> None:
    journal = OrderJournal(tmp_path, synchronous)  # type: ignore[arg-type]
    assert (journal.fence(), journal.baseline(), journal.last_sequence()) == ((0, 0), None, 0)
    journal.write([ORDER], [REPORT], fence=(3, 4), baseline=Balances(10**18, (5, -6)))
    journal.close()
    journal = OrderJournal(tmp_path)
    assert journal.order("tt-a") == ORDER
    assert journal.order_of_venue_id(9) == ORDER
    assert journal.open_orders() == [ORDER]
    assert journalled_orders(journal) == [ORDER]
    assert journal.order("tt-b") is None
    assert (journal.fence(), journal.baseline()) == ((3, 4), Balances(10**18, (5, -6)))
    assert journal.reports_since(0, 10) == [REPORT]
    assert (journal.last_sequence(), journal.last_trade_id(1), journal.last_trade_id(0)) == (1, 7, 0)
    assert journal.traded(2) == Balances(400 - 2, (0, -4))
    journal.close()


@pytest.mark.parametrize(("synchronous", "levels"), [("FULL", [2, 1, 1, 2]), ("NORMAL", [1, 1, 1, 1])])
def test_only_a_write_that_asks_for_it_defers_its_sync(tmp_path: Path, synchronous: str, levels: list[int]) -> None:
    with closing(OrderJournal(tmp_path, synchronous)) as journal:
        found = []
        for defers_sync in (False, True, True, False) * 2:
            journal.write([ORDER], defers_sync=defers_sync)
            found += journal._db.execute("PRAGMA synchronous").fetchone()
    assert found == levels * 2


def test_reports_page_in_order(tmp_path: Path) -> None:
    journal = OrderJournal(tmp_path)
    reports = [replace(REPORT, sequence=n, trade_id=n) for n in range(1, 11)]
    journal.write(reports=reports)
    assert journal.reports_since(3, 4) == reports[3:7]
    assert journal.reports_since(10, 4) == []
    journal.close()


def test_a_refused_row_takes_its_whole_transaction_back(tmp_path: Path) -> None:
    journal = OrderJournal(tmp_path)
    journal.write([ORDER], [REPORT])
    other = replace(ORDER, request=replace(REQUEST, client_order_id="tt-b"))
    with pytest.raises(sqlite3.IntegrityError):  # the same trade a second time
        journal.write([other], [replace(REPORT, sequence=2)], fence=(9, 9))
    assert journal.order("tt-b") is None
    assert journal.fence() == (0, 0)
    journal.write([other])
    assert journal.order("tt-b") is not None
    journal.close()


def test_a_number_that_sqlite_cannot_hold_leaves_no_transaction_open(tmp_path: Path) -> None:
    journal = OrderJournal(tmp_path)
    with pytest.raises(OverflowError):
        journal.write([replace(ORDER, request=replace(REQUEST, step=2**63))])
    journal.write([ORDER])
    assert journal.order("tt-a") is not None
    journal.close()


def test_one_process_at_a_time(tmp_path: Path) -> None:
    journal = OrderJournal(tmp_path)
    with pytest.raises(GatewayJournalError, match="another gateway process"):
        OrderJournal(tmp_path)
    journal.close()
    OrderJournal(tmp_path).close()


def test_no_flipped_bit_changes_what_the_journal_returns(tmp_path: Path) -> None:
    def contents(journal: OrderJournal) -> tuple[object, ...]:
        return (journalled_orders(journal), journal.reports_since(0, 10), journal.baseline())

    with closing(OrderJournal(tmp_path / "sound")) as journal:
        journal.write([ORDER], [REPORT], baseline=Balances(1_000, (5, -6)))
        expected = contents(journal)
    sound = (tmp_path / "sound" / JOURNAL_NAME).read_bytes()
    # The report's values, the order's and the baseline's.
    starts = [sound.index(text) for text in (b"tt-apartially filled", b"FOK", b"[1000, 5")]
    detected = 0
    for at in (start + offset for start in starts for offset in range(0, 30, 2)):
        folder = tmp_path / str(at)
        folder.mkdir()
        (folder / JOURNAL_NAME).write_bytes(sound[:at] + bytes([sound[at] ^ 2]) + sound[at + 1 :])
        try:
            with closing(OrderJournal(folder, "NORMAL")) as journal:
                assert contents(journal) == expected
        except GatewayJournalError:
            detected += 1
    assert detected > 30


def test_damage_found_while_open_is_reported_and_the_journal_is_set_aside_whole(tmp_path: Path) -> None:
    found: list[JournalDamagedError] = []
    with closing(OrderJournal(tmp_path, on_damaged=lambda journal, error: found.append(error))) as journal:
        journal.write([ORDER], [REPORT])
        with closing(sqlite3.connect(tmp_path / JOURNAL_NAME)) as db, db:
            db.execute("UPDATE reports SET quantity = 5")
        with pytest.raises(
            JournalDamagedError, match="is damaged: the order journal's row with key 1 does not match its checksum"
        ):
            journal.reports_since(0, 10)
    assert len(found) == 1
    with pytest.raises(JournalDamagedError):
        OrderJournal(tmp_path)
    damaged = (tmp_path / JOURNAL_NAME).read_bytes()
    assert (set_aside(tmp_path) / JOURNAL_NAME).read_bytes() == damaged
    with closing(OrderJournal(tmp_path)) as journal:
        assert journal.last_sequence() == 0
    assert set_aside(tmp_path).name == "damaged-2"


def test_a_journal_without_checksums_opens_whole(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / JOURNAL_NAME)) as db, db:
        db.executescript(rows.SCHEMA)
        db.execute(f"INSERT INTO orders VALUES ({', '.join('?' * 16)})", rows.order_row(ORDER)[:16])
        db.execute(f"INSERT INTO reports VALUES ({', '.join('?' * 15)})", rows.report_row(REPORT))
        db.execute("INSERT INTO meta VALUES ('format', '1'), ('fence', '[3, 4]')")
    for _ in range(2):
        with closing(OrderJournal(tmp_path)) as journal:
            assert (journal.order("tt-a"), journal.reports_since(0, 10), journal.fence()) == (ORDER, [REPORT], (3, 4))


def test_a_conversion_without_room_says_so_and_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(sqlite3.connect(tmp_path / JOURNAL_NAME)) as db, db:
        db.executescript(rows.SCHEMA)
        db.execute(f"INSERT INTO orders VALUES ({', '.join('?' * 16)})", rows.order_row(ORDER)[:16])
    rekey = rows.rekey
    with monkeypatch.context() as patch:
        patch.setattr(rows, "rekey", lambda db: (db.execute("PRAGMA max_page_count = 1").fetchall(), rekey(db)))
        with pytest.raises(GatewayJournalError, match="No space left on device; free about 1 MB"):
            OrderJournal(tmp_path)
    with closing(sqlite3.connect(tmp_path / JOURNAL_NAME)) as db:
        assert not rows.has_checksums(db)
    with closing(OrderJournal(tmp_path)) as journal:
        assert journal.order("tt-a") == replace(ORDER, trade_ids=frozenset())


def test_a_column_type_that_is_not_valid_text_counts_as_damage(tmp_path: Path) -> None:
    OrderJournal(tmp_path).close()
    path = tmp_path / JOURNAL_NAME
    path.write_bytes(path.read_bytes().replace(b"value TEXT NOT NULL", b"value TEXT N\xcfT NULL"))
    with pytest.raises(JournalDamagedError, match="Could not decode"):
        OrderJournal(tmp_path)


def test_a_journal_of_format_2_opens_whole_and_keeps_its_checksums(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / JOURNAL_NAME)) as db, db:
        rows.upgrade(db)
        db.execute(f"INSERT INTO orders VALUES ({', '.join('?' * 18)})", rows.sealed(rows.order_row(ORDER)))
        db.execute(f"INSERT INTO reports VALUES ({', '.join('?' * 16)})", rows.sealed(rows.report_row(REPORT)))
    damaged = tmp_path / "damaged"
    damaged.mkdir()
    (damaged / JOURNAL_NAME).write_bytes((tmp_path / JOURNAL_NAME).read_bytes().replace(b"because", b"becauze"))
    for _ in range(2):
        with closing(OrderJournal(tmp_path)) as journal:
            assert (journal.orders(["tt-b", "tt-a"]), journal.order_of_venue_id(9)) == ({"tt-a": ORDER}, ORDER)
            assert (journal.reports_since(0, 10), journal.trade_owner(1, 7)) == ([REPORT], "tt-a")
    with pytest.raises(JournalDamagedError, match="does not match its checksum"):
        OrderJournal(damaged)


def test_a_new_journal_continues_the_numbering_of_the_log(tmp_path: Path) -> None:
    with closing(OrderJournal(tmp_path)) as journal:
        journal.write(values={"reports_before": 40})
        assert journal.last_sequence() == 40
    with closing(OrderJournal(tmp_path)) as journal:
        assert journal.last_sequence() == 40
        journal.write([replace(ORDER, request=replace(REQUEST, deadline_ms=7))], [replace(REPORT, sequence=41)])
        assert (journal.last_sequence(), journal.open_orders()[0].request.deadline_ms) == (41, 7)


@pytest.mark.parametrize("table", rows.TABLES)
def test_a_damaged_column_name_is_found_on_opening(tmp_path: Path, table: str) -> None:
    OrderJournal(tmp_path).close()
    with closing(sqlite3.connect(tmp_path / JOURNAL_NAME)) as db:
        db.execute(f"ALTER TABLE {table} RENAME COLUMN checksum TO checksul")
    with pytest.raises(JournalDamagedError, match=f"table {table}"):
        OrderJournal(tmp_path)
