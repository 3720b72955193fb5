"""A gateway's stream of quotes from the simulated exchange. It is separate from the link for orders, and never cut."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from types import SimpleNamespace

from core.lab.simulation.exchange import SYMBOLS, Exchange
from core.lab.simulation.scheduler import Process
from core.lab.simulation.stop_exchange import BOOK_LOTS
from core.market.live.source import BookTeller


class QuoteSource:
    """Stands in for a `MarketSource` with a heartbeat."""

    def __init__(self, exchange: Exchange, process: Process) -> None:
        self._exchange = exchange
        self._process = process
        self.clock = SimpleNamespace(now_ms=lambda: time.time_ns() // 1_000_000)

    def book_silence_s(self, instrument: int) -> float:
        return 0.0

    async def follow_books(self, levels: int, on_book: BookTeller, on_message: Callable[[], None]) -> None:
        def receive(symbol: str, price: int) -> None:
            on_message()
            on_book(SYMBOLS.index(symbol), [(price, BOOK_LOTS)], [(price + 1, BOOK_LOTS)])

        def send(symbol: str, price: int) -> None:
            self._process.after(0.002, receive, symbol, price)

        self._exchange.quote_streams.append(send)
        for symbol, price in self._exchange.prices.items():
            send(symbol, price)
        await asyncio.Event().wait()

    async def close(self) -> None:
        """Do nothing, because the stream ends only with the simulation."""
