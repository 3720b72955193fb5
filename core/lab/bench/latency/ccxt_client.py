"""The strategy of the latency benchmark as a plain ccxt.pro loop, with orders over the WebSocket API."""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

import ccxt.pro
import uvloop

NOTIONAL = 1_000


def _everywhere(urls: Any, url: str) -> Any:
    return {name: _everywhere(each, url) for name, each in urls.items()} if isinstance(urls, dict) else url


def local_exchange(details: dict[str, Any]) -> Any:
    """Return ccxt's Binance client with every URL replaced by the local exchange's."""
    options = {"defaultType": "spot", "fetchMarkets": {"types": ["spot"]}, "fetchMargins": False}
    keys = {"apiKey": details["api_key"], "secret": details["secret"]}
    exchange = ccxt.pro.binance(keys | {"options": options, "has": {"fetchCurrencies": False}})
    address, known = details["address"], exchange.urls["api"]
    streams = _everywhere(known["ws"], f"ws://{address}/ws")
    streams["ws-api"] = _everywhere(known["ws"]["ws-api"], f"ws://{address}/ws-api/v3")
    exchange.urls = {"api": _everywhere(known, f"http://{address}/api/v3") | {"ws": streams}}
    exchange.enableRateLimit = False  # The rate limiter would delay the orders.
    return exchange


async def trade(exchange: Any) -> None:
    """Hold the symbol that rose most in the last bar, until the process is terminated."""
    symbols = list(await exchange.load_markets())
    held, quantity, decided_ms = "", 0, 0
    while True:
        await exchange.watch_ohlcv_for_symbols([[symbol, "1s"] for symbol in symbols])
        bars = {symbol: exchange.ohlcvs.get(symbol, {}).get("1s", ()) for symbol in symbols}
        times_ms = {each[-1][0] if len(each) > 1 else 0 for each in bars.values()}
        if len(times_ms) > 1 or max(times_ms) <= decided_ms:
            continue
        decided_ms = max(times_ms)
        best = max(symbols, key=lambda symbol: bars[symbol][-1][4] / bars[symbol][-2][4])
        if best == held:
            continue
        orders = [(held, "sell", quantity, bars[held][-1][4] * 0.995)] if held else []
        held, quantity = best, max(1, int(NOTIONAL / bars[best][-1][4]))
        orders.append((held, "buy", quantity, bars[held][-1][4] * 1.005))
        await asyncio.gather(
            *(exchange.create_order_ws(symbol, "limit", *terms, {"timeInForce": "IOC"}) for symbol, *terms in orders)
        )


if __name__ == "__main__":
    uvloop.run(trade(local_exchange(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))))
