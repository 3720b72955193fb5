"""What `tradetui pnl` says of a session that traded at an exchange, whose own records are elsewhere."""

from __future__ import annotations

import asyncio
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from core.accounting.performance import Commission
from core.accounting.trading_record import performance_of
from core.gateway.connector import Balances
from core.gateway.journal import OrderJournal
from core.market.load import load_market
from core.runtime.session import Session, SessionError, create_session
from core.runtime.session.market import market_data
from core.runtime.settings import load_settings
from tests.support.gateway.fake_connector import INSTRUMENTS, FakeTrader, authority, request
from tests.support.gateway.preflight import settings_at
from tests.support.gateway.scripted_exchange import ScriptedExchange
from tests.support.gateway.sending import make_ledger, send
from tests.support.waiting import until


def test_commissions_by_asset_and_role(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Bought at a commission out of what was received, and sold at one in BNB."""
    exchange = ScriptedExchange()
    exchange.prices["BNBUSD"] = "600"

    def place(params: dict[str, Any]) -> Any:
        return exchange.fill(params, *(("1", "S0") if params["side"] == "BUY" else ("0.00125", "BNB")))

    exchange.methods["order.place"] = place

    async def work() -> None:
        async with asyncio.timeout(20), exchange.running():
            trader = FakeTrader(tmp_path / "gateway", connector=exchange.connector(tmp_path))
            await trader.gateway.start()
            await until(lambda: "BNB" in trader.connector._messages.prices)
            for name, side, lots in (("tt-a", 1, 1_000), ("tt-b", -1, 999)):
                await send(trader.gateway, [request(name, side=side, lots=lots)], authority()).answered()
            await trader.gateway.stop()

    asyncio.run(work())
    settings = settings_at(exchange, tmp_path, monkeypatch, INSTRUMENTS)
    data = load_market(settings.data)
    found, commissions = performance_of(Session(tmp_path), settings, data)
    assert (found.instruments[0].position_lots, found.instruments[0].fees) == (0, 100 + 75)
    assert commissions == (Commission("BNB", False, 0.00125, 75, 99_900), Commission("S0", False, 1.0, 100, 99_900))
    with pytest.raises(SessionError, match="nothing was traded"):
        performance_of(Session(tmp_path / "empty"), settings, data)


@pytest.mark.slow
def test_a_trade_of_less_than_a_lot_costs_what_it_cost(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """0.4 of a lot, its commission in BNB, then a restart of the gateway, then 10 lots bought and sold."""
    exchange = ScriptedExchange()
    exchange.prices["BNBUSD"] = "600"
    exchange.filters[1] = {"filterType": "LOT_SIZE", "stepSize": "0.10000000"}

    def place(params: dict[str, Any]) -> Any:
        placed = exchange.fill(params, "0.00125", "BNB")
        if params["newClientOrderId"] == "tt-a":
            exchange.trades[0]["qty"] = placed["fills"][0]["qty"] = "0.4"
            placed |= {"status": "EXPIRED", "executedQty": "0.4"}
            exchange.orders["tt-a"] |= {"status": "EXPIRED", "executedQty": "0.4"}
            exchange.balances |= {"S0": "0.4", "USD": "999999.6"}
        return placed

    exchange.methods["order.place"] = place

    async def work(*orders: tuple[str, int]) -> FakeTrader:
        async with asyncio.timeout(20), exchange.running():
            trader = FakeTrader(tmp_path / "gateway", connector=exchange.connector(tmp_path))
            await trader.gateway.start()
            await until(lambda: "BNB" in trader.connector._messages.prices)
            for name, side in orders:
                await send(trader.gateway, [request(name, side=side)], authority()).answered()
            await trader.gateway.stop()
            return trader

    first = asyncio.run(work(("tt-a", 1)))
    with closing(OrderJournal(tmp_path / "gateway")) as journal:
        assert make_ledger(journal).expected(INSTRUMENTS) == Balances(99_999_960, (0,) * INSTRUMENTS)
    second = asyncio.run(work(("tt-b", 1), ("tt-c", -1)))
    told = [(each.last_quantity, each.fee_quanta) for each in first.reports + second.reports if each.trade_id]
    assert told == [(0, 0), (10, 75 + 40 + 75), (10, 75)], "the next trade tells of the 0.4 lots, and of their fee"
    settings = settings_at(exchange, tmp_path, monkeypatch, INSTRUMENTS)
    found, commissions = performance_of(Session(tmp_path), settings, load_market(settings.data))
    assert (found.instruments[0].position_lots, found.instruments[0].fees, found.rounding) == (0, 3 * 75, 40)
    assert (found.closes[0].fees, found.closes[-1].fees) == (0, 3 * 75)
    assert commissions == (Commission("BNB", False, 0.00375, 3 * 75, 2_000),)


def test_a_transfer_changes_position_and_equity_but_not_profit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(OrderJournal(tmp_path / "gateway")) as journal:
        ledger = make_ledger(journal)
        ledger.transfer(0, 7, -50_000)
        ledger.commit()
    exchange = ScriptedExchange()
    settings = settings_at(exchange, tmp_path, monkeypatch, INSTRUMENTS)
    data = load_market(settings.data)
    found, _ = performance_of(Session(tmp_path), settings, data)
    row = data.layout.row_of(0)
    worth = 7 * int(data.events.closes(row, row + 1)[0][0]) - 50_000
    assert (found.instruments[0].position_lots, found.transfers, found.transferred) == (7, 1, worth)
    assert (found.equity - found.starting_cash, found.drawdown) == (0, 0)


def test_a_session_that_never_started_has_traded_nothing(tmp_path):
    session = create_session(settings := load_settings(), tmp_path / "stub")
    with pytest.raises(SessionError, match=r"stub has no venue/venue\.journal; nothing was traded"):
        performance_of(session, settings, market_data(session, settings))
