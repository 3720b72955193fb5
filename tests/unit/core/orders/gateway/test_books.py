"""The log's books follow the account: each change is booked exactly once, and a lasting difference is shown."""

from __future__ import annotations

import asyncio
import itertools
import sqlite3
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.connectors.connector import AccountTrade, Balances, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.model.books import BooksCheck, BooksState
from core.model.orders.reports import Transfer
from core.model.scale import MarketScale
from core.model.state.handover import KeptHolding
from core.model.state.portfolio import Portfolio
from core.orders.gateway.books import SwarmBooks
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.kept_coins import KeptRecord
from core.orders.gateway.listener import Difference
from tests.support.gateway.sending import Listener, make_books, make_ledger, make_reconciler

SCALE = MarketScale.of(["KO"], "0.01", "0.5")
SETTINGS = GatewaySettings(Path(), starts_with_account=True)


class Account:
    replays = True

    def __init__(self, cash: int, lots: int) -> None:
        self.cash, self.lots = cash, lots

    async def open_orders(self) -> Sequence[VenueUpdate]:
        return []

    async def trades_after(self, instrument: int, trade_id: int) -> Sequence[AccountTrade]:
        return []

    async def balances(self) -> Balances:
        return Balances(self.cash, (self.lots,))


def books_of(cash: int, lots: int) -> Portfolio:
    books = Portfolio(1, cash)
    books.transfer(0, lots, 0, 1)
    return books


def reconcile(journal: OrderJournal, account: Any, books: SwarmBooks, log: Portfolio) -> list[Difference]:
    """Reconcile once, like a gateway that has just started, and book its transfers in `log`."""
    ledger, told = make_ledger(journal), list[Difference]()

    def commit() -> None:
        for report in ledger.commit():
            if isinstance(report, Transfer):
                log.transfer(report.instrument, report.lots, report.cash_quanta, 1)

    reconciler = make_reconciler(account, ledger, books, listener=Listener(found_difference=told.append), commit=commit)
    asyncio.run(reconciler.run())
    return told


@pytest.mark.parametrize("transaction", [1, 2])
def test_a_withdrawal_is_reported_once_after_a_crash_at_any_transaction(tmp_path: Path, transaction: int) -> None:
    log = books_of(1_000, 500)
    books = make_books(log, SCALE, SETTINGS)
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        reconcile(journal, Account(1_000, 500), books, log)
        write, count = journal.write, itertools.count(1)

        def crashing(*arguments: Any, **named: Any) -> None:
            write(*arguments, **named)
            if next(count) == transaction:
                raise sqlite3.OperationalError("the process ends")

        journal.write = crashing  # type: ignore[method-assign]
        with suppress(sqlite3.OperationalError):
            reconcile(journal, Account(1_000, 400), books, log)
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        log = books_of(1_000, 500)
        books = make_books(log, SCALE, SETTINGS)
        for report in journal.reports_since(0, 9):  # as a new generation does with the reports that the log lacks
            log.transfer(0, report.lots, 0, 1)
        reconcile(journal, Account(1_000, 400), books, log)
        reports = journal.reports_since(0, 9)
    assert [(type(each), each.lots) for each in reports] == [(Transfer, -100)]


@pytest.mark.parametrize(
    ("keeps_holdings", "keeps_cash", "account", "booked"),
    [
        (False, False, (1_300, 2), (1_300, 2)),
        (False, False, (700, 510), (700, 510)),
        (True, False, (1_300, 510), (1_300, 10)),
        (False, True, (1_300, 510), (1_000, 510)),
        (True, True, (700, 2), (700, 2)),
    ],
)
def test_each_new_journal_brings_the_log_to_the_account_less_what_is_kept(
    tmp_path: Path, keeps_holdings: bool, keeps_cash: bool, account: tuple[int, int], booked: tuple[int, int]
) -> None:
    log, settings = books_of(1_000, 10), replace(SETTINGS, keeps_holdings=keeps_holdings, keeps_cash=keeps_cash)
    for generation in ("first", "second"):
        books = make_books(log, SCALE, settings)
        with closing(OrderJournal(tmp_path / generation, "NORMAL")) as journal:
            told = reconcile(journal, Account(*account), books, log)
        assert (log.cash, log.positions[0]) == booked
        assert bool(told) == (generation == "first")
        assert books.check.state is BooksState.EQUAL


def test_a_sale_by_hand_takes_the_position_first_and_never_makes_the_swarm_short(tmp_path: Path) -> None:
    log, positions = books_of(1_000, 10), []
    books = make_books(log, SCALE, replace(SETTINGS, keeps_holdings=True))
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        for lots in (510, 610, 604, 210, 0, 50):
            reconcile(journal, Account(1_000, lots), books, log)
            positions.append(log.positions[0])
    assert positions == [10, 10, 4, 0, 0, 0]


@pytest.mark.parametrize(("order_lots", "surplus", "position"), [(100, 1, 11), (100, 2, 10), (1, 1, 10)])
def test_the_lot_that_a_failover_rounded_away_returns_to_the_position(tmp_path, order_lots, surplus, position) -> None:
    log = books_of(1_000, 10)
    scale = replace(SCALE, order_lots=(order_lots,))
    kept = KeptRecord([KeptHolding(0, 500, contested_lots=0, entry_step=0, has_rested=True)])
    books = make_books(log, scale, replace(SETTINGS, keeps_holdings=True), kept=kept)
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        reconcile(journal, Account(1_000, 510 + surplus), books, log)
    assert log.positions[0] == position


