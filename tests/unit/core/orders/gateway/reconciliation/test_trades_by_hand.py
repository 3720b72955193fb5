"""The result of trades by hand reaches the log as profit or loss, exactly once."""

import asyncio
import itertools
import sqlite3
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.exchanges.connectors.connector import AccountTrade, Balances, VenueTrade, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import OrderRequest, TimeInForce, initialise, move
from core.model.orders.reports import OrderUpdate, Transfer
from core.model.records import OrderState
from core.model.scale import MarketScale
from core.model.state.handover import BookedTrades
from core.model.state.portfolio import Portfolio
from core.orders.gateway.books import SwarmBooks
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.kept_coins import KeptRecord
from core.orders.gateway.reconciliation.inherited_trades import InheritedTrades
from core.orders.gateway.reconciliation.trades_by_hand import LiveAccount
from core.orders.gateway.sending.entry_pause import EntryPause
from core.orders.gateway.transfer_prices import TransferPrices
from tests.support.gateway.sending import make_ledger, make_reconciler

SCALE = MarketScale.of(["KO"], "0.01", "1")
CASH = 100_000
FEE = 5
LOSS = 10 * 15 + 2 * FEE
"""What `Account.round_trip` costs."""


class Account:
    """An account with one earlier trade, whose balances never lag."""

    replays = True

    def __init__(self, cash=CASH):
        self.cash = cash
        self.lots = 10
        self.now_ms = 0
        self.trades = [AccountTrade(1, 0, 1, VenueTrade(1, 10, 100, FEE, 0))]

    def trade(self, lots, price, order_id=1):
        trade = VenueTrade(len(self.trades) + 1, abs(lots), price, FEE, self.now_ms * 1_000_000)
        self.trades.append(AccountTrade(order_id, 0, 1 if lots > 0 else -1, trade))
        self.lots += lots
        self.cash -= lots * price + FEE
        return trade

    def round_trip(self):
        self.trade(-10, 85)
        self.trade(10, 100)

    async def query(self, request: object) -> None:
        return None

    async def open_orders(self):
        return []

    async def newest_trade_id(self, instrument):
        return len(self.trades)

    async def trades_after(self, instrument, trade_id):
        return self.trades[max(0, trade_id) :]

    async def balances(self):
        return Balances(self.cash, (self.lots,))


class Gateway:
    """A gateway that has just started. Its books are the starting portfolio and every journalled report."""

    def __init__(self, journal, account, *, earlier=(), keeps_cash=False, keeps_holdings=False, logged_since_ms=0):
        self._journal = journal
        self._earlier = earlier
        self.ledger = make_ledger(journal)
        settings = GatewaySettings(
            Path(), starts_with_account=True, keeps_cash=keeps_cash, keeps_holdings=keeps_holdings
        )
        live_account = LiveAccount(
            prices=TransferPrices(Mock(book=lambda _: ([(99, 1)], [(101, 1)])), Mock(limits=Mock(price_band_bps=500))),
            entry_pause=EntryPause(time.monotonic, has_separate_funds=False),
            inherited=InheritedTrades(logged_since_ms, [BookedTrades(0, ())]) if logged_since_ms else None,
        )
        books = SwarmBooks(self, SCALE, settings, has_prices=True, kept=KeptRecord())
        self._reconciler = make_reconciler(account, self.ledger, books, live_account=live_account)

    def reports(self):
        return [*self._earlier, *self._journal.reports_since(len(self._earlier), 99)]

    @property
    def portfolio(self):
        books = Portfolio(1, CASH)
        books.transfer(0, 10, 0, 100)
        for report in self.reports():
            match report:
                case OrderUpdate():
                    books.cash -= report.last_quantity * report.last_price_ticks + report.fee_quanta
                    books.positions[0] += report.last_quantity
                case Transfer(is_result=True):
                    books.realise(0, report.cash_quanta)
                case Transfer():
                    books.transfer(0, report.lots, report.cash_quanta, report.price_ticks or 100)
        return books

    def buy(self, account, listed_order_id=77):
        """Send an order for three lots, and book its fill."""
        request = OrderRequest("tt-a", 0, 1, 3, 100, TimeInForce.IOC, step=1, epoch=1, index=1, position=0)
        self.ledger.stage(move(initialise(request), OrderState.SUBMITTED))
        trade = account.trade(3, 100, listed_order_id)
        self.ledger.absorb(VenueUpdate("tt-a", 77, 0, OrderState.FILLED, 3, (trade,), "", 0))
        self.ledger.commit()

    def reconcile(self, under_way=None):
        """Reconcile once, and return the session's realised profit and its net transfers."""
        asyncio.run(self._reconciler.run(under_way))
        books = self.portfolio
        return books.realised[0], books.starting_cash - CASH - 10 * 100


