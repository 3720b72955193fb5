"""Re-reads the exchange's listings during a session, to learn which symbols are halted or delisted."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Final, NoReturn, TypeAlias

from core.market.live.live_market import LiveMarket
from core.market.live.opening import source_of
from core.market.live.pause import Pause
from core.market.live.quiet_period import QUIET
from core.market.live.source import Listing, MarketSource, SourceError, UnknownSymbolError
from core.model.market.symbol_rules import DELISTED

BINANCE_INTERVALS_S: Final = (2.0, 60.0)
"""Seconds between requests for Binance's listings: (minimum, routine)."""
CCXT_INTERVALS_S: Final = (30.0, 900.0)
"""Like `BINANCE_INTERVALS_S`, but longer: ccxt can only download all markets, which takes seconds of processor time."""
CHECK_S: Final = 0.1
QUIET_SHARE: Final = 1 / 6
"""Fraction of the routine interval. The listings are read that often during a halt, or once a book has been unchanged
for that long."""

DOUBT_FACTOR: Final = 4
"""Back-off factor between the early readings that one persistent symptom triggers; there are three such readings."""

Listings: TypeAlias = list[Listing | None]
"""The listing of each instrument; None for a symbol that is not listed."""
Reader: TypeAlias = Callable[[list[list[str]]], Awaitable[dict[str, Listing]]]
"""Reads groups of symbols, as `read_listings` does."""


class ListingWatch:
    """Reads the symbols' trading status at a routine interval, and sooner if a caller suspects that it has changed."""

    def __init__(
        self,
        symbols: Sequence[str],
        reader: Reader,
        intervals_s: tuple[float, float] = BINANCE_INTERVALS_S,
        *,
        reads_at_start: bool = True,
        clock_s: Callable[[], float] = time.monotonic,
        on_problem: Callable[[str], None] = lambda text: None,
    ) -> None:
        self._symbols = symbols
        self._reader = reader
        self._shortest_s, self._routine_s = intervals_s
        self._clock_s = clock_s
        self._earliest_s = clock_s()
        self._due_s = clock_s() + (0.0 if reads_at_start else self._routine_s)
        self._read_s = clock_s()
        self._retry_s = self._shortest_s
        self._doubts: dict[tuple[int, str], tuple[float, float, float]] = {}
        """By (instrument, symptom): (time last seen, time it last triggered a reading, back-off)."""
        self.listings: Listings = [None] * len(symbols)
        self.obstacles = [""] * len(symbols)
        """Why each symbol is not traded (`Listing.obstacle` or `DELISTED`); empty if it is traded or unknown."""
        self.is_current = False
        """Whether the latest request for the listings succeeded."""
        self._on_problem = on_problem
        """Called with a message for the first failure in a series."""
        self.changed = asyncio.Event()
        """Set when `obstacles` changes. Whoever waits for it clears it."""
        self._has_failed = False
        self._outdated: set[int] = set()
        self._outdated_since_request: set[int] = set()
        self._delisted_due_s = 0.0
        """When delisted symbols are next checked. Each needs its own request, so only some readings include them."""

    def doubt(self, instrument: int, reason: str = "", *, may_be_back: bool = False) -> None:
        """Fetch the symbols' trading status early, because an instrument's status seems to have changed.

        `reason` names the symptom. If the same symptom persists, it triggers a fetch less and less often, and finally
        not at all. With `may_be_back`, the fetch also checks whether a delisted symbol has returned.
        """
        now_s = self._clock_s()
        given_s, read_s, wait_s = self._doubts.get((instrument, reason), (now_s, now_s, 0.0))
        if now_s - given_s > self._routine_s:
            wait_s = 0.0
        if now_s >= read_s + wait_s and DOUBT_FACTOR * wait_s < self._routine_s:
            read_s, wait_s = now_s, max(DOUBT_FACTOR * wait_s, self._shortest_s)
            self._due_s = min(self._due_s, now_s)
            if may_be_back and self.obstacles[instrument] == DELISTED:
                self._delisted_due_s = now_s
        self._doubts[instrument, reason] = now_s, read_s, wait_s

    def note_quiet(self, quiet_s: float) -> None:
        """Read the listings sooner if a book has been unchanged for `quiet_s`, because the symbol may be halted."""
        if quiet_s >= (interval_s := QUIET_SHARE * self._routine_s):
            self._due_s = min(self._due_s, self._read_s + interval_s)

    def delisted(self, instrument: int) -> None:
        """Mark a symbol as delisted at once. Call this when the exchange rejects any request for an unknown symbol."""
        if self.obstacles[instrument] != DELISTED:
            self._delisted_due_s = self._clock_s() + self._routine_s
            self.listings[instrument] = None
            self._set(instrument, DELISTED)

    def outdate(self, instrument: int) -> None:
        """Mark an instrument's trading status as outdated until it is fetched again. A running fetch does not count."""
        self._outdated.add(instrument)
        self._outdated_since_request.add(instrument)
        self._due_s = self._delisted_due_s = self._clock_s()

    def knows(self, instrument: int) -> bool:
        """Return whether the instrument's entry in `obstacles` is up to date."""
        return instrument not in self._outdated and (self.is_current or bool(self.obstacles[instrument]))

    def _set(self, instrument: int, obstacle: str) -> None:
        if obstacle != self.obstacles[instrument]:
            self.obstacles[instrument] = obstacle
            self.changed.set()
            self._doubts = {key: times for key, times in self._doubts.items() if key[0] != instrument}

    @property
    def is_due(self) -> bool:
        return self._clock_s() >= max(self._due_s, self._earliest_s)

    async def read(self) -> Listings:
        self._read_s = self._clock_s()
        self._due_s = self._read_s + self._routine_s
        self._outdated_since_request = set()
        gone = [symbol for symbol, why in zip(self._symbols, self.obstacles, strict=True) if why == DELISTED]
        groups = [[symbol for symbol in self._symbols if symbol not in gone]]
        if self._clock_s() >= self._delisted_due_s:
            groups += [[symbol] for symbol in gone]
            self._delisted_due_s = self._due_s
        try:
            found = await self._reader(groups)
        except SourceError as error:
            self.is_current = False
            self._due_s = self._earliest_s = self._clock_s() + max(self._retry_s, error.wait_s)
            self._retry_s = min(2 * self._retry_s, self._routine_s)
            if not self._has_failed:
                self._on_problem(f"cannot read the symbols' status, retrying: {error}")
            self._has_failed = True
            raise
        self.is_current, self._has_failed = True, False
        self._earliest_s, self._retry_s = self._clock_s() + self._shortest_s, self._shortest_s
        self.listings, self._outdated = list(map(found.get, self._symbols)), set(self._outdated_since_request)
        for instrument, listing in enumerate(self.listings):
            self._set(instrument, DELISTED if listing is None else listing.obstacle)
        if any(listing is not None and listing.obstacle for listing in self.listings):
            # The first bar after a halt prompts a reading too, but too late for its own step.
            self._due_s = min(self._due_s, self._read_s + QUIET_SHARE * self._routine_s)
        return self.listings

    async def run(self) -> NoReturn:
        while True:
            if self.is_due:
                with contextlib.suppress(SourceError):
                    await self.read()
            await QUIET.sleep(CHECK_S)


