"""A malformed message ends a stream, but the messages that arrived before it still count."""

import asyncio
import json
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import WSMessage, WSMsgType

from core.market.live.binance import BinanceMarket
from core.market.live.source import SourceError
from tests.support.market.live_exchange import TRADED


def quote(price, **changes):
    return json.dumps({"stream": "aaa@bookTicker", "data": {"b": price, "B": "1", "a": price, "A": "1"} | changes})


def kline(symbol, **changes):
    fields = dict.fromkeys("ohlcv", "100") | {"x": True, "t": 1_000} | changes
    return json.dumps({"stream": f"{symbol}@kline_1s", "data": {"k": fields}})


def market_that_receives(*texts):
    messages = [WSMessage(WSMsgType.TEXT, text, None) for text in ('{"stream":null,"id":1}', *texts)]
    socket = Mock(receive=AsyncMock(side_effect=[*messages, WSMessage(WSMsgType.CLOSED, None, None)]))
    market = BinanceMarket(lambda: "http://127.0.0.1:1", TRADED)
    market._client._session = Mock(ws_connect=Mock(return_value=nullcontext(socket)))
    return market


@pytest.mark.parametrize("malformed", ['{"stre', quote("1", B=None), quote("1", E="soon"), quote("NaN")])
def test_earlier_quotes_are_passed_on_once(malformed):
    market, bids = market_that_receives(quote("100"), quote("500"), malformed, quote("7")), []
    with pytest.raises(SourceError, match="invalid event"):
        asyncio.run(market.follow_books(1, lambda at, best, asks: bids.append(best[0][0]), Mock()))
    assert bids == [100, 500]


@pytest.mark.parametrize("change", [{"c": "NaN"}, {"c": None}, {"t": -1}, {"x": None}])
def test_earlier_bars_are_passed_on_once(change):
    market, teller = market_that_receives(kline("aaa"), kline("bbb", **change)), Mock()
    with pytest.raises(SourceError, match="invalid event"):
        asyncio.run(market.follow_bars(teller))
    teller.closed_together.assert_called_once_with(1_000, {0: (100,) * 5})
