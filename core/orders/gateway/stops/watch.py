"""Compares the targets, and the stops that do not rest, with every quote of the venue.

Without a heartbeat, a stalled stream looks like a quiet market. Its last quote is therefore never compared with a new
level, which may have trailed past it. The book is requested from the venue instead.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Iterable, Sequence
from typing import Final

from core.exchanges.connectors.connector import Connector
from core.market.live.source import Level
from core.model.state.limits import band_ticks
from core.model.state.stops import WantedStop
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.display_quotes import UNCHANGED_S_MAX
from core.orders.gateway.exits.quotes import ExitQuotes
from core.orders.gateway.stops.findings import Keeper
from net.tasks import cancel_all

SILENCE_S: Final = 5.0
"""A watched instrument's book is requested once a stream without a heartbeat has not quoted it for this long."""
REQUEST_PAUSE_S: Final = 2.0
"""The instruments take turns with this pause, to spare the venue's rate limit."""


def is_touched(stop: WantedStop, bid: int, ask: int, band_bps: int) -> bool:
    """Return whether the middle of a quote is at or beyond a stop, or the position could be closed at a target.

    The middle of an emptied book is no price. If the spread exceeds the price band, both sides must reach the level.
    """
    if stop.is_target:
        return ask <= stop.trigger_ticks if stop.side > 0 else bid >= stop.trigger_ticks
    if stop.side * (bid + ask - 2 * stop.trigger_ticks) < 0:
        return False
    far_side = bid if stop.side > 0 else ask
    return stop.side * (far_side - stop.trigger_ticks) >= 0 or ask - bid <= 2 * band_ticks((bid + ask) // 2, band_bps)


class LevelWatch:
    """Reports each usable quote that reaches a watched level to the keeper."""

    def __init__(self, context: GatewayContext, connector: Connector, keeper: Keeper) -> None:
        assert context.quotes is not None
        self._books = context.quotes.books
        self._has_heartbeat = context.quotes.has_heartbeat
        self._guard = context.guard
        self._connector = connector
        self._keeper = keeper
        self._requests = ExitQuotes(self._books, context.feed)
        self._stops: dict[int, list[WantedStop]] = {}
        self._quoted_s: dict[int, float] = {}
        """By watched instrument, the monotonic time of its latest quote, or else of the start of its watch."""
        self._requested_s: dict[int, float] = {}
        self._task: asyncio.Task[None] | None = None

    def follow(self, levels: Iterable[WantedStop]) -> None:
        """Watch exactly these stops and targets. Call this about once per second while there are any."""
        stops: dict[int, list[WantedStop]] = {}
        for each in levels:
            stops.setdefault(each.instrument, []).append(each)
        # Reading a book delivers its deferred quotes, which are older than the new level.
        books = {at: self._books.book(at) for at in stops} if self._has_heartbeat else {}
        self._stops = stops
        self._quoted_s = {at: self._quoted_s.get(at, time.monotonic()) for at in stops}
        for at, book in books.items():
            self.on_quote(at, *book)
        if not self._has_heartbeat:
            self._request_silent_book()

    def on_quote(self, instrument: int, bids: Sequence[Level], asks: Sequence[Level]) -> None:
        stops = self._stops.get(instrument)
        if stops is None or not bids or not asks:
            return
        self._quoted_s[instrument] = time.monotonic()
        band_bps = self._guard.limits.price_band_bps
        for stop in stops:
            if is_touched(stop, bids[0][0], asks[0][0], band_bps) and self._is_open(instrument):
                self._keeper.touched(stop)

    def has_quotes(self, instrument: int) -> bool:
        """Return whether a touch of a watched instrument's level would be seen."""
        if self._has_heartbeat:
            return self._books.middle(instrument) is not None
        silence_s = time.monotonic() - self._quoted_s.get(instrument, time.monotonic())
        has_book = self._books.middle(instrument) is not None or self._books.is_quiet(instrument)
        return has_book and silence_s <= UNCHANGED_S_MAX

    async def close(self) -> None:
        self._stops = {}
        await cancel_all(self._task)

    def _is_open(self, instrument: int) -> bool:
        return self._books.is_usable(instrument) or self._books.is_quiet(instrument)

    def _request_silent_book(self) -> None:
        if self._task is not None and not self._task.done():
            return
        now_s = time.monotonic()
        silent = [at for at, quoted_s in self._quoted_s.items() if now_s - quoted_s >= SILENCE_S and self._is_open(at)]
        if silent:
            at = min(silent, key=lambda each: self._requested_s.get(each, -math.inf))
            self._requested_s[at] = now_s
            self._task = asyncio.create_task(self._request(at))

    async def _request(self, instrument: int) -> None:
        await self._requests.request(self._connector, instrument)  # The book reaches `on_quote` like a streamed one.
        await asyncio.sleep(REQUEST_PAUSE_S)
