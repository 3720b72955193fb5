"""Balances that lag behind equal fills cause no transfer, and a real change is booked although the swarm trades."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from core.exchanges.connectors.connector import Balances, VenueTrade, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import OrderRequest, TimeInForce, initialise, move
from core.model.orders.reports import OrderUpdate, Transfer
from core.model.records import OrderState
from core.model.scale import MarketScale
from core.model.state.portfolio import Portfolio
from core.orders.gateway.journal import OrderJournal
from tests.support.gateway.sending import make_books, make_ledger, make_reconciler

SCALE = MarketScale.of(["KO"], "0.01", "1")
CASH = 100_000
KEPT_LOTS = 500


class Exchange:
    """An outside exchange, whose balances show a fill only after `catch_up`."""

    replays = False

    def __init__(self):
        self.cash = CASH
        self.lots = KEPT_LOTS
        self.catch_up()

    def catch_up(self):
        self._shown = Balances(self.cash, (self.lots,))

    async def balances(self):
        return self._shown

    async def open_orders(self):
        return []

    async def newest_trade_id(self, instrument):
        return 0

    async def trades_after(self, instrument, trade_id):
        return []


class Gateway:
    def __init__(self, journal):
        self.now_s = 0.0
        self.exchange = Exchange()
        self.log = Portfolio(1, CASH)
        self.transfers = 0
        self._orders = 0
        self._ledger = make_ledger(journal)
        settings = GatewaySettings(Path(), starts_with_account=True, keeps_holdings=True)
        books = make_books(self.log, SCALE, settings)
        self._reconciler = make_reconciler(self.exchange, self._ledger, books, commit=self._commit)
        self.kept = self._reconciler.kept

    def _commit(self):
        for report in self._ledger.commit():
            if isinstance(report, Transfer):
                self.transfers += 1
                self.log.transfer(0, report.lots, report.cash_quanta, 100)
            elif isinstance(report, OrderUpdate) and report.last_quantity:
                lots = report.last_quantity
                self.log.transfer(0, lots, -lots * report.last_price_ticks, report.last_price_ticks)

    def buy(self, price):
        """Buy ten lots, and book the fill."""
        self._orders += 1
        number = self._orders
        name = f"tt-{number}"
        request = OrderRequest(name, 0, 1, 10, price, TimeInForce.IOC, step=number, epoch=1, index=number, position=0)
        self._ledger.stage(move(initialise(request), OrderState.SUBMITTED))
        fills = (VenueTrade(number, 10, price, 0, 0),)
        self._ledger.absorb(VenueUpdate(name, number, 0, OrderState.FILLED, 10, fills, "", 0))
        self._commit()
        self.exchange.cash -= 10 * price
        self.exchange.lots += 10

    def compare(self):
        asyncio.run(self._reconciler.run(frozenset))
        self.now_s += 6
        self.exchange.catch_up()


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        gateway = Gateway(journal)
        monkeypatch.setattr("core.orders.gateway.reconciliation.reconciler.time.monotonic", lambda: gateway.now_s)
        yield gateway


@pytest.mark.parametrize("idle_comparisons", [0, 2], ids=["new journal", "known balances"])
def test_readings_that_each_lack_an_equal_purchase_move_no_coins_to_the_owner(gateway, idle_comparisons):
    for _ in range(idle_comparisons):
        gateway.compare()
    for _ in range(4):
        gateway.buy(100)
        gateway.compare()
    for _ in range(2):
        gateway.compare()
    assert (gateway.log.positions[0], gateway.kept.lots(0), gateway.log.cash) == (40, KEPT_LOTS, CASH - 4_000)
    assert gateway.transfers == 0


@pytest.mark.parametrize("prices", [(None, None), (100, 101, 102)], ids=["idle", "trading"])
def test_a_deposit_is_booked_as_soon_as_no_lag_can_explain_it(gateway, prices):
    for _ in range(2):
        gateway.compare()
    gateway.exchange.cash += 70
    is_booked = []
    for price in prices:
        if price is not None:
            gateway.buy(price)
        gateway.exchange.catch_up()
        gateway.compare()
        is_booked.append(gateway.log.cash == gateway.exchange.cash)
    assert is_booked.index(True) == len(prices) - 1