def test_the_owners_sales_do_not_claim_the_fraction_that_no_stop_order_covers(tmp_path: Path) -> None:
    log = books_of(1_000, 125)
    kept = KeptRecord([KeptHolding(0, 500, contested_lots=9, entry_step=0, has_rested=True)])
    settings = replace(SETTINGS, keeps_holdings=True)
    books = make_books(log, replace(SCALE, order_lots=(10,)), settings, kept=kept)
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        coins = books.kept_coins(make_ledger(journal), None)
        assert coins.sellable_lots(0, Balances(1_000, (625,), free_lots=((0, 125),))) == 125


def test_a_session_of_an_earlier_release_books_changes_but_not_an_old_surplus(tmp_path: Path) -> None:
    log, positions = books_of(1_000, 10), []
    books = make_books(log, SCALE, GatewaySettings(Path()))
    for generation, lots in (("first", 510), ("first", 515), ("first", 512), ("second", 3)):
        with closing(OrderJournal(tmp_path / generation, "NORMAL")) as journal:
            reconcile(journal, Account(1_000, lots), books, log)
        positions.append(log.positions[0])
    assert positions == [10, 15, 12, 3]


@pytest.mark.parametrize(("keeps", "surplus"), [(False, ("2.5 KO more",)), (True, ())])
def test_an_older_session_shows_a_deposit_that_a_failover_hid(
    tmp_path: Path, keeps: bool, surplus: tuple[str, ...]
) -> None:
    log, checks = books_of(1_000, 10), []
    books = make_books(log, SCALE, GatewaySettings(Path(), keeps_holdings=keeps))
    for generation, lots in (("first", 10), ("second", 15), ("second", 15), ("third", 10)):
        with closing(OrderJournal(tmp_path / generation, "NORMAL")) as journal:
            reconcile(journal, Account(1_000, lots), books, log)
        checks.append(books.check)
    equal = BooksCheck(BooksState.EQUAL)
    shown = BooksCheck(BooksState.DIFFERENT, (), surplus) if surplus else equal
    assert checks == [equal, shown, shown, equal]


def test_a_position_is_not_booked_before_the_log_has_had_time_to_get_prices(tmp_path: Path) -> None:
    log, positions = books_of(1_000, 0), []
    books = make_books(log, SCALE, SETTINGS, has_prices=False)
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        for _ in range(2):
            reconcile(journal, Account(1_000, 7), books, log)
            positions.append(log.positions[0])
    assert positions == [0, 7]


def test_only_a_difference_that_stays_the_same_is_lasting() -> None:
    books = make_books(books_of(0, 0), SCALE, SETTINGS)
    books.compared(Balances(5, (-3,)), 0.0)
    assert books.check == BooksCheck(BooksState.UNKNOWN)
    books.compared(Balances(9, (-3,)), 30.0)
    assert books.check == BooksCheck(BooksState.DIFFERENT, ("1.5 KO less",))
    books.compared(Balances(0, (0,)), 60.0)
    assert books.check == BooksCheck(BooksState.EQUAL)
    books.compared(None, 90.0)
    assert books.check == BooksCheck(BooksState.UNKNOWN)


def test_a_comparison_that_orders_in_flight_spoilt_is_repeated_soon(tmp_path: Path) -> None:
    """Otherwise every periodic comparison can coincide with a paced cycle's orders, and none ever settles."""
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        account, ledger = Account(1_000, 500), make_ledger(journal)
        books = make_books(books_of(1_000, 500), SCALE, SETTINGS)
        reconciler = make_reconciler(account, ledger, books)
        asyncio.run(reconciler.run())
        asyncio.run(reconciler.run(lambda: frozenset({"tt-a"})))
        assert reconciler.retry_s == 0
        account.cash += 70
        asyncio.run(reconciler.run(lambda: frozenset({"tt-a"})))
        busy_s = reconciler.retry_s
        asyncio.run(reconciler.run(frozenset))
        assert 0 < busy_s < 1 < reconciler.retry_s


def test_a_difference_is_shown_although_fees_in_a_third_asset_keep_adding_to_it(tmp_path: Path, monkeypatch) -> None:
    log = books_of(1_000, 500)
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        account, ledger = Account(1_000, 500), make_ledger(journal)
        books = make_books(log, SCALE, SETTINGS)
        reconciler = make_reconciler(account, ledger, books)
        asyncio.run(reconciler.run())
        account.cash += 70
        for now_s in (0.0, 6.0):
            monkeypatch.setattr(
                "core.orders.gateway.reconciliation.reconciler.time.monotonic", lambda now_s=now_s: now_s
            )
            ledger.paid_aside_quanta += 3
            log.transfer(0, 0, -3, 1)
            asyncio.run(reconciler.run(lambda: frozenset({"tt-a"})))
    assert books.check == BooksCheck(BooksState.DIFFERENT, ("0.35 cash more",))
