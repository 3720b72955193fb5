"""An asyncio bot on ccxt.pro with an inline loop. Its argument is the address of `tradetui exchange`."""

import asyncio
import sys
from time import perf_counter

import ccxt.pro
from signals import seconds, slow_score, threshold


async def main(address):
    options = {"defaultType": "spot", "fetchMarkets": {"types": ["spot"]}, "fetchMargins": False}
    exchange = ccxt.pro.binance({"options": options, "has": {"fetchCurrencies": False}})
    exchange.urls["api"] = dict.fromkeys(exchange.urls["api"], f"http://{address}/api/v3")
    exchange.urls["api"]["ws"] = {"spot": f"ws://{address}/ws"}
    decisions = []
    while True:
        trades = await exchange.watch_trades("AAPL/USD")
        began = perf_counter()
        price = trades[-1]["price"]
        decisions.append([slow_score(price + step) > threshold(price + step) for step in range(20)])
        seconds["cycles"] += perf_counter() - began
        if len(decisions) == 120:
            break
    await exchange.close()


asyncio.run(main(sys.argv[1]))
