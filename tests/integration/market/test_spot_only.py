"""Every supported exchange supplies bars, and a spot swarm needs none of its derivatives. Nothing is dialled."""

from __future__ import annotations

import asyncio
import contextlib
import re

import pytest

from core.gateway.adapters.ccxt.order_ids import WAYS
from core.market.live.ccxt_limits import bounded_exchange
from core.market.live.ccxt_market import CcxtMarket
from tests.support.gateway.ccxt_offline import Heard, _market, form_of, offline, request

ccxt = pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")
pytestmark = pytest.mark.slow

SUPPORTED = [name for name in WAYS if name in ccxt.exchanges]
DERIVATIVES = re.compile(r"fapi|dapi|/sapi/|futures|contract|swap|linear|inverse|option|delivery|/mix/", re.IGNORECASE)


@pytest.mark.parametrize("name", SUPPORTED)
def test_a_supported_exchange_supplies_bars(name):
    async def check():
        source = CcxtMarket(name, step="1h")
        source.facts = {"markets": [_market(source._exchange, form_of(name).market_id())]}
        source._exchange.timeout_on_exit = 0
        try:
            await source.check_streams()
        finally:
            await source.close()
        return source.facts

    facts = asyncio.run(check())
    if name == "bitstamp":
        assert facts["requests_bars"]
    if name == "binance":
        assert "requests_bars" not in facts


@pytest.mark.parametrize("name", ["binance", "bitget", "bybit", "gate", "htx", "kucoin", "mexc", "okx"])
def test_the_markets_are_loaded_without_a_request_for_derivatives(name):
    requested = []

    async def fetch(url, *rest):
        requested.append(url)
        return [] if name == "gate" else {"symbols": [], "data": [], "result": {"list": []}}

    async def load():
        keys = {"apiKey": "key", "secret": "secret", "password": "phrase", "enableRateLimit": False}
        exchange = bounded_exchange(getattr(ccxt, name), keys)
        exchange.fetch = fetch
        exchange.timeout_on_exit = 0
        try:
            with contextlib.suppress(ccxt.OperationFailed):  # htx refuses an empty list.
                await exchange.load_markets()
        finally:
            await exchange.close()

    asyncio.run(load())
    assert requested
    assert not list(filter(DERIVATIVES.search, requested))


@pytest.mark.parametrize(("category", "is_heard"), [("spot", True), ("linear", False)])
def test_a_fill_of_a_bybit_perpetual_is_not_a_spot_trade(category, is_heard):
    row = {"category": category, "symbol": "BTCUSDT", "orderId": "9001", "orderLinkId": "", "side": "Sell"}
    row |= {"orderType": "Limit", "orderStatus": "New", "qty": "0.5", "cumExecQty": "0", "leavesQty": "0.5"}
    row |= {"price": "100", "tpslMode": "UNKNOWN", "createdTime": "1700000000000", "updatedTime": "1700000000001"}
    heard = []

    class Listener(Heard):
        def updated(self, update):
            heard.append(update)

    async def listen():
        with offline("bybit", request()) as (exchange, make):
            connector = make()
            await connector.connect(Listener())
            exchange.unsent.append({"topic": "order", "data": [row]})
            exchange.push()
            await connector.close()

    asyncio.run(listen())
    assert bool(heard) == is_heard


def test_a_gateway_connects_with_its_old_markets_if_they_cannot_be_read_again(monkeypatch):
    def refuse(*arguments):
        raise ccxt.ExchangeNotAvailable("503")

    async def connect_twice():
        # These patches must end first, or undoing them would restore those of `offline` for every later test.
        with offline("binance", request()) as (_, make), monkeypatch.context() as patch:
            connector = make()
            await connector.connect(Heard())
            await connector.close()
            patch.setattr("core.gateway.adapters.ccxt.connector.MARKETS_AGE_S_MAX", -1.0)
            patch.setattr("core.gateway.adapters.ccxt.connector.read_markets", refuse)
            await connector.connect(Heard())
            assert connector.rules
            await connector.close()

    asyncio.run(connect_twice())
