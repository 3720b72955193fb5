"""Chooses the quote at which an exit is priced: the stream's, or one requested from the venue.

Without a heartbeat, a stalled subscription looks like a quiet market, and its book counts as fresh for a whole step.
So a quote that has not changed since the previous attempt, or for a whole step, is requested from the venue.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from typing import Final

from core.exchanges.connectors.connector import Connector, ConnectorError
from core.market.live.books import LiveBooks
from core.market.live.source import Book, Level
from core.model.records import Severity
from core.orders.gateway.monitors import MonitorFeed

LEVELS: Final = 5
TIMEOUT_S: Final = 2.0
REQUESTS_MAX: Final = 4
"""Most books requested for one attempt, to spare the venue's rate limit. Further instruments take turns."""


class ExitQuotes:
    """Requests the books whose stream may have stalled."""

    def __init__(self, books: LiveBooks, feed: MonitorFeed) -> None:
        self._books = books
        self._feed = feed
        self._streamed: dict[int, tuple[Level, Level]] = {}
        """By instrument, the stream's best bid and ask at the previous attempt."""
        self._requested_s: dict[int, float] = {}
        self._failing: set[int] = set()
        """The instruments whose latest request failed."""

    def note_attempt(self, instruments: Iterable[int]) -> list[int]:
        """Record the stream's quotes, and return the instruments whose books should be requested."""
        unchanged = []
        for at in instruments:
            bids, asks = self._books.book(at)
            if bids and asks:
                quote = (bids[0], asks[0])
                if self._streamed.get(at) == quote:
                    unchanged.append(at)
                self._streamed[at] = quote
            elif self._books.is_quiet(at):
                unchanged.append(at)
        unchanged.sort(key=lambda at: self._requested_s.get(at, 0.0))
        return unchanged[:REQUESTS_MAX]

    async def request(self, source: Connector, instrument: int) -> Book:
        """Return the venue's book, or the stream's if the request fails."""
        self._requested_s[instrument] = time.monotonic()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                bids, asks = await source.depth(instrument, LEVELS)
        except (ConnectorError, TimeoutError) as error:
            if not self._failing:
                reason = str(error) or "no response"
                text = f"cannot read the venue's order book ({reason}); exits use the last streamed quote"
                self._feed.event(Severity.WARNING, text)
            self._failing.add(instrument)
            return self._books.book(instrument)
        self._failing.discard(instrument)
        self._books.quoted(instrument, bids, asks)  # a price jump stops entries, whichever way the quote came
        return bids, asks
