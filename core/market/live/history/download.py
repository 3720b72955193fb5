"""Fills the cache with the bars that it lacks, through the sources and rate limits of a live session.

Only public requests are sent. They use the share of the rate limit that fits have, so a swarm that trades on this host
never waits for a download.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from math import ceil
from typing import Final, Protocol, TypeVar

import numpy as np

from core.market.intervals import length_ms
from core.market.live.exchange_address import parse_address
from core.market.live.fits.listed_bars import PAGE_ROWS, REVISED_ROWS
from core.market.live.history.cache import BarCache, Row, Span
from core.market.live.opening import source_of
from core.market.live.source import Listing, MarketSource, Page, RegionError, SourceError, UnknownSymbolError
from core.model.market.spec import Instruments, scaled

Result = TypeVar("Result")

PUBLISHED_MS: Final = 3_600_000
"""A bar that is still missing after this long counts as missing for good, even if no later bar exists."""
RETRIES_S: Final = (0.5, 1.0, 2.0, 4.0)
"""The pauses before a failed request is repeated, unless the exchange demands a longer one."""
WAIT_S_MAX: Final = 180.0
"""The download fails if the exchange demands a longer pause."""


class DownloadWatcher(Protocol):
    """Shows the state of a download to the user."""

    def progress(self, symbol: str, done: int, total: int) -> None:
        """Handle the start of a request. `done` and `total` count the bars of all symbols."""

    def notice(self, text: str) -> None: ...


class Download:
    """Requests the listings of a market, and then its bars. Every method raises SourceError."""

    def __init__(self, exchange: str, address: str, step: str, cache: BarCache, watcher: DownloadWatcher) -> None:
        self._exchange = exchange
        self._address = address
        self._step = step
        self._step_ms = length_ms(step)
        self._cache = cache
        self._watcher = watcher
        self._listings: tuple[Listing, ...] = ()
        self._facts: dict[str, object] = {}

    async def listings(self, symbols: Sequence[str]) -> tuple[tuple[Listing, ...], int]:
        """Return the listings and the exchange's time. An exchange that cannot be reached is not tried again."""
        source = source_of(self._exchange, self._address, step=self._step)
        try:
            self._listings = await self._patiently(partial(source.listings, symbols), retries_errors=False)
            now_ms = await self._patiently(source.clock_ms)
        finally:
            await source.close()
        self._facts = source.facts
        self._cache.store_listings(self._listings)
        return self._listings, now_ms

    async def bars(self, wanted: Span) -> None:
        """Cache the closed bars of `wanted` for the symbols that `listings` got."""
        symbols = tuple(each.symbol for each in self._listings)
        ticks = tuple(each.tick_size for each in self._listings)
        lots = tuple(each.lot_size for each in self._listings)
        units = Instruments(symbols, 0.0, 0.0, ticks, lots)
        source = source_of(self._exchange, self._address, units, self._step, facts=self._facts)
        try:
            await self._patiently(source.clock_ms)
            for at in range(len(symbols)):
                await self._check_cache(source, at)
            missing = [(at, span) for at, symbol in enumerate(symbols) for span in self._cache.missing(symbol, wanted)]
            total_ms = sum(span.length_ms for _, span in missing)
            done_ms = 0
            for at, span in missing:
                cursor_ms = span.first_ms
                while cursor_ms < span.stop_ms:
                    done = (done_ms + cursor_ms - span.first_ms) // self._step_ms
                    self._watcher.progress(symbols[at], done, total_ms // self._step_ms)
                    reached_ms = self._store(at, cursor_ms, await self._page(source, at, cursor_ms), source)
                    if reached_ms <= cursor_ms:
                        break
                    cursor_ms = reached_ms
                done_ms += span.length_ms
        finally:
            await source.close()

    async def _check_cache(self, source: MarketSource, instrument: int) -> None:
        """Renew the newest cached bars, and drop the symbol's cache if the exchange now has another history.

        That happens when `tradetui exchange` starts again. A real exchange may merely have dropped its old bars.
        """
        symbol = self._listings[instrument].symbol
        newest = self._cache.newest(symbol, REVISED_ROWS)
        if not newest:
            self._cache.forget(symbol)
            return
        cached = newest[-1]
        page = await self._page(source, instrument, cached[0])
        listed = [row for row in self._rows(instrument, page) if row[0] == cached[0]]
        is_local = bool(self._address) and parse_address(self._address).exchange.startswith("localhost")
        if listed == [cached]:
            self._store(instrument, cached[0], page, source)
        elif listed or is_local:
            self._watcher.notice(f"the exchange's bars of {symbol} differ from the cached ones, which are dropped")
            self._cache.forget(symbol)

    async def _page(self, source: MarketSource, instrument: int, first_ms: int) -> Page:
        if wait_for_spare_budget := getattr(source, "wait_for_spare_budget", None):
            await wait_for_spare_budget()
        # Some exchanges leave out the bar at the requested time.
        return await self._patiently(partial(source.bars, instrument, max(0, first_ms - self._step_ms), PAGE_ROWS))

    def _store(self, instrument: int, first_ms: int, page: Page, source: MarketSource) -> int:
        """Cache the page that was requested for `first_ms`, and return the time up to which it is complete."""
        if any(each.opening_ms >= first_ms for each in page.bars):
            stop_ms = page.until_ms
        else:
            searched_ms = page.searched_ms or first_ms + (PAGE_ROWS - 1) * self._step_ms
            published_ms = source.clock.now_ms() - self._step_ms - PUBLISHED_MS
            stop_ms = min(searched_ms, published_ms)
        if stop_ms > first_ms:
            rows = [row for row in self._rows(instrument, page) if first_ms <= row[0] < stop_ms]
            self._cache.store(self._listings[instrument].symbol, Span(first_ms, stop_ms), rows)
        return stop_ms

    def _rows(self, instrument: int, page: Page) -> list[Row]:
        listing = self._listings[instrument]
        priced = [each for each in page.bars if each.has_prices]
        table = np.array([each.bar for each in priced], np.int64).reshape(-1, 5)
        prices = scaled(table[:, :4], listing.tick_size).tolist()
        volumes = scaled(table[:, 4], listing.lot_size).tolist()
        return [(each.opening_ms, *ohlc, volume) for each, ohlc, volume in zip(priced, prices, volumes, strict=True)]

    async def _patiently(self, request: Callable[[], Awaitable[Result]], *, retries_errors: bool = True) -> Result:
        """Send a request, and repeat it after a rate limit or, with `retries_errors`, after any other failure."""
        for retry_s in RETRIES_S:
            try:
                return await request()
            except (RegionError, UnknownSymbolError):
                raise
            except SourceError as error:
                if error.wait_s > WAIT_S_MAX or not (error.wait_s or retries_errors):
                    raise
                wait_s = max(error.wait_s, retry_s)
                self._watcher.notice(f"{error}; trying again in {ceil(wait_s)} s")
                await asyncio.sleep(wait_s)
        return await request()
