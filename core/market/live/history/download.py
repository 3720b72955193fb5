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

from core.market.intervals import length_ms
from core.market.live.exchange_address import parse_address
from core.market.live.fits.listed_bars import REVISED_ROWS
from core.market.live.history.cache import BarCache, Row
from core.market.live.opening import source_of
from core.market.live.paging import Span, past_pages
from core.market.live.source import Listing, MarketSource, OpenedBar, Page, RegionError, SourceError, UnknownSymbolError
from core.model.market.spec import Instruments

Result = TypeVar("Result")

RETRIES_S: Final = (0.5, 1.0, 2.0, 4.0)
"""The pauses before a failed request is repeated, unless the exchange demands a longer one."""
WAIT_S_MAX: Final = 180.0
"""The download fails if the exchange demands a longer pause."""


class DownloadWatcher(Protocol):
    """Shows the state of a download to the user."""

    def progress(self, symbol: str, done: int, total: int) -> None:
        """Handle a step of the download. `done` and `total` count the bars of all symbols."""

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
        patient = _PatientSource(source, self._watcher)
        try:
            self._listings = await patient.send(partial(source.listings, symbols), retries_errors=False)
            now_ms = await patient.send(source.clock_ms)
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
        patient = _PatientSource(source, self._watcher)
        try:
            await patient.send(source.clock_ms)
            for at in range(len(symbols)):
                await self._check_cache(patient, at)
            missing = [(at, span) for at, symbol in enumerate(symbols) for span in self._cache.missing(symbol, wanted)]
            total = sum(span.length_ms for _, span in missing) // self._step_ms
            done_ms = 0
            for at, span in missing:
                self._watcher.progress(symbols[at], done_ms // self._step_ms, total)
                async for covered, bars in past_pages(patient, at, span, self._step_ms):
                    self._cache.store(symbols[at], covered, _rows(bars))
                    done_ms += min(covered.stop_ms, span.stop_ms) - covered.first_ms
                    self._watcher.progress(symbols[at], done_ms // self._step_ms, total)
        finally:
            await source.close()

    async def _check_cache(self, source: _PatientSource, instrument: int) -> None:
        """Renew the newest cached bars, and drop the symbol's cache if the exchange now has another history.

        That happens when `tradetui exchange` starts again. A real exchange may merely have dropped its old bars.
        """
        symbol = self._listings[instrument].symbol
        newest = self._cache.newest(symbol, REVISED_ROWS)
        if not newest:
            self._cache.forget(symbol)
            return
        cached = newest[-1]
        opening_ms = cached[0]
        listed: list[Row] = []
        async for covered, bars in past_pages(source, instrument, Span(opening_ms, opening_ms + 1), self._step_ms):
            rows = _rows(bars)
            listed = [row for row in rows if row[0] == opening_ms]
            if listed == [cached]:
                self._cache.store(symbol, covered, rows)
                return
        is_local = bool(self._address) and parse_address(self._address).exchange.startswith("localhost")
        if listed or is_local:
            self._watcher.notice(f"the exchange's bars of {symbol} differ from the cached ones, which are dropped")
            self._cache.forget(symbol)


def _rows(bars: Sequence[OpenedBar]) -> list[Row]:
    return [(each.opening_ms, *map(float, each.stated)) for each in bars if each.has_prices]


class _PatientSource:
    """A `BarSource` that lets more urgent requests go first, and repeats those that fail."""

    def __init__(self, source: MarketSource, watcher: DownloadWatcher) -> None:
        self._source = source
        self._watcher = watcher
        self.clock = source.clock

    async def bars(self, instrument: int, from_ms: int, count: int) -> Page:
        if wait_for_spare_budget := getattr(self._source, "wait_for_spare_budget", None):
            await wait_for_spare_budget()
        return await self.send(partial(self._source.bars, instrument, from_ms, count))

    async def send(self, request: Callable[[], Awaitable[Result]], *, retries_errors: bool = True) -> Result:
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
