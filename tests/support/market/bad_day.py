"""An exchange with two symbols, in virtual time, on which each symbol can be halted, slow, quiet or delisted."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import numpy as np

from core.market.live.bar_feed import BarFeed
from core.market.live.exchange_clock import ExchangeClock
from core.market.live.listing_watch import ListingWatch, read_listings
from core.market.live.live_bars import Bar, LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.source import BarTeller, Listing, OpenedBar, Page, SourceError, UnknownSymbolError
from core.model.market.spec import Instruments

SYMBOLS = ("AAA", "BBB")
HISTORY_ROWS = 400


class VirtualClock(ExchangeClock):
    error_ms = 0

    def now_ms(self) -> int:
        return int(asyncio.get_running_loop().time() * 1e3) + self.error_ms


def true_bar(step: int, instrument: int) -> Bar:
    close = 1_000 + step % 50 + 100 * instrument
    return close, close, close, close, 7


class BadDayExchange:
    """Implements `MarketSource` for any number of feeds. Step 0 begins at the first whole step after its creation."""

    settling_ms = 0

    def __init__(self, step: str = "1s", steps_ago: int = 0) -> None:
        self.clock = VirtualClock()
        """What the feeds take for the exchange's time."""
        self.true_clock = VirtualClock()
        self.facts: dict[str, Any] = {}
        traded = Instruments(SYMBOLS, 0.01, 1.0)
        step_ms = LiveMarket("binance", "", step, 0, traded, "USD", 0, 0, 0.0).step_ms
        start_ms = (self.true_clock.now_ms() // step_ms + 1 - steps_ago) * step_ms
        self.market = LiveMarket("binance", "", step, start_ms, traded, "USD", 0, 0, 0.0)
        self.has_bar: Callable[[int, int], bool] = lambda step, instrument: True
        self.delays_ms = [20, 30]
        """How long after its end a bar is streamed, by instrument."""
        self.is_streaming = True
        self.lag_ms = 0
        """How far the responses to requests lag."""
        self.memory_steps = 1 << 30
        self.statuses = ["", ""]
        """`Listing.obstacle` by instrument, or "gone"."""
        self.failing: set[int] = set()
        self.requests: list[int] = []
        self.readings = 0

    @property
    def step(self) -> int:
        """The running step."""
        return self.market.step_at(self.true_clock.now_ms())

    def halt(self, instrument: int, status: str = "BREAK") -> None:
        """Stop an instrument's bars from the running step on."""
        since, before = self.step, self.has_bar
        self.statuses[instrument] = status
        self.has_bar = lambda step, at: before(step, at) and (at != instrument or step < since)

    def resume(self, instrument: int) -> None:
        since, before = self.step, self.has_bar
        self.statuses[instrument] = ""
        self.has_bar = lambda step, at: before(step, at) or (at == instrument and step >= since)

    def feed(self, wanted: Callable[[], int] | None = None) -> tuple[BarFeed, LiveBars]:
        bars = LiveBars(np.array([[true_bar(step, at) for at in (0, 1)] for step in range(-HISTORY_ROWS, 0)]))
        clock_s = asyncio.get_running_loop().time
        listings = ListingWatch(SYMBOLS, partial(read_listings, self), clock_s=clock_s)
        return BarFeed(self.market, self, bars, lambda text: None, wanted, listings=listings), bars

    async def listings(self, symbols: Sequence[str]) -> tuple[Listing, ...]:
        self.readings += 1
        statuses = dict(zip(SYMBOLS, self.statuses, strict=True))
        for symbol in symbols:
            if statuses[symbol] == "gone":
                raise UnknownSymbolError(f"no symbol {symbol}", symbol)
        return tuple(Listing(symbol, "USD", statuses[symbol], 0.01, 1.0, 0.0, 0, 0) for symbol in symbols)

    async def bars(self, instrument: int, from_ms: int, count: int) -> Page:
        self.requests.append(instrument)
        await asyncio.sleep(0.01)
        if self.statuses[instrument] == "gone":
            raise UnknownSymbolError("no such symbol", SYMBOLS[instrument])
        if instrument in self.failing:
            raise SourceError("HTTP status 500")
        market = self.market
        running = market.step_at(self.true_clock.now_ms() - self.lag_ms - self.delays_ms[instrument])
        first = max(market.step_at(from_ms), running - self.memory_steps)
        steps = [step for step in range(first, running) if self.has_bar(step, instrument)][:count]
        bars = [OpenedBar(market.opening_ms(step), true_bar(step, instrument)) for step in steps]
        return Page(bars, market.closing_ms(steps[-1]) if steps else from_ms)

    async def follow_bars(self, teller: BarTeller) -> None:
        def send(step: int, instrument: int) -> None:
            if self.is_streaming and self.has_bar(step, instrument):
                first, high, low, close, volume = true_bar(step, instrument)
                bar = first, high, low, close, 0 if self.statuses[instrument] == "HALT" else volume
                teller.closed(instrument, OpenedBar(self.market.opening_ms(step), bar))
                teller.heard()

        while True:
            step = self.step
            await asyncio.sleep((self.market.closing_ms(step) + 1 - self.true_clock.now_ms()) / 1e3)
            for instrument, delay_ms in enumerate(self.delays_ms):
                asyncio.get_running_loop().call_later(delay_ms / 1e3, send, step, instrument)

    async def close(self) -> None: ...
