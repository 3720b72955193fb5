"""A stop order at an exchange whose cancel replaces the client order id, as Binance documents it."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial

from core.exchanges.connectors.connector import CANNOT_REST
from core.model.records import OrderState as S
from tests.support.gateway.ccxt_offline import Heard, answer
from tests.support.gateway.fake_connector import request
from tests.support.gateway.scripted_exchange import ScriptedExchange

STOP = replace(request("ts-a"), instrument=0, side=-1, quantity_lots=7, limit_ticks=0, trigger_ticks=95)


class StopExchange(ScriptedExchange):
    """Only the first symbol has stop orders."""

    def exchange_info(self, params):
        info = super().exchange_info(params)
        info["symbols"][0]["orderTypes"] = ["STOP_LOSS"]
        return info

    def place(self, params):
        return self.rest(params)

    def cancel(self, params):
        name = params.get("newClientOrderId", "random")
        self.orders[name] = self.orders.pop(params["origClientOrderId"]) | {"clientOrderId": name, "status": "CANCELED"}
        return self.orders[name]


def with_resting_stop(folder, work):
    async def run():
        exchange = StopExchange()
        async with asyncio.timeout(20), exchange.running():
            connector = exchange.connector(folder)
            await connector.connect(Heard())
            await answer(lambda answered: connector.place(connector.encode(STOP), answered))
            await work(exchange, connector)
            await connector.close()

    asyncio.run(run())


def test_a_stop_is_sent_with_its_trigger_or_not_at_all(tmp_path):
    async def work(exchange, connector):
        for order in (replace(STOP, instrument=1), replace(STOP, side=1)):
            assert await answer(partial(connector.place, connector.encode(order))) == CANNOT_REST
        (sent,) = [params for method, params in exchange.asked if method == "order.place"]
        assert sent.items() >= {"type": "STOP_LOSS", "stopPrice": "0.95000000", "newOrderRespType": "FULL"}.items()
        assert sent.keys().isdisjoint({"price", "timeInForce"})

    with_resting_stop(tmp_path, work)


def test_a_successor_finds_the_stop_that_we_cancelled(tmp_path):
    async def work(exchange, connector):
        await answer(partial(connector.cancel, STOP))
        successor = exchange.connector(tmp_path)
        await successor.connect(Heard())
        found = await successor.query(STOP)
        await successor.close()
        assert (found.client_order_id, found.state) == ("ts-a", S.CANCELLED)

    with_resting_stop(tmp_path, work)


def test_the_owner_s_cancel_is_found_by_the_order_id(tmp_path):
    async def work(exchange, connector):
        exchange.cancel({"origClientOrderId": "ts-a"})
        assert (await connector.query(STOP)).state is S.CANCELLED

    with_resting_stop(tmp_path, work)


def test_a_reused_order_id_is_not_taken_for_the_stop(tmp_path):
    async def work(exchange, connector):
        exchange.orders.clear()
        other = {"symbol": "S0", "side": "BUY", "quantity": "7", "price": "1", "newClientOrderId": "other"}
        exchange.fill(other, "0", "USD")
        assert await connector.query(STOP) is None

    with_resting_stop(tmp_path, work)