@contextmanager
def started(folder, account, **options):
    with closing(OrderJournal(folder, "NORMAL")) as journal:
        gateway = Gateway(journal, account, **options)
        gateway.reconcile()
        yield gateway


@pytest.mark.parametrize("deposit", [0, LOSS, 5_000, -5_000])
def test_a_round_trip_is_a_loss_whatever_is_deposited_with_it(tmp_path, deposit):
    account = Account()
    with started(tmp_path, account) as gateway:
        account.round_trip()
        account.cash += deposit
        gateway.reconcile()
        account.cash += 1
        assert gateway.reconcile() == (-LOSS, deposit + 1)


def test_the_lots_that_are_not_bought_back_leave_at_their_price(tmp_path):
    account = Account()
    with started(tmp_path, account) as gateway:
        account.trade(-10, 85)
        account.trade(4, 100)
        assert gateway.reconcile() == (-LOSS, 0)


@pytest.mark.parametrize(("kept", "lost"), [(1_000, 0), (100, LOSS - 100), (0, LOSS)])
def test_kept_cash_pays_for_a_loss_first(tmp_path, kept, lost):
    account = Account(CASH + kept)
    with started(tmp_path, account, keeps_cash=True) as gateway:
        account.round_trip()
        assert gateway.reconcile() == (-lost, 0)
        account.trade(10, 85)
        account.trade(-10, 100)
        assert gateway.reconcile() == (-lost, 0)


@pytest.mark.parametrize(
    ("keeps_holdings", "traded", "withdrawn", "position", "cash"),
    [
        pytest.param(True, -4, 0, 6, 4 * 90 - FEE, id="a part of the position"),
        pytest.param(True, -25, 0, 0, 10 * 90 - 2, id="the position and kept coins"),
        pytest.param(True, -4, 3, 3, 4 * 90 - FEE, id="a sale and a withdrawal"),
        pytest.param(True, 4, 0, 10, 0, id="a purchase that is kept"),
        pytest.param(False, -4, 0, 6, 4 * 90 - FEE, id="a sale without kept coins"),
        pytest.param(False, 4, 0, 14, -4 * 90 - FEE, id="a purchase without kept coins"),
    ],
)
def test_the_cash_of_a_trade_goes_with_its_coins(tmp_path, keeps_holdings, traded, withdrawn, position, cash):
    account = Account(CASH + 1_000)
    account.lots += 50 if keeps_holdings else 0
    with started(tmp_path, account, keeps_cash=True, keeps_holdings=keeps_holdings) as gateway:
        account.trade(traded, 90)
        account.lots -= withdrawn
        for _ in range(2):
            gateway.reconcile()
            assert (gateway.portfolio.positions[0], gateway.portfolio.cash - CASH) == (position, cash)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("listed_order_id", [77, 0])
def test_a_later_fill_of_the_swarm_hides_no_round_trip(tmp_path, restarts, listed_order_id):
    account = Account()
    with started(tmp_path, account) as gateway:
        account.round_trip()
        gateway.buy(account, listed_order_id)
        if not restarts:
            gateway.reconcile()
    with started(tmp_path, account) as gateway:
        assert gateway.reconcile() == (-LOSS, 0)


def test_an_order_in_flight_during_each_listing_hides_no_round_trip(tmp_path):
    account = Account()
    in_flight = set()

    async def trades_after(instrument, trade_id):
        in_flight.add("tt-a")
        return await Account.trades_after(account, instrument, trade_id)

    async def balances():
        in_flight.clear()
        return await Account.balances(account)

    with started(tmp_path, account) as gateway:
        account.trades_after = trades_after
        account.balances = balances
        account.round_trip()
        gateway.reconcile(lambda: in_flight)
        assert gateway.reconcile(lambda: in_flight) == (-LOSS, 0)


def test_balances_from_before_a_round_trip_and_a_later_fill_hide_no_loss(tmp_path):
    account = Account()
    with started(tmp_path, account) as gateway:
        earlier = Balances(account.cash, (account.lots,))

        async def lagging_balances():
            del account.balances
            gateway.buy(account)
            return earlier

        account.round_trip()
        gateway._reconciler.by_hand.entry_pause.noticed()
        account.balances = lagging_balances
        assert gateway.reconcile() == (0, 0)
        assert gateway.reconcile() == (-LOSS, 0)


@pytest.mark.parametrize("transaction", [1, 2])
def test_a_loss_is_booked_once_after_a_crash_at_any_transaction(tmp_path, transaction):
    account = Account()
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        gateway = Gateway(journal, account)
        gateway.reconcile()
        write = journal.write
        count = itertools.count(1)

        def crashing(*arguments, **named):
            write(*arguments, **named)
            if next(count) == transaction:
                raise sqlite3.OperationalError("the process ends")

        journal.write = crashing
        account.round_trip()
        with suppress(sqlite3.OperationalError):
            gateway.reconcile()
    account.cash += 1
    with started(tmp_path, account) as gateway:
        assert gateway.reconcile() == (-LOSS, 1)


