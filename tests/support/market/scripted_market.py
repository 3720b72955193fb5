"""A Binance-like public market on loopback whose responses and stream events a test decides."""

from __future__ import annotations

import asyncio
import json
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from aiohttp import web

from core.market.live.bar_feed import BarFeed
from core.market.live.source import OpenedBar
from core.model.market.spec import Instruments
from tests.support.waiting import until

TRADED = Instruments(("BTCUSDT",), 0.01, 0.001)


class ScriptedMarket:
    def __init__(self) -> None:
        self.port = 0
        self.status = 200
        """Any other status refuses requests and streams."""
        self.refusal = "<HTML>refused</HTML>"
        self.requests: list[str] = []
        """Path and query of each request and handshake, as sent."""
        self.streams: list[web.WebSocketResponse] = []

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.requests.append(request.raw_path)
        if self.status != 200:
            return web.Response(status=self.status, text=self.refusal)
        if "Upgrade" in request.headers:
            stream = web.WebSocketResponse()
            await stream.prepare(request)
            self.streams.append(stream)
            async for _ in stream:
                pass
            return stream
        if request.path.endswith("exchangeInfo"):
            filters = [{"filterType": "PRICE_FILTER", "tickSize": "0.01"}, {"filterType": "LOT_SIZE", "stepSize": "1"}]
            row = {"status": "TRADING", "baseAsset": "BTC", "quoteAsset": "USDT", "filters": filters}
            return web.json_response({"symbols": [row | {"symbol": s} for s in json.loads(request.query["symbols"])]})
        return web.json_response([] if request.path.endswith("klines") else {"serverTime": int(time.time() * 1e3)})

    async def send_bar(self, stream: int, second: int, symbol: str = "btcusdt") -> None:
        kline = dict.fromkeys("ohlcv", "1") | {"x": True, "t": second * 1_000}
        await self.streams[stream].send_json({"stream": f"{symbol}@kline_1s", "data": {"k": kline}})

    async def announce_shutdown(self, stream: int) -> None:
        await self.streams[stream].send_json({"stream": "!serverShutdown", "data": {"e": "serverShutdown", "E": 1}})


@asynccontextmanager
async def scripted_market(tls: ssl.SSLContext | None = None) -> AsyncIterator[ScriptedMarket]:
    market = ScriptedMarket()
    runner = web.ServerRunner(web.Server(market.handle), shutdown_timeout=0.05)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    market.port = runner.addresses[0][1]
    try:
        async with asyncio.timeout(30):
            yield market
    finally:
        await runner.cleanup()


class Bars:
    """Implements `BarTeller`, and keeps the second in which each bar opened."""

    def __init__(self) -> None:
        self.seconds: list[int] = []
        self.times_heard = 0

    def heard(self) -> None:
        self.times_heard += 1

    def closed(self, instrument: int, opened: OpenedBar) -> None:
        self.seconds.append(opened.opening_ms // 1_000)


@asynccontextmanager
async def following(work: object) -> AsyncIterator[Callable[[Callable[[], object]], asyncio.Future[None]]]:
    """Run the coroutine `work` during the block. Yields a function that waits for a condition, unless `work` fails."""
    task = asyncio.ensure_future(work)

    async def until_or_failure(condition: Callable[[], object]) -> None:
        def holds() -> bool:
            if condition():
                return True
            if task.done():
                task.result()
            return False

        await until(holds, 300)

    try:
        yield until_or_failure
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def until_complete(feed: BarFeed, step: int, closing_ms: int) -> bool:
    """Wait for all bars of a step, at most until `closing_ms` in exchange time. Return whether they arrived."""
    return await feed.until_true(lambda: feed.has(step), closing_ms)
