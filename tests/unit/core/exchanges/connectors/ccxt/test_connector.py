"""What the connector asks of each exchange, and how it follows markets that change. No connection is made."""

from __future__ import annotations

import asyncio
import contextlib
import tomllib
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

from core.exchanges.connectors.ccxt import connector as connector_module
from core.exchanges.connectors.ccxt.connector import CcxtConnector
from core.exchanges.connectors.ccxt.markets import CcxtMarkets
from core.exchanges.connectors.connector import ConnectorError
from core.model.market.symbol_rules import TRADING, UNLISTED
from core.model.scale import MarketScale
from tests.support.gateway.ccxt_offline import Heard, _fields, answer, offline, request
from tests.support.paths import REPOSITORY

pytestmark = pytest.mark.slow


def first_request(name: str, work: Callable[[CcxtConnector], Awaitable[object]]) -> dict[str, str]:
    """Return the fields of the first request that `work` sends, with its URL; the response does not matter."""

    async def run() -> dict[str, str]:
        with offline(name, request()) as (exchange, make):
            connector = make()
            await connector.connect(Heard())
            exchange.sent.clear()
            with contextlib.suppress(ConnectorError):
                await work(connector)
            await connector.close()
            _, url, body = exchange.sent[0]
            return _fields(url, body) | {"url": url}

    return asyncio.run(run())


@pytest.mark.parametrize(
    ("name", "field", "page"), [("okx", "limit", 100), ("htx", "size", 500), ("binance", "limit", 1000)]
)
def test_a_page_of_trades_is_no_larger_than_the_exchange_allows(name: str, field: str, page: int) -> None:
    assert first_request(name, lambda connector: connector.newest_trade_id(0))[field] == str(page)


def test_a_book_is_requested_at_a_depth_that_the_exchange_offers() -> None:
    assert "level2_100" in first_request("kucoin", lambda connector: connector.depth(0, 25))["url"]
    assert first_request("htx", lambda connector: connector.depth(0, 8))["depth"] == "10"
    assert "depth" not in first_request("htx", lambda connector: connector.depth(0, 25)), "150 is its default"


def test_the_extra_brings_the_decoder_of_mexc_s_streams() -> None:
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    assert any(each.startswith("protobuf") for each in project["optional-dependencies"]["ccxt"])


def test_an_order_follows_a_lot_that_was_read_again(monkeypatch: pytest.MonkeyPatch) -> None:
    async def work(connector: CcxtConnector) -> None:
        (market,), options = connector_module.read_markets()
        coarser = market | {"precision": market["precision"] | {"amount": "0.003"}}
        with monkeypatch.context() as patch:
            patch.setattr(connector_module, "read_markets", lambda *_: ([coarser], options))
            await connector.read_rules()
        assert str(connector.rules[0].quantity.step) == "0.003"
        await answer(lambda told: connector.place(connector.encode(request()), told))

    assert first_request("binance", work)["quantity"] == "0.009"


def market(base: str) -> dict[str, Any]:
    steps = {"precision": {"price": "0.01", "amount": "1"}, "limits": {}}
    return {"symbol": f"{base}/USDT", "base": base, "quote": "USDT"} | steps


def test_a_missing_market_is_the_wrong_venue_at_first_and_delisted_once_the_session_has_traded() -> None:
    markets = CcxtMarkets(MarketScale.of(["AAAUSDT", "BBBUSDT"], "0.01", "1"), is_own_venue=False)
    with pytest.raises(ConnectorError, match="does not trade BBBUSDT; check that venue_address"):
        markets.adopt([market("AAA"), {}], {})
    markets.may_be_unlisted = True
    messages = markets.adopt([market("AAA"), {}], {})
    assert ([each.status for each in markets.rules], markets.listed) == ([TRADING, UNLISTED], ("AAA/USDT",))
    assert messages.balances({"USDT": "1", "BBB": "7"}).base_lots == (0, 7)
