"""Requests the best quotes that a stream has not sent: Binance's `bookTicker` reports only changes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, NoReturn

from core.market.live.source import Book, BookTeller, SourceError

GATHER_S: Final = 0.1
"""Delay that lets the first events of all symbols arrive, so that one request covers them all."""
RETRY_S: Final = 5.0


class FirstQuotes:
    """Fetches an initial quote for each instrument that has had events on a connection, but no quote."""

    def __init__(self, fetch: Callable[[Sequence[int]], Awaitable[Mapping[int, Book]]], told: BookTeller) -> None:
        """`fetch` returns the current quotes of some instruments, or raises SourceError."""
        self._fetch = fetch
        self._told = told
        self._quoted: set[int] = set()
        self._wanted: set[int] = set()
        self._is_due = asyncio.Event()

    def streamed(self, instrument: int, *, is_quote: bool) -> None:
        """Record a stream event. Silent symbols are never requested, because a delisted one would fail the request."""
        if is_quote:
            self._quoted.add(instrument)
        elif instrument not in self._quoted:
            self._wanted.add(instrument)
            self._is_due.set()

    async def run(self) -> NoReturn:
        while True:
            await self._is_due.wait()
            await asyncio.sleep(GATHER_S)
            self._is_due.clear()
            wanted, self._wanted = sorted(self._wanted - self._quoted), set()
            try:
                found = await self._fetch(wanted) if wanted else {}
            except SourceError as error:  # meanwhile the gateway denies these symbols' orders for lack of a quote
                await asyncio.sleep(max(RETRY_S, error.wait_s))
                continue
            for instrument, book in found.items():
                if instrument not in self._quoted:  # a quote from the stream is newer
                    self._quoted.add(instrument)
                    self._told(instrument, *book)
