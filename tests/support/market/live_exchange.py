"""An in-memory exchange for a live feed to follow."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Any

from core.market.live.exchange_clock import ExchangeClock
from core.market.live.live_market import LiveMarket
from core.market.live.source import BarTeller, BookTeller, Listing, OpenedBar, Page, SourceError
from core.model.market.spec import Instruments

TRADED = Instruments(("AAA", "BBB"), 1.0, 1.0)
STEP_MS = 1_000


class Exchange:
    """Knows every bar; its stream brings what the test has it say."""

    settling_ms = 0

    def __init__(self, market: LiveMarket, untraded: frozenset[tuple[int, int]] = frozenset()) -> None:
        self.market, self.untraded = market, untraded
        self.asked: list[tuple[int, int, int, float]] = []
        """Instrument, first step, count and when."""
        self.refusal: SourceError | None = None
        self.teller: BarTeller | None = None
        self.links: list[float] = []
        self.clock = ExchangeClock()
        self.facts: dict[str, Any] = {}

    async def listings(self, symbols: Sequence[str]) -> tuple[Listing, ...]:
        raise NotImplementedError

    async def clock_ms(self) -> int:
        raise NotImplementedError

    async def bars(self, instrument: int, from_ms: int, count: int) -> Page:
        first = self.market.step_at(from_ms)
        self.asked.append((instrument, first, count, time.monotonic()))
        if self.refusal is not None:
            raise self.refusal
        steps = [step for step in range(first, first + count) if (instrument, step) not in self.untraded]
        return Page([self.bar(step, instrument) for step in steps], self.market.opening_ms(first + count))

    def bar(self, step: int, instrument: int) -> OpenedBar:
        close = 100 + step + 10 * instrument
        return OpenedBar(self.market.opening_ms(step), (close, close, close, close, 1))

    async def follow_bars(self, teller: BarTeller) -> None:
        self.links.append(time.monotonic())
        if self.refusal is not None:
            raise self.refusal
        self.teller = teller
        await asyncio.Event().wait()

    async def follow_books(self, levels: int, told: BookTeller, heard: Callable[[], None]) -> None:
        self.links.append(time.monotonic())
        heard()
        told(0, [(99, 5)], [(101, 5)])
        raise self.refusal or SourceError("cut")

    async def close(self) -> None: ...


def market_now(steps_ago: int) -> LiveMarket:
    start_ms = time.time_ns() // 1_000_000 // STEP_MS * STEP_MS - steps_ago * STEP_MS
    return LiveMarket("binance", "", "1s", start_ms, TRADED, "USD", 0, 0, 0.0)
