"""Keeps bars up to date from an exchange's stream, and fills gaps with requests."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from core.market.layout import HISTORY
from core.market.live.link import FIRST_WAIT_S, WAIT_S_MAX, keep_linked
from core.market.live.live_bars import ROWS_KEPT, Bar, LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.source import MarketSource, OpenedBar, SourceError

LOOK_S: Final = 0.1
LATE_MS: Final = 1_000
"""A stream's bar is waited for so long behind its end, then it is asked for."""
PAGE_ROWS: Final = 900


class BarFeed:
    """One connection to the exchange. Implements `BarTeller`."""

    def __init__(
        self,
        market: LiveMarket,
        source: MarketSource,
        bars: LiveBars,
        event: Callable[[str], None],
        wanted: Callable[[], int] | None = None,
        history: int = HISTORY,
    ) -> None:
        """`event` is told when the link goes, and when it is back. `wanted()` is the first step that must not be
        missing; by default it lies `history` steps back.
        """
        self._market = market
        self._source = source
        self._bars = bars
        self._event = event
        self._wanted = wanted or (lambda: self.newest_closed() - history)
        self._heard_s = 0.0
        self._changed = asyncio.Event()
        self._next = 0
        """Every step before it is there."""
        self.problem = "connecting"
        """Why nothing comes; empty while it does."""
        self.pass_on: Callable[[Callable[[Bar], None], Bar], None] = lambda take, bar: take(bar)
        """Where a fault on purpose gets at every bar, before it is taken."""

    # Time

    def now_ms(self) -> int:
        """The exchange's time, as far as it was heard."""
        return self._source.clock.now_ms()

    def newest_closed(self) -> int:
        """The last step whose bar is over."""
        return self._market.step_at(self.now_ms()) - 1

    @property
    def age_s(self) -> float:
        """Since the exchange said anything."""
        return time.monotonic() - self._heard_s if self._heard_s else 0.0

    # BarTeller

    def heard(self) -> None:
        self._heard_s = time.monotonic()
        if self.problem:
            self._event("receiving prices again" if self.problem != "connecting" else "receiving prices")
            self.problem = ""

    def closed(self, instrument: int, opened: OpenedBar) -> None:
        step = self._market.step_at(opened.opening_ms)
        # Beyond what is kept a bar would push out one that is still wanted.
        if step < self._wanted() + ROWS_KEPT:
            self.pass_on(lambda bar: self._take(step, instrument, bar), opened.bar)

    def _take(self, step: int, instrument: int, bar: Bar) -> None:
        if self._bars.put(self._bars.first + step, instrument, bar):
            self._changed.set()

    # Waiting

    def has(self, step: int) -> bool:
        """Whether everything that is wanted is there, up to and with a step."""
        return step < self._first_missing()

    def _first_missing(self) -> int:
        self._next = max(self._next, self._wanted(), 0)
        while self._bars.is_whole(self._bars.first + self._next):
            self._next += 1
        return self._next

    async def until(self, step: int, closing_ms: int) -> bool:
        """Wait for the bars up to a step, until the exchange's clock is at `closing_ms`; whether they are there."""
        while not self.has(step):
            left_s = (closing_ms - self.now_ms()) / 1e3
            if left_s <= 0.0:
                return False
            self._changed.clear()
            try:
                async with asyncio.timeout(left_s):
                    await self._changed.wait()
            except TimeoutError:
                return self.has(step)
        return True

    def woken(self) -> None:
        """Somebody else has put bars: whoever waits looks again."""
        self._changed.set()

    # The link

    async def run(self) -> None:
        """Until cancelled."""
        asking = asyncio.create_task(self._ask_forever())
        try:
            await keep_linked(lambda: self._source.follow_bars(self), self._lost)
        finally:
            asking.cancel()
            await asyncio.gather(asking, return_exceptions=True)
            await self._source.close()

    def _lost(self, reason: str) -> None:
        if self.problem != reason:
            self._event(f"no prices: {reason}")
        self.problem = reason

    async def _ask_forever(self) -> None:
        """Whatever the stream has not brought in time."""
        wait_s = LOOK_S
        while True:
            await asyncio.sleep(wait_s)
            try:
                await self._ask_for_missing()
                wait_s = LOOK_S
            except SourceError as error:
                wait_s = max(min(2 * max(wait_s, FIRST_WAIT_S), WAIT_S_MAX), error.wait_s)

    async def _ask_for_missing(self) -> None:
        last, missing = self._market.step_at(self.now_ms() - LATE_MS) - 1, self._first_missing()
        if missing > last:
            return
        last = min(last, missing + PAGE_ROWS - 1)
        for instrument in range(len(self._market.traded.symbols)):
            if any(self._bars.lacks(self._bars.first + step, instrument) for step in range(missing, last + 1)):
                await self.ask(instrument, missing, last + 1 - missing)

    async def ask(self, instrument: int, first: int, count: int) -> None:
        """Ask for so many steps of an instrument from `first` on, and take what comes. Raises SourceError."""
        page = await self._source.bars(instrument, self._market.opening_ms(first), count)
        told = {self._market.step_at(opened.opening_ms): opened for opened in page.bars}
        for step in range(first, first + count):
            if step in told:
                self.closed(instrument, told[step])
            elif self._market.closing_ms(step) <= page.until_ms:
                self._bars.put_empty(self._bars.first + step, instrument)
        self._changed.set()
