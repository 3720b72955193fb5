"""The mid prices that the gateway reports to monitors. No order depends on them."""

from __future__ import annotations

import time
from typing import Final

from core.market.live.books import LiveBooks
from core.market.live.source import Book
from core.model.market.spec import MarketSpec

UNCHANGED_S_MAX: Final = 60.0
"""Without a heartbeat, a stalled stream looks like a quiet market, so a book this old no longer counts as current."""


class DisplayQuotes:
    def __init__(self, spec: MarketSpec, books: LiveBooks, *, has_heartbeat: bool) -> None:
        self._spec = spec
        self._books = books
        self._has_heartbeat = has_heartbeat
        self._seen: dict[int, tuple[Book, float]] = {}
        """By instrument, the latest book and the monotonic time at which it was first seen."""

    def current(self) -> dict[str, float]:
        """Return the mid price of each instrument that has a fresh quote, by symbol."""
        prices = {}
        for at, symbol in enumerate(self._spec.symbols):
            middle = self._books.middle(at)
            if middle and (self._has_heartbeat or self._unchanged_s(at) <= UNCHANGED_S_MAX):
                prices[symbol] = middle * self._spec.tick_sizes[at]
        return prices

    def _unchanged_s(self, at: int) -> float:
        book = self._books.book(at)
        now_s = time.monotonic()
        if at not in self._seen or self._seen[at][0] != book:
            self._seen[at] = (book, now_s)
        return now_s - self._seen[at][1]
