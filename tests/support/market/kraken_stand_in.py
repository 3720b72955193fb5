"""Kraken's public market on loopback, in the words of its documentation: two pairs, with the bars that a test gives it.

It streams a bar only on subscription, and when the pair trades.

Source: Kraken API documentation, "Get Tradable Asset Pairs", "Get OHLC Data", "Rate limits"; "Websockets v2", "OHLC".
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from typing import Any

from aiohttp import WSMsgType, web

from tests.support.venue.exchange_session import refuse_other_addresses

MINUTE_MS = 60_000
ROWS_MAX = 720
"""A response holds this many, the newest ones."""
Row = tuple[int, float, float, float, float, float]
"""Opening in Unix milliseconds, open, high, low, close and volume."""


def _pair(name: str, base: str, tick_places: int, lot_places: int, **more: object) -> dict[str, Any]:
    pair = {"altname": name.replace("/", ""), "wsname": name, "base": base, "quote": "ZUSD", "status": "online"}
    units = {"pair_decimals": tick_places, "lot_decimals": lot_places, "ordermin": "0.0001", "costmin": "0.5"}
    return pair | units | {"fees": [[0, 0.4], [50_000, 0.2]], "fees_maker": [[0, 0.25]], "leverage_buy": []} | more


PAIRS = {
    "XXBTZUSD": _pair("XBT/USD", "XXBT", 1, 8),
    "XETHZUSD": _pair("ETH/USD", "XETH", 2, 6, fees=[[0, 0]], fees_maker=[[0, 0]]),
    "XXDGZUSD": _pair("XDG/USD", "XXDG", 7, 8, status="cancel_only"),
}


class Kraken:
    """What it knows, and what it does to its clients."""

    def __init__(self) -> None:
        self.rows: dict[str, list[Row]] = {pair: [] for pair in PAIRS}
        self.asked: list[tuple[str, float]] = []
        """Path of each request, and when."""
        self.refusal: web.Response | None = None
        """What every request is answered by."""
        self.streams: list[web.WebSocketResponse] = []
        self.subscribed = asyncio.Event()
        self.sends_snapshots = True
        """False imitates the exchanges that send nothing until a pair's next trade."""
        self.unstreamed: set[str] = set()
        """Pairs whose subscription is lost without notice, until a client subscribes again."""
        self.flowing = asyncio.Event()
        """While this is clear, the streams stall: they stay open, and deliver later."""
        self.flowing.set()

    async def answer(self, request: web.Request) -> web.Response:
        self.asked.append((request.path, time.monotonic()))
        if self.refusal is not None:
            return self.refusal.__class__(
                status=self.refusal.status, text=self.refusal.text, headers=self.refusal.headers
            )
        what = request.path.rpartition("/")[2]
        if what == "Time":
            result: Any = {"unixtime": time.time_ns() // 1_000_000_000}
        elif what == "Assets":
            result = {pair["base"]: {"altname": pair["altname"][:3], "decimals": 10} for pair in PAIRS.values()}
            result["ZUSD"] = {"altname": "USD", "decimals": 4}
        elif what == "AssetPairs":
            result = PAIRS
        else:
            since_ms, pair = int(float(request.query["since"]) * 1_000), request.query["pair"]
            rows = [row for row in self.rows[pair] if row[0] > since_ms][-ROWS_MAX:]
            result = {pair: [[row[0] // 1_000, *map(str, row[1:5]), "0", str(row[5]), 1] for row in rows]}
        return web.json_response({"error": [], "result": result})

    async def stream(self, request: web.Request) -> web.WebSocketResponse:
        link = web.WebSocketResponse(autoping=False)
        await link.prepare(request)
        self.streams.append(link)
        async for message in link:
            await self.flowing.wait()
            if message.type is WSMsgType.PING:
                await link.pong(message.data)
            elif message.type is WSMsgType.TEXT:
                await self._respond(link, json.loads(message.data))
        return link

    async def _respond(self, link: web.WebSocketResponse, request: dict[str, Any]) -> None:
        if request["method"] == "ping":
            await link.send_json({"method": "pong"})
            return
        for pair, rows in self.rows.items():
            if request["params"]["channel"] == "ohlc" and _symbol(pair) in request["params"]["symbol"]:
                self.unstreamed.discard(pair)
                if rows and self.sends_snapshots:
                    await link.send_json(_bars_message("snapshot", pair, rows[-10:]))
        self.subscribed.set()

    async def trade(self, pair: str, price: float, *, ago_ms: int = 0) -> None:
        """Add a trade of one coin to the pair's newest bar or to a new one, and stream that bar."""
        opening_ms = (time.time_ns() // 1_000_000 - ago_ms) // MINUTE_MS * MINUTE_MS
        rows = self.rows[pair]
        if not rows or rows[-1][0] < opening_ms:
            rows.append((opening_ms, price, price, price, price, 0.0))
        _, first, high, low, _, volume = rows[-1]
        rows[-1] = opening_ms, first, max(high, price), min(low, price), price, volume + 1
        if pair not in self.unstreamed:
            await self.tell(pair, rows[-1])

    async def tell(self, pair: str, *rows: Row) -> None:
        """A message of the stream of bars."""
        await self.flowing.wait()
        for link in self.streams:
            if not link.closed:
                await link.send_json(_bars_message("update", pair, rows))


def _symbol(pair: str) -> str:
    return PAIRS[pair]["wsname"].replace("XBT", "BTC")


def _bars_message(kind: str, pair: str, rows: Sequence[Row]) -> dict[str, Any]:
    data = [
        dict(zip(("open", "high", "low", "close", "volume"), row[1:], strict=True))
        | {"symbol": _symbol(pair), "interval": 1}
        | {"interval_begin": datetime.fromtimestamp(row[0] / 1e3, UTC).strftime("%Y-%m-%dT%H:%M:%S.000000000Z")}
        for row in rows
    ]
    return {"channel": "ohlc", "type": kind, "data": data}


@asynccontextmanager
async def running_kraken() -> AsyncIterator[tuple[Kraken, str]]:
    """It and its address, such as 127.0.0.1:41234."""
    kraken = Kraken()
    application = web.Application()
    application.add_routes([web.get("/0/public/{what}", kraken.answer), web.get("/v2", kraken.stream)])
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    try:
        yield kraken, f"127.0.0.1:{runner.addresses[0][1]}"
    finally:
        for link in kraken.streams:
            await link.close()
        await runner.cleanup()


def set_kraken_addresses(exchange: Any, address: str) -> None:
    """Have ccxt's kraken know one address alone."""
    rest, ws = f"http://{address}", f"ws://{address}/v2"
    api = {name: rest for name in exchange.urls["api"] if name != "ws"}
    exchange.urls = {"api": api | {"ws": dict.fromkeys(exchange.urls["api"]["ws"], ws)}}
    refuse_other_addresses(exchange)
