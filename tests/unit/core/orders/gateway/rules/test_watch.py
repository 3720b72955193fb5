"""The gateway at an exchange whose rules change while it trades."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.connectors.connector import ConnectorError
from core.model.market.symbol_rules import UNLISTED
from core.model.records import OrderState, VenueState
from core.orders.gateway.rules import watch
from core.orders.gateway.rules.watch import RulesWatch
from tests.support.gateway.fake_connector import FakeTrader, authority, request
from tests.support.gateway.scripted_exchange import Refused, ScriptedExchange
from tests.support.gateway.sending import Listener, send
from tests.support.simulation.virtual_network import run_virtually
from tests.support.waiting import until

TENS = [{"filterType": "LOT_SIZE", "minQty": "10", "stepSize": "10"}]


def at_exchange(folder: Path, exchange: ScriptedExchange, work: Callable[[FakeTrader], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(20), exchange.running():
            trader = FakeTrader(folder, connector=exchange.connector(folder))
            try:
                await work(trader)
            finally:
                await trader.gateway.stop()
            assert trader.errors == []

    asyncio.run(bounded())


async def order(trader: FakeTrader, name: str, instrument: int, lots: int) -> OrderState:
    (outcome,) = await send(trader.gateway, [request(name, instrument, lots=lots)], authority()).answered()
    return outcome.state


async def reconnect(exchange: ScriptedExchange, trader: FakeTrader) -> None:
    trader.states.clear()
    await exchange.links[0].close()
    await until(lambda: (VenueState.CONNECTED, "") in trader.states)


def delist(exchange: ScriptedExchange, symbol: str) -> None:
    def unless_delisted(method: Callable[[dict[str, Any]], Any]) -> Callable[[dict[str, Any]], Any]:
        def answer(params: dict[str, Any]) -> Any:
            if symbol in (params.get("symbol"), *params.get("symbols", ())):
                raise Refused(400, -1121, "Invalid symbol.")
            return method(params)

        return answer

    exchange.methods = {name: unless_delisted(method) for name, method in exchange.methods.items()}


def test_a_filter_rejection_brings_the_new_lot_and_the_next_connection_accepts_it(tmp_path: Path) -> None:
    exchange = ScriptedExchange()

    def place(params: dict[str, Any]) -> Any:
        if params["symbol"] in exchange.own_filters and int(params["quantity"]) % 10:
            raise Refused(400, -1013, "Filter failure: LOT_SIZE")
        return exchange.place(params)

    async def work(trader: FakeTrader) -> None:
        await trader.gateway.start()
        rules = trader.gateway.rules
        assert rules is not None
        exchange.own_filters["S1"], exchange.methods["order.place"] = TENS, place
        assert await order(trader, "tt-a", 1, 53) is OrderState.REJECTED
        await until(lambda: rules.current[1].lot_size == 10)
        await reconnect(exchange, trader)
        assert await order(trader, "tt-b", 0, 53) is OrderState.FILLED
        await order(trader, "tt-c", 1, 53)  # decided before the nodes knew of the change
        assert exchange.orders["tt-c"]["executedQty"] == "50"

    at_exchange(tmp_path, exchange, work)


def test_a_resting_order_fills_in_its_old_lots(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    exchange.methods["order.place"] = exchange.rest

    async def work(trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader, "tt-a", 1, 53) is OrderState.ACCEPTED
        exchange.own_filters["S1"] = TENS
        del exchange.orders["tt-a"]
        exchange.place(next(params for method, params in exchange.asked if method == "order.place"))
        await reconnect(exchange, trader)
        assert [(each.state, each.last_quantity) for each in trader.reports if each.trade_id] == [
            (OrderState.FILLED, 53)
        ]

    at_exchange(tmp_path, exchange, work)


@pytest.mark.parametrize("when", ["while it trades", "before a restart"])
def test_a_delisted_symbol_stops_no_other(tmp_path: Path, when: str) -> None:
    exchange = ScriptedExchange()
    exchange.balances["S3"] = "7"

    async def work(trader: FakeTrader) -> None:
        rules = trader.gateway.rules
        assert rules is not None
        if when == "before a restart":
            delist(exchange, "S3")
            rules.source.allow_unlisted()
            await trader.gateway.start()
        else:
            await trader.gateway.start()
            delist(exchange, "S3")
            await reconnect(exchange, trader)
        assert [each.status for each in rules.current] == ["", "", "", UNLISTED, ""]
        assert (await trader.connector.balances()).base_lots[3] == 7
        assert await trader.connector.query(request("tt-x", 3)) is None
        assert [await order(trader, f"tt-{at}", at, 5) for at in (0, 3)] == [OrderState.FILLED, OrderState.REJECTED]

    at_exchange(tmp_path, exchange, work)


def test_the_price_band_is_left_to_the_exchange(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    exchange.filters.append({"filterType": "PERCENT_PRICE", "multiplierUp": "1.2", "multiplierDown": "0.8"})
    exchange.prices["S0"] = "0.50"  # an average that the market has left behind
    exchange.methods["referencePrice"] = lambda params: {"referencePrice": None}

    async def work(trader: FakeTrader) -> None:
        await trader.gateway.start()
        await until(lambda: exchange.count("account.commission"))
        assert await order(trader, "tt-a", 0, 5) is OrderState.FILLED

    at_exchange(tmp_path, exchange, work)


def test_readings_repeat_and_a_run_of_failures_is_reported_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "FIRST_PAUSE_S", 0.0)
    lots, errors, changes = [1, 1, None, None, 10], [], []

    class Source:
        rules_interval_factor = 1.0
        rules: Any = ()

        async def read_rules(self) -> None:
            if (lot := lots.pop(0) if lots else 10) is None:
                raise ConnectorError("no answer")
            self.rules = [watch.SymbolRules("S0", "TRADING", "S0", "USD").in_orders_of(Decimal(lot))]

    async def work() -> None:
        source: Any = Source()
        rules = RulesWatch(
            source,
            0.001,
            Listener(error=errors.append, rules_changed=lambda: changes.append(rules.current[0].lot_size)),
        )
        running = asyncio.create_task(rules.run(lambda: True))
        await until(lambda: len(changes) == 2)
        running.cancel()

    asyncio.run(work())
    assert changes == [1, 10]
    assert errors == ["cannot read the venue's order rules, so the last ones still apply; retrying: no answer"]


def test_a_halt_that_the_connection_brings_is_read_again_sooner(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "SOONER_SHARE", 1e-6)

    class Source:
        rules_interval_factor = 1.0
        rules: Any = (watch.SymbolRules("S0", "BREAK", "S0", "USD"),)

        async def read_rules(self) -> None:
            self.rules = (watch.SymbolRules("S0", "TRADING", "S0", "USD"),)

    async def work() -> None:
        source: Any = Source()
        rules = RulesWatch(source, 3_600, Listener(error=pytest.fail))
        running = asyncio.create_task(rules.run(lambda: True))
        await asyncio.sleep(0)
        assert rules.refresh()
        assert rules.current[0].status == "BREAK"
        await until(lambda: not rules.current[0].status)
        running.cancel()

    asyncio.run(work())


@pytest.mark.parametrize(("halt_s", "noticed_s"), [(4, 6), (30, 41), (1_000, 1_061)])
def test_the_end_of_a_short_halt_is_noticed_soon_even_where_the_rules_are_costly_to_read(halt_s, noticed_s):
    readings_s = []

    class Source:
        rules_interval_factor = 10.0
        rules = ()

        async def read_rules(self):
            readings_s.append(asyncio.get_running_loop().time())
            status = "BREAK" if readings_s[-1] - readings_s[0] < halt_s else "TRADING"
            self.rules = (watch.SymbolRules("S0", status, "S0", "USD"),)

    async def work():
        rules = RulesWatch(Source(), 60, Listener(error=pytest.fail))
        rules.read_soon()
        running = asyncio.create_task(rules.run(lambda: True))
        while len(readings_s) < 2 or rules.is_halted(0):
            await asyncio.sleep(1)
        running.cancel()

    run_virtually(work())
    assert readings_s[-1] - readings_s[0] == pytest.approx(noticed_s, rel=0.1)
    assert len(readings_s) <= 7 + halt_s / 100
