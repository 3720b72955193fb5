"""What `tradetui pnl` says of a session that traded at an exchange, whose own records are elsewhere."""

from __future__ import annotations

import asyncio
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.connectors.connector import Balances
from core.exchanges.local.events import OrderAccepted, StepAdvanced, Traded
from core.exchanges.local.journal import TRADER
from core.market.load import load_market
from core.observe.ledger.chain import read_ledger
from core.observe.ledger.entries import EntryWriter
from core.observe.ledger.records import Commission
from core.observe.ledger.session_closes import SessionCloses
from core.orders.gateway.journal import OrderJournal
from core.session.settings import load_settings
from core.session.store import Session, SessionError, create_session
from tests.support.gateway.fake_connector import INSTRUMENTS, FakeTrader, authority, request
from tests.support.gateway.preflight import settings_at
from tests.support.gateway.scripted_exchange import ScriptedExchange
from tests.support.gateway.sending import make_ledger, send
from tests.support.sessions.pnl import pnl_text
from tests.support.waiting import until


def session_of(exchange: ScriptedExchange, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Session:
    """Create a session around the gateway's journal in `folder`."""
    session = create_session(settings_at(exchange, folder, monkeypatch, INSTRUMENTS), folder / "session")
    (folder / "gateway").rename(session.directory / "gateway")
    return session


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
    session = session_of(exchange, tmp_path, monkeypatch)
    totals = read_ledger(session).symbols["S0"]
    assert (totals.position, totals.fees, totals.profit) == (0, Decimal("1.75"), Decimal("-1.75"))
    assert "fees as taker: 1 S0, 0.100% of 999.00\nfees as taker: 0.00125 BNB, 0.075% of 999.00" in pnl_text(session)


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
    ledger = read_ledger(session_of(exchange, tmp_path, monkeypatch))
    assert (ledger.symbols["S0"].position, ledger.fees) == (Decimal("0.4"), 3 * Decimal("0.75"))
    assert [each.commission for each in ledger.fills] == [
        Commission("BNB", Decimal("0.0025")),
        Commission("BNB", Decimal("0.00125")),
    ]


def test_a_transfer_changes_position_and_equity_but_not_profit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(OrderJournal(tmp_path / "gateway")) as journal:
        ledger = make_ledger(journal)
        ledger.transfer(0, 7, -50_000)
        ledger.commit()
    found = read_ledger(session_of(ScriptedExchange(), tmp_path, monkeypatch))
    totals = found.symbols["S0"]
    assert (totals.position, len(found.transfers), found.transferred) == (7, 1, 7 * totals.price - 500)
    assert (found.profit, found.statistics.curve.max_drawdown) == (0, pytest.approx(0))


def test_a_stop_order_trades_before_the_close_of_its_bar_and_slips_from_its_trigger() -> None:
    data = load_market(load_settings().data)
    closes = (100,) * len(data.spec.symbols)
    writer = EntryWriter(SessionCloses(data), last_step=5)
    writer.add_events(
        [
            StepAdvanced(2, 0, 0, closes),
            OrderAccepted(3, 0, 1, "tt-1", TRADER, 0, 1, 102, 1, "IOC", 0),
            Traded(4, 0, 1, 1, 102, 1, 0, False),
            OrderAccepted(5, 0, 2, "ts-1", TRADER, 0, -1, 0, 1, "IOC", 0, trigger_ticks=95),
            StepAdvanced(6, 0, 3, closes),
            Traded(7, 0, 2, 2, 94, 1, 0, False),
        ]
    )
    found = [(each.after_step, each.bar, round(each.slippage / data.spec.quantum)) for each in writer.entries]
    assert found == [(0, 0, 2), (2, 3, 1)]


def test_a_session_that_never_started_has_traded_nothing(tmp_path):
    session = create_session(load_settings(), tmp_path / "stub")
    with pytest.raises(SessionError, match=r"stub has no venue/venue\.journal; nothing was traded"):
        read_ledger(session)