def watch_listings(
    market: LiveMarket,
    source: MarketSource,
    pause: Pause | None = None,
    *,
    on_problem: Callable[[str], None] = lambda text: None,
) -> ListingWatch:
    """Return the `ListingWatch` for a session's market. `source` is the process's existing market source."""
    symbols = market.traded.symbols
    if market.exchange == "binance":
        return ListingWatch(symbols, partial(read_listings, source), on_problem=on_problem)

    async def reload(groups: list[list[str]]) -> dict[str, Listing]:
        fresh = source_of(market.exchange, market.address, step=market.step, pause=pause)
        try:
            return await read_listings(fresh, groups)
        finally:
            await fresh.close()

    return ListingWatch(
        symbols, partial(_in_thread, reload), CCXT_INTERVALS_S, reads_at_start=False, on_problem=on_problem
    )


async def read_listings(source: MarketSource, groups: list[list[str]]) -> dict[str, Listing]:
    """Return the listings of the symbols that are listed, with one request per group. Raises SourceError.

    One unknown symbol fails the request for its whole group, which is then repeated without that symbol.
    """
    found: dict[str, Listing] = {}
    for group in map(list, groups):
        while group:
            try:
                found |= zip(group, await source.listings(group), strict=True)
                break
            except UnknownSymbolError as error:
                if error.symbol not in group:
                    raise
                group.remove(error.symbol)
    return found


async def _in_thread(reader: Reader, groups: list[list[str]]) -> dict[str, Listing]:
    """Run `reader` off the event loop, in a daemon thread so that a slow exchange cannot delay a shutdown."""
    result: Future[dict[str, Listing]] = Future()
    result.set_running_or_notify_cancel()

    async def work() -> None:
        try:
            result.set_result(await reader(groups))
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=lambda: asyncio.run(work()), name="listings", daemon=True).start()
    return await asyncio.wrap_future(result)
