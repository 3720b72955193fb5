"""The requests that the real ccxt builds for stop orders. Sending is disabled, or confined to loopback."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial
from unittest import mock
from urllib.parse import parse_qsl

import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

from core.exchanges.connectors.ccxt import connector as connector_module
from core.exchanges.connectors.ccxt.exchange import CcxtRequests, CcxtVenue, _budget
from core.exchanges.connectors.ccxt.order_ids import WAYS
from core.exchanges.connectors.connector import CANNOT_REST, would_trigger
from core.model.orders import TimeInForce
from core.model.records import OrderState as S
from tests.support.gateway.ccxt_loopback import stand_in
from tests.support.gateway.ccxt_offline import EXCHANGES, Heard, answer, offline, request

pytestmark = pytest.mark.slow

STOP = replace(request("ts-a", TimeInForce.IOC), side=-1, limit_ticks=0, trigger_ticks=9_501)
RESTING = {
    "symbol": "BTCUSDT",
    "orderId": 7,
    "clientOrderId": "ts-a",
    "transactTime": 1_700_000_000_000,
    "price": "0.00000000",
    "origQty": "0.01000000",
    "executedQty": "0.00000000",
    "cummulativeQuoteQty": "0.00000000",
    "status": "NEW",
    "timeInForce": "GTC",
    "type": "STOP_LOSS",
    "side": "SELL",
    "stopPrice": "95.01000000",
    "workingTime": -1,
    "fills": [],
}
UNKNOWN = (400, {"code": -2013, "msg": "Order does not exist."})


async def connect_with_stops_listed(connector, handler):
    (market,), options = connector_module.read_markets()
    listed = market | {"info": {"orderTypes": ["LIMIT", "MARKET", "STOP_LOSS"]}}
    with mock.patch.object(connector_module, "read_markets", return_value=([listed], options)):
        await connector.connect(handler)


@pytest.mark.ci_cases("binance", "mexc")
@pytest.mark.parametrize("name", ["binance", *(name for name in EXCHANGES if WAYS[name].stops is None)])
def test_nothing_is_sent_unless_both_our_list_and_the_symbol_allow_stops(name):
    async def work():
        with offline(name, STOP) as (exchange, make):
            connector = make()
            if name == "binance":
                await connector.connect(Heard())
            else:
                await connect_with_stops_listed(connector, Heard())
            exchange.sent.clear()
            response = await answer(partial(connector.place, connector.encode(STOP)))
            await connector.close()
            assert connector.stop_terms(0, -1) is None
            assert response == CANNOT_REST
            assert exchange.sent == []

    asyncio.run(work())


def test_a_stop_is_placed_cancelled_and_found_under_its_new_id():
    sent = []
    responses = []

    async def script(path, fields):
        signing = ("timestamp", "recvWindow", "signature")
        sent.append({key: value for key, value in parse_qsl(fields) if key not in (*signing, "symbol")})
        return responses.pop(0)

    def respond_with(*these):
        sent.clear()
        responses[:] = these

    async def work():
        async with stand_in("binance") as binance:
            connector = binance.connector
            await connect_with_stops_listed(connector, binance)
            binance.script = script
            respond_with((200, RESTING))
            assert (await binance.place(STOP)).state is S.ACCEPTED
            terms = {"side": "SELL", "type": "STOP_LOSS", "quantity": "0.01", "stopPrice": "95.01"}
            assert sent == [terms | {"newClientOrderId": "ts-a", "newOrderRespType": "FULL"}]

            respond_with(UNKNOWN, UNKNOWN, (200, RESTING | {"status": "CANCELED", "clientOrderId": "the-owner"}))
            assert (await connector.query(STOP)).state is S.CANCELLED
            assert sent == [{"origClientOrderId": "ts-a"}, {"origClientOrderId": "tc-a"}, {"orderId": "7"}]

            respond_with((200, RESTING | {"status": "CANCELED", "clientOrderId": "tc-a"}))
            cancelled = await answer(partial(connector.cancel, STOP))
            assert (cancelled.client_order_id, cancelled.state) == ("ts-a", S.CANCELLED)
            assert sent == [{"origClientOrderId": "ts-a", "newClientOrderId": "tc-a"}]

            archived = "Order was canceled or expired with no executed qty over 90 days ago and has been archived."
            respond_with((400, {"code": -2026, "msg": archived}))
            assert (await connector.query(STOP)).state is S.EXPIRED

            for subject in ("Order", "Stop price"):
                respond_with((400, {"code": -2010, "msg": f"{subject} would trigger immediately."}))
                assert would_trigger((await binance.place(STOP)).message)

    asyncio.run(work())


def test_an_order_does_not_wait_behind_queries(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))

    async def work():
        budget = _budget(CcxtVenue("binance", sandbox=False), "key")
        own_throttle = mock.AsyncMock()
        throttle = partial(budget.throttle, own_throttle, 3_600.0, 0.05)
        await throttle()
        query = asyncio.create_task(throttle())
        requests = CcxtRequests(5_000, lambda: None)
        async with asyncio.timeout(20):
            await answer(lambda answered: requests.start(throttle, answered, is_order=True))
        assert own_throttle.await_count == 1, "only orders are in ccxt's queue"
        assert not query.done()
        assert budget.shared.occupy(0.0, 0.05) > 3_600, "the order is counted too"

    asyncio.run(work())
