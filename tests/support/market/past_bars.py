"""An exchange's history of two symbols, served to the real sources with each exchange's way of paging."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray

from core.market.intervals import length_ms
from core.market.live.binance import BinanceMarket
from core.market.live.ccxt_market import CcxtMarket
from core.market.live.fits.windows import FitWindows
from core.market.live.live_bars import Bar, LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.source import MarketSource, SourceError
from core.model.market.spec import Instruments

TRADED = Instruments(("AAA", "BBB"), 0.01, 1.0)
NOWHERE = "http://127.0.0.1:1"
PAGINGS = ("native", "time range", "exclusive start", "short pages", "newest 720")


class PastBars:
    """Step `now` is running when the object is created."""

    def __init__(self, paging: str = "native", step: str = "1m", now: int = 0) -> None:
        self.paging = paging
        step_ms = length_ms(step)
        start_ms = (time.time_ns() // 10**6 // step_ms - now) * step_ms
        self.market = LiveMarket("binance", NOWHERE, step, start_ms, TRADED, "USD", 0, 0, 0.0)
        self.is_listed: Callable[[int, int], bool] = lambda instrument, step: True
        self.errors: dict[int, str] = {}
        """By instrument, the error with which every request fails."""
        self.volume = 7
        self.requests = 0

    def bar(self, instrument: int, step: int) -> Bar:
        close = 50_000 + step + 100 * instrument
        return close - 1, close + 2, close - 3, close, self.volume

    def expected(self, first: int, stop: int) -> NDArray[np.int64]:
        return np.array([[self._carried(at, step) for at in (0, 1)] for step in range(first, stop)])

    def _carried(self, instrument: int, step: int) -> Bar:
        if self.is_listed(instrument, step):
            return self.bar(instrument, step)
        while not self.is_listed(instrument, step):
            step -= 1
        close = self.bar(instrument, step)[3]
        return close, close, close, close, 0

    def windows(self) -> FitWindows:
        """Return the windows of a node that has just started."""
        return FitWindows(self.market, self.source(), LiveBars(self.expected(-10, 0)))

    def source(self) -> MarketSource:
        if self.paging == "native":
            native = BinanceMarket(NOWHERE, TRADED, self.market.step)
            native.get = self._get
            return native
        pytest.importorskip("ccxt.pro")
        source = CcxtMarket("binanceus", TRADED, self.market.step, address=NOWHERE)
        source.facts = {"markets": [{"symbol": symbol} for symbol in TRADED.symbols]}
        source._exchange.has["fetchTime"] = False
        source._exchange.feature_value = lambda *names: 100
        source._exchange.fetch_ohlcv = self.rows
        return source

    async def _get(self, path: str, params: Any) -> Any:
        if path == "time":
            return {"serverTime": time.time_ns() // 10**6}
        return await self.rows(params["symbol"], params["interval"], params["startTime"], params["limit"])

    async def rows(self, symbol: str, interval: str, since_ms: int, limit: int) -> list[list[Any]]:
        self.requests += 1
        market = self.market
        instrument = TRADED.symbols.index(symbol)
        if instrument in self.errors:
            raise SourceError(self.errors[instrument])
        first = market.step_at(since_ms)
        stop = market.step_at(time.time_ns() // 10**6) + 1
        if self.paging == "time range":
            stop = min(stop, first + limit)
        elif self.paging == "exclusive start":
            first += 1
        elif self.paging == "short pages":
            limit = min(limit, 17)
        elif self.paging == "newest 720":
            first = max(first, stop - 720)
        steps = [step for step in range(first, stop) if self.is_listed(instrument, step)]
        rows = []
        for step in steps[:limit]:
            *ticks, volume = self.bar(instrument, step)
            prices = [f"{each / 100:.2f}" for each in ticks]
            rows.append([market.opening_ms(step), *prices, volume, market.closing_ms(step) - 1])
        return rows
