"""Archiving keeps the journal small and changes none of its answers, wherever it is interrupted."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from dataclasses import replace
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.connectors.connector import Settlement
from core.model.orders import Order, OrderRequest, TimeInForce
from core.model.orders.reports import OrderUpdate
from core.model.records import OrderState as S
from core.orders.gateway.journal import OrderJournal, read_reports
from core.orders.gateway.storage.archive import ARCHIVE_FOLDER, INDEX_NAME, JournalArchive, segment_files
from core.orders.gateway.storage.archiver import Archiver
from core.orders.gateway.storage.rows import JOURNAL_NAME, Cost, JournalDamagedError
from tests.support.gateway.sending import journalled_orders

ORDERS = 30
SEGMENT = 7


def trade(journal: OrderJournal) -> None:
    """Order 0 stays open, and order 1 gets a late fill long after it expired."""
    orders: dict[int, Order] = {}
    for trade_id, number in enumerate([*range(ORDERS), 1, 0], 1):
        request = OrderRequest(f"tt-{number}", number % 2, 1, 9, 100, TimeInForce.IOC, number, 1, number, 0)
        order = orders.get(number, Order(request, S.EXPIRED if number else S.PARTIALLY_FILLED))
        lots, ids = order.cumulative_quantity + 1, order.trade_ids | {trade_id}
        order = orders[number] = replace(order, cumulative_quantity=lots, trade_ids=ids, venue_order_id=number + 1)
        key = (journal.last_sequence() + 1, request.instrument, 1, 1, number, 0)
        fill = OrderUpdate(request.client_order_id, order.state, trade_id, 1, 100, 2, lots, "", 5, *key)
        end = replace(fill, sequence=fill.sequence + 1, trade_id=0, last_quantity=0, last_price_ticks=0, fee_quanta=0)
        cost = Cost(request.instrument, trade_id, 2, Settlement(Decimal(), Decimal(), "BNB", Decimal("0.1"), 2, True))
        journal.write([order], [fill, end], costs=[cost])
        journal.finish_archiving()


def answers(journal: OrderJournal, folder: Path) -> list[object]:
    return [
        [(journal.order(f"tt-{n}"), journal.order_of_venue_id(n + 1)) for n in range(ORDERS + 1)],
        [journal.orders(["new", f"tt-{n}"]) for n in range(ORDERS + 1)],
        [journal.trade_owner(instrument, n) for n in range(ORDERS + 4) for instrument in (0, 1)],
        [journal.reports_since(n, 10) for n in range(2 * ORDERS + 5)],
        [read_reports(folder / JOURNAL_NAME, f"tt-{n}") for n in (0, 1, 3, ORDERS)],
        (journal.open_orders(), set(journalled_orders(journal)), journal.costs()),
        (journal.traded(2), journal.last_sequence(), journal.last_trade_id(0), journal.last_trade_id(1)),
    ]


@pytest.fixture(scope="module")
def expected(tmp_path_factory: pytest.TempPathFactory) -> list[object]:
    folder = tmp_path_factory.mktemp("unarchived")
    with closing(OrderJournal(folder, "NORMAL")) as journal:
        trade(journal)
        return answers(journal, folder)


def rows_in(folder: Path) -> list[int]:
    with closing(sqlite3.connect(folder / JOURNAL_NAME)) as db:
        return [db.execute(f"SELECT COUNT(*) FROM {table}").fetchone()[0] for table in ("orders", "reports", "costs")]


@pytest.mark.slow
@pytest.mark.parametrize(
    "step", [None, (JournalArchive, "add"), (JournalArchive, "_index"), (Archiver, "_delete")], ids=str
)
def test_the_answers_stay_the_same(
    tmp_path: Path, expected: list[object], monkeypatch: pytest.MonkeyPatch, step: tuple[type, str] | None
) -> None:
    errors: list[str] = []
    if step is not None:
        real, calls = getattr(*step), []

        def fails_once(*arguments: object) -> None:
            calls.append(arguments)
            if len(calls) == 2:
                raise OSError("No space left on device")
            real(*arguments)

        monkeypatch.setattr(*step, fails_once)
    with closing(OrderJournal(tmp_path, "NORMAL", SEGMENT, on_error=errors.append)) as journal:
        trade(journal)
        assert answers(journal, tmp_path) == expected
    assert len(errors) == (step is not None)
    assert max(rows_in(tmp_path)) < 2 * SEGMENT
    (tmp_path / ARCHIVE_FOLDER / INDEX_NAME).unlink()
    with closing(OrderJournal(tmp_path, "NORMAL", SEGMENT)) as journal:
        assert answers(journal, tmp_path) == expected


def test_opening_reads_no_segment_and_a_damaged_one_is_detected_when_read(tmp_path: Path) -> None:
    with closing(OrderJournal(tmp_path, "NORMAL", SEGMENT)) as journal:
        trade(journal)
        traded = journal.traded(2)
    for path in segment_files(tmp_path / ARCHIVE_FOLDER):
        data = bytearray(path.read_bytes())
        data[len(data) // 2] ^= 1
        path.write_bytes(data)
    with closing(OrderJournal(tmp_path, "NORMAL", SEGMENT)) as journal:
        assert journal.traded(2) == traded
        with pytest.raises(JournalDamagedError, match=r"\.zst is damaged"):
            journal.order("tt-3")


@pytest.mark.parametrize("segment_reports", [1, 100])
def test_instruments_may_share_a_venue_order_id(tmp_path: Path, segment_reports: int) -> None:
    with closing(OrderJournal(tmp_path, "NORMAL", segment_reports)) as journal:
        for at in range(4):
            request = OrderRequest(f"tt-{at}", at, 1, 9, 100, TimeInForce.IOC, at, 1, at, 0)
            report = OrderUpdate(f"tt-{at}", S.EXPIRED, 0, 0, 0, 0, 0, "", 5, at + 1, at, 1, 1, at, 0)
            journal.write([Order(request, S.EXPIRED, venue_order_id=77)], [report])
            journal.finish_archiving()
        found = [journal.order_at_venue(at, 77) for at in range(5)]
    assert [order and order.request.client_order_id for order in found] == ["tt-0", "tt-1", "tt-2", "tt-3", None]


def test_the_archiver_checkpoints_under_the_journal_s_lock_and_with_a_full_sync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    checkpoints: list[tuple[bool, int]] = []
    run = Archiver.run

    def watched(self: Archiver, *arguments: Any) -> None:
        full_sync = self._db.execute("PRAGMA fullfsync").fetchone()[0]

        def note(statement: str) -> None:
            if "wal_checkpoint" in statement:
                checkpoints.append((self._lock._is_owned(), full_sync))  # type: ignore[attr-defined]

        self._db.set_trace_callback(note)
        run(self, *arguments)

    monkeypatch.setattr(Archiver, "run", watched)
    with closing(OrderJournal(tmp_path, "NORMAL", SEGMENT)) as journal:
        trade(journal)
    assert set(checkpoints) == {(True, 1)}
