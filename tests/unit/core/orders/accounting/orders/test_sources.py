"""`pnl` and `export` give the same result whichever copy of the orders is left, and refuse if none is."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest import mock

import duckdb
import pytest

from core.observe.ledger.chain import read_ledger
from core.orders.accounting.orders.export import export_settled_orders
from core.orders.accounting.orders.sources import order_sources
from core.orders.gateway.journal import OrderJournal
from core.session.store import Session
from core.session.store.market import market_data
from tests.support.sessions.past import ORDERS, flip_a_bit, session_with_past

pytestmark = pytest.mark.slow


def results(session: Session, folder: Path) -> tuple[object, list[tuple[object, ...]]]:
    """Return what `pnl` computes without the venue's records, and what `export` writes."""
    data = market_data(session, session.settings())
    outside = session.settings().model_copy(update={"venue_address": "ws://127.0.0.1:9"})
    path = export_settled_orders(session, data.spec.traded, folder)
    with closing(duckdb.connect()) as db:
        rows = db.execute("SELECT * FROM read_parquet(?)", (str(path),)).fetchall()
    with mock.patch.object(Session, "settings", return_value=outside):
        return read_ledger(session).symbols, rows


def remove(*patterns: str) -> Callable[[Path], None]:
    def lose(directory: Path) -> None:
        for folder in [folder for pattern in patterns for folder in directory.glob(pattern)]:
            shutil.rmtree(folder)

    return lose


LOSSES = {
    "gateway and three nodes": remove("gateway", "node-[012]"),
    "all nodes": remove("node-*"),
    "a bit of the archive": lambda directory: flip_a_bit(min(directory.glob("gateway/archive/*.zst"))),
}


@pytest.mark.parametrize("loss", LOSSES)
def test_one_copy_is_enough(tmp_path: Path, loss: str) -> None:
    session = session_with_past(tmp_path)
    whole = results(session, tmp_path)
    assert whole[0] == read_ledger(session).symbols
    assert [row[1] for row in whole[1]] == list(range(2, 2 * ORDERS + 1, 2))
    LOSSES[loss](session.directory)
    assert results(session, tmp_path) == whole


def test_missing_reports_are_named(tmp_path: Path) -> None:
    session = session_with_past(tmp_path)
    remove("gateway/archive", "node-*/history")(session.directory)
    with pytest.raises(ValueError, match=r"reports 1 to \d+ are missing or damaged; copy the missing"):
        results(session, tmp_path)


def test_reports_of_a_replaced_generation_that_the_log_never_counted_are_left_out(tmp_path: Path) -> None:
    session, counted = session_with_past(tmp_path), 2 * ORDERS
    with closing(OrderJournal(session.folder("gateway"))) as journal:
        (fill,) = journal.reports_since(counted - 1, 1)
        journal.write(reports=[replace(fill, sequence=counted + n, trade_id=1_000 + n) for n in (1, 2)])
    with closing(OrderJournal(session.folder("gateway-1"))) as journal:
        values = {"reports_before": counted, "generations": [(1, "00", counted)]}
        journal.write(reports=[replace(fill, sequence=counted + 1, trade_id=2_000)], values=values)
    with order_sources(session) as sources:
        assert [report.trade_id for report in sources.stored_reports()][counted - 1 :] == [ORDERS, 2_000]
        assert not sources.conflicts
