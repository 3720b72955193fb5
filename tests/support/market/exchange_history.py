"""Each listed exchange's endpoint for hourly bars, with its limits. It replaces ccxt's `fetch`, so nothing is dialled.

The forms follow the samples in ccxt's source. Where an exchange's choice of bars is not documented, the stand-in
returns the fewest: it searches only one page of time, or drops the oldest bars of an overfull page.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import pytest

from core.market.live.ccxt_market import CcxtMarket
from core.model.market.spec import Instruments

HOUR_MS = 3_600_000
_HOUR_S = 3_600
_VALUES = {"o": "2.001", "h": "4.001", "l": "1.001", "c": "3.001", "v": "5.5"}
STATED = tuple(map(float, _VALUES.values()))
"""The OHLCV of every bar. It is finer than the source's tick of 0.01 and lot of 1."""


class ExchangeHistory:
    """The bars of one symbol at one exchange."""

    def __init__(self, name: str, openings_ms: Sequence[int]) -> None:
        self._name = name
        self._openings_ms = openings_ms

    def source(self, patch: pytest.MonkeyPatch) -> CcxtMarket:
        kind = getattr(pytest.importorskip("ccxt.pro"), self._name)
        patch.setattr(kind, "fetch", self._fetch)
        market = {"id": "BTCUSDT", "symbol": "BTC/USDT", "base": "BTC", "quote": "USDT", "type": "spot", "spot": True}
        source = CcxtMarket(self._name, Instruments(("BTC/USDT",), 0.01, 1.0), "1h", facts={"markets": [market]})
        source._exchange.options["uta"] = False
        return source

    async def _fetch(self, url: str, *arguments: object) -> Any:
        asked = {name: int(text) for name, text in parse_qsl(urlsplit(url).query) if text.isdecimal()}
        return self._response(self._chosen(asked, url))

    def _within(self, first_ms: int, stop_ms: float = float("inf")) -> list[int]:
        return [each for each in self._openings_ms if first_ms <= each < stop_ms]

    def _chosen(self, asked: dict[str, int], url: str) -> list[int]:
        """Return the opening times of the bars that a request gets."""
        match self._name:
            case "binance" | "binanceus":
                return self._within(asked["startTime"])[: min(asked["limit"], 1_000)]
            case "bitget" if "history-candles" in url:
                return self._within(0, asked["endTime"] // HOUR_MS * HOUR_MS)[-min(asked["limit"], 200) :]
            case "bitget":
                first_ms = max(asked["startTime"], time.time_ns() // 10**6 - 60 * 24 * HOUR_MS)
                return self._within(first_ms, asked["endTime"])[-asked["limit"] :]
            case "bitvavo":
                return self._within(asked["start"], asked["end"] + 1)[-min(asked["limit"], 1_440) :]
            case "bybit":
                return self._within(asked["start"])[: min(asked["limit"], 1_000)]
            case "cryptocom":
                return self._within(asked["start_ts"], asked["end_ts"])[-min(asked["count"], 300) :]
            case "gate":
                if time.time() - asked["from"] > 10_000 * _HOUR_S or asked["to"] - asked["from"] >= 1_000 * _HOUR_S:
                    raise pytest.importorskip("ccxt").BadRequest("Candlestick too long ago, or range too broad")
                return self._within(asked["from"] * 1_000, asked["to"] * 1_000 + 1)
            case "htx":
                return self._within(asked["from"] * 1_000, asked["from"] * 1_000 + min(asked["size"], 1_000) * HOUR_MS)
            case "kraken":
                return [each for each in self._openings_ms[-720:] if each > asked["since"] * 1_000]
            case "kucoin":
                return self._within(asked["startAt"] * 1_000, asked["endAt"] * 1_000)[-1_500:]
            case "mexc":
                return self._within(asked["startTime"], asked["endTime"])[: min(asked["limit"], 500)]
            case "okx" | "myokx":
                kept = self._openings_ms if "history-candles" in url else self._openings_ms[-1_440:]
                return [each for each in kept if asked["before"] < each < asked["after"]][-min(asked["limit"], 300) :]
            case "whitebit":
                first_ms = asked["start"] * 1_000
                return self._within(first_ms, first_ms + min(asked["limit"], 1_440) * HOUR_MS)
        raise AssertionError(f"{self._name} has no stand-in")

    def _response(self, openings_ms: list[int]) -> Any:
        def rows(order: str, unit_ms: int = 1) -> list[list[Any]]:
            return [[each // unit_ms, *(_VALUES.get(letter, "0") for letter in order)] for each in openings_ms]

        match self._name:
            case "bitget" | "okx" | "myokx":
                return {"data": rows("ohlcv")}
            case "bybit":
                return {"result": {"list": rows("ohlcv")[::-1]}}
            case "cryptocom":
                return {"result": {"data": [{"t": each, **_VALUES} for each in openings_ms]}}
            case "gate":
                return rows("-chlov", 1_000)
            case "htx":
                fields = ("id", "open", "high", "low", "close", "amount")
                return {"data": [dict(zip(fields, row, strict=True)) for row in rows("ohlcv", 1_000)[::-1]]}
            case "kraken":
                return {"result": {"BTCUSDT": rows("ohlc-v", 1_000)}}
            case "kucoin":
                return {"data": rows("ochlv", 1_000)[::-1]}
            case "whitebit":
                return {"result": rows("ochlv", 1_000)}
        return rows("ohlcv")