def test_a_standby_books_the_unbooked_trades_of_its_session_only(tmp_path):
    account = Account(CASH + LOSS)
    account.round_trip()
    account.now_ms = 2_000
    account.round_trip()
    account.cash -= 5_000
    with started(tmp_path, account, logged_since_ms=1_000) as gateway:
        assert gateway.reconcile() == (-LOSS, -5_000)


def test_a_standby_books_no_trade_that_the_starting_balances_include(tmp_path):
    account = Account(CASH + LOSS)
    account.now_ms = 2_000
    account.round_trip()
    with started(tmp_path, account, logged_since_ms=1_000) as gateway:
        account.cash += 1
        assert gateway.reconcile() == (0, 1)


def test_a_gateway_with_a_new_journal_does_not_book_a_loss_again(tmp_path):
    account = Account()
    with started(tmp_path / "first", account) as gateway:
        account.round_trip()
        gateway.reconcile()
        earlier = gateway.reports()
    with closing(OrderJournal(tmp_path / "second", "NORMAL")) as journal:
        journal.write(seen_trades={0: 1}, values={"reports_before": len(earlier)})  # as `open_journal` does
    with started(tmp_path / "second", account, earlier=earlier) as gateway:
        account.round_trip()
        assert gateway.reconcile() == (-2 * LOSS, 0)


@pytest.mark.parametrize(("lots", "is_paused"), [(-3, True), (3, False)])
def test_with_a_purchase_in_doubt_any_other_trade_of_an_outage_pauses_entries(tmp_path, lots, is_paused):
    account = Account()
    account.replays = False
    with started(tmp_path, account) as gateway:
        request = OrderRequest("tt-a", 0, 1, 3, 100, TimeInForce.IOC, step=1, epoch=1, index=1, position=0)
        reconciler = gateway._reconciler
        reconciler.orders._doubts = Mock(orders=lambda: [initialise(request)])
        reconciler.by_hand.entry_pause = EntryPause(lambda: 0.0, has_separate_funds=False)
        account.trade(lots, 85)
        assert gateway.reconcile() == (0, 0)
        assert reconciler.by_hand.entry_pause.applies(since_close_s=0) == is_paused


@pytest.mark.parametrize(("change", "is_paused"), [(-LOSS, True), (LOSS, False), (-1, False), (0, False)])
def test_a_new_connection_pauses_entries_for_a_loss_that_the_history_does_not_show_yet(tmp_path, change, is_paused):
    account = Account()
    account.replays = False
    with started(tmp_path, account) as gateway:
        reconciler = gateway._reconciler
        account.cash += change
        gateway.reconcile()
        assert reconciler.by_hand.entry_pause.applies(since_close_s=0) == is_paused
        assert reconciler.retry_s == 5


@pytest.mark.parametrize(("change", "is_paused"), [(LOSS, True), (0, False)])
def test_after_an_outage_entries_wait_for_any_difference(tmp_path, change, is_paused):
    account = Account()
    account.replays = False
    with started(tmp_path, account) as gateway:
        reconciler = gateway._reconciler
        account.cash += change
        asyncio.run(reconciler.run(follows_outage=True))
        assert reconciler.by_hand.entry_pause.applies(since_close_s=0) == is_paused


def test_with_an_order_in_doubt_the_history_is_read_again_after_its_lag(tmp_path):
    account = Account()
    account.replays = False
    with started(tmp_path, account) as gateway:
        request = OrderRequest("tt-a", 0, 1, 3, 100, TimeInForce.IOC, step=1, epoch=1, index=1, position=0)
        reconciler = gateway._reconciler
        reconciler.orders._doubts = Mock(orders=lambda: [initialise(request)])
        gateway.reconcile()
        account.round_trip()
        gateway.reconcile(frozenset)
        assert reconciler.by_hand.entry_pause.applies(since_close_s=0)


@pytest.mark.parametrize(
    ("side", "cash", "lots", "is_paused"),
    [(1, -305, 3, False), (1, -305 - LOSS, 3, True), (-1, 295, -3, False), (-1, 395, -4, True), (-1, -LOSS, 0, True)],
)
def test_only_what_an_order_in_doubt_cannot_explain_pauses_entries(tmp_path, side, cash, lots, is_paused):
    account = Account()
    account.replays = False
    with started(tmp_path, account) as gateway:
        request = OrderRequest("tt-a", 0, side, 3, 100, TimeInForce.IOC, step=1, epoch=1, index=1, position=0)
        reconciler = gateway._reconciler
        reconciler.orders._doubts = Mock(orders=lambda: [initialise(request)])
        account.cash += cash
        account.lots += lots
        gateway.reconcile()
        assert reconciler.by_hand.entry_pause.applies(since_close_s=0) == is_paused
