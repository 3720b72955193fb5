"""Responses beyond the limits, and malformed responses to orders, from a mock exchange on loopback."""

from __future__ import annotations

import asyncio
import gzip
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from core.exchanges.connectors.ccxt.connector import CcxtConnector
from core.exchanges.connectors.ccxt.exchange import CcxtRequests, CcxtVenue, ccxt_pro, new_exchange, watch_wire
from core.exchanges.connectors.ccxt.messages import CcxtMessages
from core.exchanges.connectors.connector import Answer, NoAnswer, Refusal
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.binance import BinanceMarket
from core.market.live.source import SourceError
from core.model.market.spec import Instruments
from core.session.credentials import Credentials
from tests.fuzz.doubles import ORDER, SCALE

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]
DEEP = b"[" * 5_000 + b"]" * 5_000
MANY_VALUES = b"[" + b"{}," * 3_000_000 + b"{}]"


@asynccontextmanager
async def mock_exchange(handler: Handler) -> AsyncIterator[str]:
    async with RawTestServer(handler, host="127.0.0.1") as server:
        yield f"http://127.0.0.1:{server.port}"


def responds(body: bytes, status: int = 200, **headers: str) -> Handler:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return web.Response(body=body, status=status, headers={k.replace("_", "-"): v for k, v in headers.items()})

    return handle


def streams(message: str | bytes) -> Handler:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        await (socket.send_str(message) if isinstance(message, str) else socket.send_bytes(message))
        await socket.receive()
        return socket

    return handle


async def truncates(request: web.BaseRequest) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Length": "100"})
    response.force_close()
    await response.prepare(request)
    await response.write(b'{"orderId": 7, "sta')
    return response


def packed_spaces(size_mib: int) -> bytes:
    return gzip.compress(b" " * (size_mib << 20), 1)


async def with_market(handler: Handler, work: Callable[[BinanceMarket], Awaitable[Any]]) -> Any:
    async with mock_exchange(handler) as address:
        market = BinanceMarket(address, Instruments(("BTCUSDT",), 0.01, 0.001))
        try:
            return await work(market)
        finally:
            await market.close()


async def with_ccxt(handler: Handler, work: Callable[[Any, str], Awaitable[Any]]) -> Any:
    pytest.importorskip("ccxt")
    async with mock_exchange(handler) as address:
        venue = CcxtVenue(local=lambda: (address, address.replace("http", "ws")))
        exchange = new_exchange(venue, lambda: Credentials("key", "secret"), GatewaySettings(Path()))
        exchange.timeout_on_exit = 0
        try:
            return await work(exchange, address)
        finally:
            await exchange.close()


@pytest.mark.slow
def test_a_list_of_all_symbols_of_20_mb_is_read() -> None:
    body = b'{"permissions": [' + b'"TRD_GRP_004",' * 1_500_000 + b'"SPOT"]}'
    info = asyncio.run(with_market(responds(body), lambda market: market.get("exchangeInfo", {})))
    assert len(info["permissions"]) == 1_500_001


@pytest.mark.slow
@pytest.mark.parametrize(
    ("handler", "cause"),
    [
        (lambda: responds(DEEP), "nested more than 64 levels"),
        (lambda: responds(MANY_VALUES), "more than 3,000,000 values"),
        (lambda: responds(packed_spaces(65), Content_Encoding="gzip"), "larger than 64 MiB"),
    ],
)
def test_a_response_beyond_a_limit_is_refused(handler: Callable[[], Handler], cause: str) -> None:
    with pytest.raises(SourceError, match=cause):
        asyncio.run(with_market(handler(), lambda market: market.listings(["BTCUSDT"])))


@pytest.mark.parametrize(
    ("message", "cause"), [(DEEP, "sent an invalid event"), (b" " * (5 << 20), "than 4 MiB")], ids=["deep", "large"]
)
def test_a_stream_message_beyond_a_limit_ends_the_stream(message: bytes, cause: str) -> None:
    with pytest.raises(SourceError, match=cause):
        asyncio.run(with_market(streams(message.decode()), lambda market: market.follow_books(1, print, print)))


