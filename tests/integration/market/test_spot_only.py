"""A spot swarm needs final bars, and no wallet, margin or futures service. Nothing is dialled."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from core.exchanges.connectors.ccxt.order_ids import SAME_API, WAYS
from core.market.live.ccxt_limits import bounded_exchange
from core.market.live.ccxt_market import CcxtMarket
from core.market.live.source import SourceError
from tests.support.gateway.ccxt_offline import KEYS, Heard, _market, form_of, offline, request

ccxt = pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")
pytestmark = pytest.mark.slow

NO_MARKETS = ("bitstamp", "coinbase")
SUPPORTED = [*(name for name in WAYS if name in ccxt.exchanges), *NO_MARKETS]
ALLOWED = {
    "binance": ["/exchangeInfo"],
    "bitget": ["/spot/public/symbols", "/account/settings", "/market/instruments?category=SPOT"],
    "bitstamp": ["/markets/"],
    "bitvavo": ["/assets", "/markets"],
    "bybit": ["/market/instruments-info?category=spot"],
    "coinbase": ["/v2/currencies", "/v2/exchange-rates", "/market/products", "/transaction_summary"],
    "cryptocom": ["/public/get-instruments"],
    "gate": ["/account/detail", "/spot/currency_pairs"],
    "htx": ["/common/symbols"],
    "kraken": ["/public/Assets", "/public/AssetPairs"],
    "kucoin": ["/v2/symbols", "/market/allTickers", "/hf/accounts/opened"],
    "mexc": ["/exchangeInfo"],
    "okx": ["/public/instruments?instType=SPOT"],
    "whitebit": ["/public/markets"],
}
"""The public lists of spot markets, and the queries for the kind of account, which a key for trading may make."""


@pytest.mark.parametrize("name", SUPPORTED)
def test_a_supported_exchange_streams_its_bars_or_is_no_market(name):
    market_id = "BTC-USDT" if name in NO_MARKETS else form_of(name).market_id()

    async def check():
        source = CcxtMarket(name, step="1h")
        source.facts = {"markets": [_market(source._exchange, market_id)]}
        source._exchange.timeout_on_exit = 0
        try:
            await source.check_streams()
        finally:
            await source.close()

    if name in NO_MARKETS:
        with pytest.raises(SourceError, match="can change after their end"):
            asyncio.run(check())
    else:
        asyncio.run(check())


@pytest.mark.parametrize("name", SUPPORTED)
def test_the_markets_are_loaded_with_only_the_requests_that_spot_trading_needs(name):
    api = SAME_API.get(name, name)
    requested = []

    async def fetch(url, *rest):
        requested.append(url)
        is_list = api in ("bitstamp", "bitvavo", "gate", "whitebit") and "account" not in url
        return [] if is_list else {"symbols": [], "data": [], "result": {} if api == "kraken" else {"list": []}}

    async def load():
        keys = {"apiKey": KEYS.api_key, "secret": KEYS.secret, "password": "phrase", "enableRateLimit": False}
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
    assert [url for url in requested if not any(part in url for part in ALLOWED[api])] == []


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
            patch.setattr("core.exchanges.connectors.ccxt.connector.MARKETS_AGE_S_MAX", -1.0)
            patch.setattr("core.exchanges.connectors.ccxt.connector.read_markets", refuse)
            await connector.connect(Heard())
            assert connector.rules
            await connector.close()

    asyncio.run(connect_twice())
