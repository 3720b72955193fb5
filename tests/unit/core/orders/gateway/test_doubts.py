"""Deadlines and orders in doubt at an exchange that behaves as Binance documents it, and whose clock the test moves."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.connectors.connector import DEADLINE_PASSED, NoAnswer
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import Order, OrderRequest, initialise
from core.model.orders.ends import NEVER_REACHED
from core.model.orders.reports import Transfer
from core.model.records import OrderState as S
from core.orders.gateway.doubts import SETTLE_MS
from tests.support.gateway.fake_connector import FakeTrader, authority, request
from tests.support.gateway.scripted_exchange import Refused, ScriptedExchange
from tests.support.gateway.sending import send
from tests.support.waiting import until

HOUR_MS = 3_600_000
LATE_ORDER = {"symbol": "S0", "side": "BUY", "quantity": "10", "price": "1.00", "newClientOrderId": "tt-a"}


def due_in(milliseconds: int, name: str = "tt-a", instrument: int = 0) -> OrderRequest:
    return replace(request(name, instrument), deadline_ms=time.time_ns() // 1_000_000 + milliseconds)


def trade(folder: Path, work: Callable[[ScriptedExchange, FakeTrader], Awaitable[None]]) -> None:
    async def bounded() -> None:
        exchange = ScriptedExchange()
        async with asyncio.timeout(20), exchange.running():
            trader = FakeTrader(folder / "gateway", connector=exchange.connector(folder, recv_window_ms=60_000))
            try:
                await work(exchange, trader)
            finally:
                await trader.gateway.stop()

    asyncio.run(bounded())


def order_of(trader: FakeTrader) -> Order:
    order = trader.gateway.order("tt-a")
    assert order is not None
    return order


async def look_twice(exchange: ScriptedExchange, trader: FakeTrader) -> None:
    """Return once a whole round of the watch has run with the exchange as it is now."""
    wanted = exchange.count("order.status") + 3
    while exchange.count("order.status") < wanted and order_of(trader).state is S.UNKNOWN:
        trader.gateway.doubts.wake()
        await asyncio.sleep(0.005)


def failing(status: int, code: int) -> Callable[[dict[str, Any]], None]:
    def method(params: dict[str, Any]) -> None:
        raise Refused(status, code, "An error.")

    return method


def test_a_request_expires_by_the_certified_deadline_whatever_was_prepared(tmp_path: Path) -> None:
    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        order = due_in(30_000)
        trader.gateway.prepare([replace(order, deadline_ms=order.deadline_ms + HOUR_MS)])
        await send(trader.gateway, [order], authority()).answered()
        (sent,) = (params for method, params in exchange.asked if method == "order.place")
        assert sent["timestamp"] + sent["recvWindow"] == order.deadline_ms

    trade(tmp_path, work)


def test_an_order_past_its_deadline_expires_unsent_and_the_next_one_goes(tmp_path: Path) -> None:
    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        late, timely = await send(trader.gateway, [due_in(-1), due_in(HOUR_MS, "tt-b")], authority()).answered()
        assert (late.state, late.reason) == (S.EXPIRED, f"{NEVER_REACHED}: {DEADLINE_PASSED}")
        assert (timely.state, exchange.count("order.place")) == (S.FILLED, 1)

    trade(tmp_path, work)


def test_a_gateway_that_wakes_after_the_deadline_does_not_sign_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        encoded, answers = trader.connector.encode(due_in(10_000)), []
        monkeypatch.setattr(GatewaySettings, "now_ms", lambda settings: encoded.signed_ms + HOUR_MS)
        trader.connector.place(encoded, answers.append)
        await until(lambda: answers)
        assert (answers, exchange.count("order.place")) == ([NoAnswer(DEADLINE_PASSED, unsent=True)], 0)

    trade(tmp_path, work)


@pytest.mark.parametrize(("status", "code"), [(400, -1000), (400, -1001), (400, -9999), (409, -2010), (503, -2010)])
def test_an_inconclusive_error_blocks_only_the_order_s_instrument(tmp_path: Path, status: int, code: int) -> None:
    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        exchange.methods["order.place"] = failing(status, code)
        (first,) = await send(trader.gateway, [due_in(HOUR_MS)], authority()).answered()
        exchange.methods["order.place"] = exchange.place
        same, other = await send(
            trader.gateway, [due_in(HOUR_MS, "tt-b"), due_in(HOUR_MS, "tt-c", 1)], authority()
        ).answered()
        assert (first.state, same.state, other.state) == (S.UNKNOWN, S.EXPIRED, S.FILLED)
        assert (exchange.count("order.place"), trader.gateway.doubts.counts()) == (2, (1, 0))

    trade(tmp_path, work)


def test_only_the_venue_s_clock_and_a_successful_lookup_end_a_doubt(tmp_path: Path) -> None:
    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        order = due_in(-HOUR_MS)  # long past by this machine's clock
        await trader.gateway.start()
        exchange.methods["time"] = lambda params: {"serverTime": order.deadline_ms + SETTLE_MS}
        trader.gateway.inherit([initialise(order)])
        await trader.gateway.reconciler.run(frozenset)
        await look_twice(exchange, trader)
        assert order_of(trader).state is S.UNKNOWN
        exchange.methods["order.status"] = failing(503, -1008)
        exchange.methods["time"] = lambda params: {"serverTime": order.deadline_ms + SETTLE_MS + 1}
        await look_twice(exchange, trader)
        assert order_of(trader).state is S.UNKNOWN
        assert len(trader.errors) == 1
        exchange.methods["order.status"] = exchange.status
        await look_twice(exchange, trader)
        assert (order_of(trader).state, order_of(trader).reason) == (S.EXPIRED, NEVER_REACHED)
        assert exchange.count("order.place") == 0

    trade(tmp_path, work)


def test_a_stopping_gateway_repeats_failed_lookups_soon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.orders.gateway.doubts.FIRST_PAUSE_S", 30.0)
    monkeypatch.setattr("core.orders.gateway.doubts.STOPPING_PAUSE_S_MAX", 0.05)

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        exchange.methods["time"] = failing(503, -1008)
        order = due_in(-HOUR_MS)
        trader.gateway.inherit([initialise(order)])
        await trader.gateway.reconciler.run(frozenset)
        await until(lambda: trader.errors)
        answers = [failing(503, -1008)] * 2
        exchange.methods["time"] = lambda params: (
            answers.pop()(params) if answers else {"serverTime": order.deadline_ms + HOUR_MS}
        )
        assert await trader.gateway.drain(20) == []
        assert not answers
        assert order_of(trader).state is S.EXPIRED

    trade(tmp_path, work)


def test_a_fill_that_shows_in_the_balances_before_the_lookup_counts_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("core.orders.gateway.reconciliation.reconciler.HISTORY_LAG_MS_MAX", 0)

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        exchange.balances |= {"S0": "10", "USD": "999990"}
        trader.gateway.inherit([initialise(due_in(HOUR_MS))])
        await trader.gateway.start()
        exchange.fill(LATE_ORDER, "0", "USD", parts=2)
        await look_twice(exchange, trader)
        for _ in range(5):
            await trader.gateway.reconciler.run(frozenset)
        assert [report.last_quantity for report in trader.reports if report.trade_id] == [5, 5]
        assert Transfer not in map(type, trader.reports)
        assert trader.gateway.ledger.expected(5).base_lots[0] == 10

    trade(tmp_path, work)


@pytest.mark.slow
def test_the_lagging_trades_of_an_order_in_doubt_do_not_hold_up_the_connection(tmp_path: Path) -> None:
    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        exchange.fill(LATE_ORDER, "0", "USD")
        exchange.methods["myTrades"] = lambda params: []
        trader.gateway.inherit([initialise(due_in(HOUR_MS))])
        await trader.gateway.start()
        assert order_of(trader).state is S.UNKNOWN
        exchange.methods["myTrades"] = exchange.my_trades
        await until(lambda: order_of(trader).state is S.FILLED)

    trade(tmp_path, work)


@pytest.mark.parametrize("is_inherited", [True, False])
def test_a_fill_that_shows_in_the_balances_late_counts_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_inherited: bool
) -> None:
    async def compare(trader: FakeTrader, lag_ms: int) -> None:
        monkeypatch.setattr("core.orders.gateway.reconciliation.reconciler.HISTORY_LAG_MS_MAX", lag_ms)
        for _ in range(3):
            await trader.gateway.reconciler.run(frozenset)

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        stale = exchange.account({})
        exchange.methods["account.status"] = lambda params: stale
        if is_inherited:
            exchange.fill(LATE_ORDER, "0", "USD")
            trader.gateway.inherit([initialise(due_in(HOUR_MS))])
        await trader.gateway.start()
        await send(trader.gateway, [due_in(HOUR_MS)], authority()).answered()
        await compare(trader, HOUR_MS)
        exchange.methods["account.status"] = exchange.account
        exchange.balances |= {"S0": "10", "USD": "999990"}
        await compare(trader, 0)
        assert Transfer not in map(type, trader.reports)
        assert trader.gateway.ledger.expected(5).base_lots[0] == 10

    trade(tmp_path, work)
