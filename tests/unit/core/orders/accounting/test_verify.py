"""`verify` finds what is wrong, raises no false alarm, and names what it cannot read or check."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from core.exchanges.connectors.connector import Balances
from core.exchanges.local.events import OrderAccepted, OrderEnded
from core.exchanges.local.journal import VenueJournal, journal_path, read_events
from core.orders.accounting import verify
from core.orders.accounting.node_book import NodeBook, RecoveredLog
from core.orders.gateway.journal import OrderJournal, set_aside
from core.orders.gateway.storage.rows import JOURNAL_NAME
from core.session.settings import load_settings
from core.session.store import Session, SessionError, create_session
from net.storage.log import DurableLog
from tests.support.sessions.past import ORDERS, flip_a_bit, session_with_past

pytestmark = pytest.mark.slow


def rules_broken(session: Session) -> set[str]:
    return {finding.rule for finding in verify.verify(session).findings}


def test_archived_orders_are_checked_against_each_other(tmp_path: Path) -> None:
    session = session_with_past(tmp_path)
    for folder in ("gateway/archive", "venue/archive", "node-0/history"):
        assert any((session.directory / folder).glob("*.zst"))
    verdict = verify.verify(session)
    assert (verdict.findings, verdict.unchecked) == ([], [])
    assert {verdict.counts[name] for name in ("decisions", "orders sent", "orders at the venue", "fills")} == {ORDERS}


@pytest.mark.parametrize("damaged", [False, True])
def test_without_the_gateways_journal_the_nodes_copy_is_checked(tmp_path: Path, damaged: bool) -> None:
    session = session_with_past(tmp_path)
    if damaged:
        set_aside(session.folder("gateway"))
    else:
        shutil.rmtree(session.folder("gateway"))
    verdict = verify.verify(session)
    assert (verdict.findings, verdict.counts["fills"]) == ([], ORDERS)
    assert any(f"own record of {ORDERS} orders" in text for text in verdict.unchecked)
    assert verdict.has_all_orders
    assert any("damaged-1/orders.sqlite" in text for text in verdict.unchecked) == damaged
    for node in range(4):
        min((session.directory / f"node-{node}" / "history").iterdir()).unlink()
    verdict = verify.verify(session)
    assert verdict.findings == []
    assert verdict.unchecked[0].startswith("reports 1 to ")
    assert not verdict.has_all_orders


def test_orders_in_doubt_at_an_outside_venue_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    replay = RecoveredLog.replay

    def with_a_doubt(log: RecoveredLog) -> NodeBook:
        book = replay(log)
        book.state.generations.in_doubt["tt-lost"] = 0
        return book

    session = session_with_past(tmp_path)
    outside = session.settings().model_copy(update={"venue_address": "ws://127.0.0.1:9"})
    monkeypatch.setattr(Session, "settings", lambda self: outside)
    monkeypatch.setattr(RecoveredLog, "replay", with_a_doubt)
    *_, balances, doubts = verify.verify(session).unchecked
    assert "orders in doubt (1, such as tt-lost)" in doubts
    assert balances.startswith("whether the log's positions and cash equal the account's")


def test_an_order_that_the_venue_accepted_twice_is_found(tmp_path: Path) -> None:
    session = session_with_past(tmp_path)
    path = journal_path(session.folder("venue"))
    first = next(event for event in read_events(path) if isinstance(event, OrderAccepted))
    with closing(VenueJournal(path)) as journal:
        journal.append([replace(first, order_id=10**6), OrderEnded(10**6, 0, 10**6, "EXPIRED", "")])
    (finding,) = verify.verify(session).findings
    assert str(finding) == f"order is sent once: {first.client_order_id}: the venue accepted it 2 times"


@pytest.mark.parametrize("folder", ["gateway/archive", "node-2/history"])
def test_a_damaged_archive_is_the_only_finding(tmp_path: Path, folder: str) -> None:
    session = session_with_past(tmp_path)
    path = min((session.directory / folder).glob("*.zst"))
    flip_a_bit(path)
    (finding,) = verify.verify(session).findings
    assert finding.rule == "files are intact"
    assert f"{path.name} is damaged" in finding.text


def test_a_changed_or_deleted_report_is_found(tmp_path: Path) -> None:
    session = session_with_past(tmp_path)
    with closing(sqlite3.connect(session.folder("gateway") / JOURNAL_NAME, isolation_level=None)) as db:
        db.execute("DELETE FROM reports WHERE sequence = ?", (2 * ORDERS - 1,))
        assert rules_broken(session) == {"reports"}
        db.execute("UPDATE reports SET quantity = quantity + 1 WHERE sequence = ?", (2 * ORDERS,))
        assert rules_broken(session) >= {"files are intact", "copies agree", "fills are in the position", "cash"}


def test_trading_that_goes_on_while_the_logs_are_copied_is_no_finding(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    session, later = session_with_past(tmp_path / "now", ORDERS // 2), session_with_past(tmp_path / "later")
    copy = shutil.copy

    def copy_after_more_trading(source: Path, to: Path) -> None:
        if later.directory.exists():
            shutil.rmtree(session.directory)
            later.directory.rename(session.directory)
        copy(source, to)

    monkeypatch.setattr(shutil, "copy", copy_after_more_trading)
    verdict = verify.verify(session)
    assert verdict.findings == []
    assert (verdict.counts["orders at the venue"], verdict.counts["orders sent"]) == (ORDERS // 2, ORDERS)


def test_orders_of_entries_that_no_log_or_history_holds_are_not_called_undecided(tmp_path: Path) -> None:
    session = session_with_past(tmp_path)
    for node in range(4):
        sorted((session.directory / f"node-{node}" / "history").iterdir())[1].unlink()
    verdict = verify.verify(session)
    lost = verdict.counts["orders of entries behind the checkpoint"]
    assert (verdict.findings, verdict.counts["decisions"] + lost) == ([], ORDERS)
    assert verdict.unchecked == [f"the decisions of {lost} orders: no node's log or history here reaches back to them"]
    assert not verdict.has_all_orders


def test_a_file_that_cannot_be_read_is_named(tmp_path: Path) -> None:
    """Exit code 1 says that there are findings: a traceback has it too."""
    data = tmp_path / "mine.csv"
    data.write_text("date,instrument,close\n", encoding="utf-8")
    session = create_session(load_settings(data=str(data)), tmp_path / "session")
    venue, journal = journal_path(session.folder("venue")), session.folder("gateway") / JOURNAL_NAME
    VenueJournal(venue).close()
    OrderJournal(journal.parent).close()
    DurableLog(session.folder("node-0") / "log", "none").close()
    with pytest.raises(SessionError, match=r"session cannot be verified: .*mine\.csv"):
        verify.verify(session)
    session.settings_file.write_text("", encoding="utf-8")
    assert verify.verify(session).is_clean
    with closing(OrderJournal(journal.parent)) as orders:
        orders.write(baseline=Balances(1, (0,) * 20))
    (finding,) = verify.verify(session).findings
    assert str(finding) == "cash: the venue's account: the venue's journal never opens this account"
    for path in (venue, journal):
        sound = path.read_bytes()
        path.write_bytes(b"no journal at all" * 100)
        with pytest.raises(SessionError) as caught:
            verify.verify(session)
        said = str(caught.value)
        assert said.startswith("session cannot be verified: ")
        assert f"{path.parent.name}/{path.name}" in said
        assert "tradetui-orders-" not in said, "the copy is gone by then"
        path.write_bytes(sound)
    venue.unlink()
    with pytest.raises(SessionError, match=f"^session has no venue/{venue.name}; nothing was traded$"):
        verify.verify(session)
