"""Requests all the bars that an exchange has of one instrument in a span of time."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final, NamedTuple, Protocol

from core.market.live.exchange_clock import ExchangeClock
from core.market.live.source import OpenedBar, Page

PAGE_ROWS: Final = 999
"""Sources request one more bar than this, and Binance allows 1,000."""
PUBLISHED_MS: Final = 3_600_000
"""A bar that is still missing after this long counts as missing for good, even if no later bar exists."""


class Span(NamedTuple):
    """The bars that open at or after `first_ms` and before `stop_ms`."""

    first_ms: int
    stop_ms: int

    @property
    def length_ms(self) -> int:
        return self.stop_ms - self.first_ms


class BarSource(Protocol):
    """The part of a `MarketSource` that supplies past bars."""

    clock: ExchangeClock

    async def bars(self, instrument: int, from_ms: int, count: int) -> Page: ...


async def past_pages(
    source: BarSource, instrument: int, wanted: Span, step_ms: int
) -> AsyncIterator[tuple[Span, list[OpenedBar]]]:
    """Yield consecutive spans from the start of `wanted`, each with all its bars. Raises SourceError.

    The last span may pass the end of `wanted`. It ends earlier if the exchange may yet add a bar to the rest.
    """
    published_ms = source.clock.now_ms() - step_ms - PUBLISHED_MS
    complete_ms = wanted.first_ms
    cursor_ms = wanted.first_ms
    while cursor_ms < wanted.stop_ms:
        from_ms = max(0, cursor_ms - step_ms)  # Some exchanges leave out the bar at the requested time.
        page = await source.bars(instrument, from_ms, PAGE_ROWS)
        bars = [each for each in page.bars if each.opening_ms >= cursor_ms]
        # Some exchanges round the end of their search down to the start of a bar.
        searched_ms = (page.searched_ms or from_ms + PAGE_ROWS * step_ms) - step_ms
        # The cursor advances by at least one bar, whatever the response, so the loop ends.
        cursor_ms = max(cursor_ms + step_ms, page.until_ms if bars else searched_ms)
        stop_ms = cursor_ms if bars else min(cursor_ms, published_ms)
        if stop_ms > complete_ms:
            yield Span(complete_ms, stop_ms), bars
            complete_ms = stop_ms