async def place(exchange: Any, address: str) -> Answer:
    answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
    watch_wire(exchange)
    requests = CcxtRequests(60_000, lambda: None, "binance")
    requests.start(lambda: exchange.fetch(f"{address}/api/v3/order", "POST"), answer.set_result, is_order=True)
    return await answer


@pytest.mark.slow
@pytest.mark.parametrize(
    ("handler", "cause"),
    [
        (lambda: truncates, "POST"),
        (lambda: responds(b'{"success": false}'), "success"),
        (lambda: responds(b"LOT_SIZE service failed", 502), "LOT_SIZE"),
        (lambda: responds(DEEP), "nested more than 64 levels"),
        (lambda: responds(MANY_VALUES), "more than 3,000,000 values"),
        (lambda: responds(packed_spaces(65), Content_Encoding="gzip"), "larger than 64 MiB"),
    ],
)
def test_a_malformed_response_through_ccxt_leaves_the_order_in_doubt(
    handler: Callable[[], Handler], cause: str
) -> None:
    answer = asyncio.run(with_ccxt(handler(), place))
    assert isinstance(answer, NoAnswer)
    assert cause in answer.reason


@pytest.mark.slow
def test_a_documented_refusal_through_ccxt_is_a_rejection() -> None:
    answer = asyncio.run(with_ccxt(responds(b'{"code":-2010,"msg":"no"}', 400), place))
    assert isinstance(answer, Refusal)
    assert answer.code == -2010


@pytest.mark.slow
@pytest.mark.parametrize("code", [-1007, -99_999], ids=["a timeout", "an undocumented code"])
def test_any_other_error_code_through_ccxt_leaves_the_order_in_doubt(code: int) -> None:
    answer = asyncio.run(with_ccxt(responds(b'{"code":%d,"msg":"no"}' % code, 400), place))
    assert isinstance(answer, NoAnswer)
    assert str(code) in answer.reason


@pytest.mark.slow
def test_a_failed_query_after_an_accepted_order_is_no_rejection() -> None:
    async def work(exchange: Any, address: str) -> Answer:
        exchange.create_order = AsyncMock(return_value={"id": "7"})
        exchange.fetch_order = AsyncMock(side_effect=ccxt_pro().AuthenticationError("this key may not read"))
        connector = CcxtConnector(CcxtVenue(), lambda: Credentials("key", "secret"), SCALE, GatewaySettings(Path()))
        connector._exchange, connector._messages = exchange, CcxtMessages(SCALE, ["BTC/USDT"])
        answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        connector.place(connector.encode(ORDER), answer.set_result)
        return await answer

    answer = asyncio.run(with_ccxt(responds(b"{}"), work))
    assert isinstance(answer, NoAnswer)
    assert "this key may not read" in answer.reason


async def watch(exchange: Any, address: str) -> Any:
    exchange.options["ws"] = {"gunzip": True}
    exchange.handle_message = lambda client, message: client.resolve(message, "news")
    async with asyncio.timeout(30):
        return await exchange.watch(address.replace("http", "ws"), "news")


@pytest.mark.slow
def test_brackets_in_a_string_are_not_nesting() -> None:
    brackets = "[" * 100
    assert asyncio.run(with_ccxt(streams(f'{{"note": "{brackets}"}}'), watch)) == {"note": brackets}


@pytest.mark.slow
def test_a_packed_stream_message_through_ccxt_is_read() -> None:
    assert asyncio.run(with_ccxt(streams(gzip.compress(b'{"price": 1}')), watch)) == {"price": 1}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("message", "cause"), [(lambda: packed_spaces(17), "more than 16 MiB"), (DEEP.decode, "nested more than 64 levels")]
)
def test_a_stream_message_beyond_a_limit_ends_the_ccxt_stream(message: Callable[[], str | bytes], cause: str) -> None:
    with pytest.raises(pytest.importorskip("ccxt").NetworkError, match=cause):
        asyncio.run(with_ccxt(streams(message()), watch))
