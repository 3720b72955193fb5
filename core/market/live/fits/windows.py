"""Supplies the bars of a live fit, which must be identical on every node, whenever it asks.

A window is therefore requested from the exchange's history. The bars that a node has streamed or agreed on are not
used, because a node that joins or restarts has not seen them.

A bar that the exchange omits, or that stays overdue, repeats the previous close with volume 0 and counts as known. A
symbol that the exchange no longer knows gets a constant price, which counts as unknown.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import NO_BAR, MarketData, PanelEvents
from core.market.layout import Layout
from core.market.live.bar_feed import PATIENCE_MS
from core.market.live.fits.listed_bars import ListedBars, ShortHistoryError
from core.market.live.live_bars import UNKNOWN_VOLUME, LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.source import MarketSource, SourceError, UnknownSymbolError

SILENT_PATIENCE_MS: Final = 11_000
"""The wait for a window's last bar if the symbol was silent before. By then, every source counts a bar as final."""
FIRST_RETRY_S: Final = 0.25
POLL_S_MAX: Final = 4.0
RETRY_S_MAX: Final = 30.0


class FitWindows:
    """Fetches fit windows. It keeps the latest window of each length, so that a refit requests only the new bars."""

    def __init__(self, market: LiveMarket, source: MarketSource, stored: LiveBars) -> None:
        """Only the initial history of `stored` is read, which is the same on every node."""
        self._market = market
        self._source = source
        self._stored = stored
        self._listed: dict[int, list[ListedBars]] = {}
        self._lock = asyncio.Lock()

    async def window(self, stop: int, count: int, on_problem: Callable[[str], None] | None = None) -> MarketData:
        """Return the `count` bars before step `stop`, which may be negative. Wait until the last of them is final.

        The result's rows are exactly these bars, and its `remarks` name any symbol whose bars had to be assumed.
        Raises SourceError. With `on_problem`, a failed request is reported to it and retried instead, unless the
        exchange's history is too short.
        """
        # An exchange that keeps few bars soon drops the window of a strategy that is fitted only once.
        rows = self._stored.first
        if stop == 0 and count <= rows and self._stored.known(0, rows - count + 1).any(axis=0).all():
            return window_data(self._market, self._stored.marked(rows - count, rows), stop)
        retry_s = FIRST_RETRY_S
        is_reported = False
        while True:
            try:
                async with self._lock:
                    return await self._fetch(stop - count, stop)
            except SourceError as error:
                if on_problem is None or isinstance(error, ShortHistoryError):
                    raise
                if not is_reported:
                    is_reported = True
                    on_problem(str(error))
                await asyncio.sleep(max(retry_s, error.wait_s))
                retry_s = min(2 * retry_s, RETRY_S_MAX)

    async def _fetch(self, first: int, stop: int) -> MarketData:
        count = stop - first
        if count not in self._listed:
            instruments = range(len(self._market.traded.symbols))
            self._listed[count] = [ListedBars(self._market, self._source, at) for at in instruments]
        listed = self._listed[count]
        silent, delisted = await self._read(listed, first, stop)
        table = np.empty((count, len(listed), 5), np.int64)
        for at, each in enumerate(listed):
            if each in delisted:
                table[:, at, :4] = self._stored.bars(self._stored.first - 1).close[at]
                table[:, at, 4] = UNKNOWN_VOLUME
            else:
                table[:, at] = each.table(first, stop)
            await asyncio.sleep(0)
        remarks = [f"the exchange no longer lists {each.symbol}, so the fit gets none of its bars" for each in delisted]
        if silent:
            symbols = ", ".join(each.symbol for each in silent)
            remarks.append(f"the exchange lacks the latest bars of {symbols}, so the fit assumes that nothing traded")
        return window_data(self._market, table, stop, remarks=tuple(remarks))

    async def _read(self, listed: list[ListedBars], first: int, stop: int) -> tuple[list[ListedBars], list[ListedBars]]:
        """Read until every instrument's bars are final or overdue. Return the overdue and the delisted instruments."""
        pending = list(listed)
        delisted = []
        is_published = False  # If no symbol has reached the window's end, the exchange's database may be lagging.
        poll_s = FIRST_RETRY_S
        while True:
            asked_ms = self._source.clock.now_ms()
            for each in tuple(pending):
                try:
                    if await each.read(first, stop):
                        pending.remove(each)
                        is_published = True
                except UnknownSymbolError:
                    pending.remove(each)
                    delisted.append(each)
            if all(asked_ms >= self._overdue_ms(each, stop) for each in pending):
                if is_published:
                    return pending, delisted
                await _require_later_bar(pending, stop)
                is_published = True
            await asyncio.sleep(poll_s)
            poll_s = min(2 * poll_s, POLL_S_MAX)

    def _overdue_ms(self, listed: ListedBars, stop: int) -> int:
        """Return the time from which an instrument's missing bars before step `stop` count as empty."""
        first_missing_ms = self._market.closing_ms(listed.newest + 1)
        return max(first_missing_ms + PATIENCE_MS, self._market.opening_ms(stop) + SILENT_PATIENCE_MS)


async def _require_later_bar(listed: list[ListedBars], stop: int) -> None:
    """Raise SourceError unless some instrument has a bar at or after step `stop`."""
    for each in listed:
        if await each.has_bar_from(stop):
            return
    raise SourceError("the exchange has not published the last bar of the fit's window for any symbol")


def window_data(market: LiveMarket, table: NDArray[np.int64], stop: int, remarks: tuple[str, ...] = ()) -> MarketData:
    """Return market data whose history is `table`: the bars before step `stop`, int64 [rows, instruments, OHLCV]."""
    rows = len(table)
    ends_ms = market.opening_ms(stop) + np.arange(1 - rows, 1, dtype=np.int64) * market.step_ms
    is_unknown = table[:, :, 4] == UNKNOWN_VOLUME
    rest = table[:, :, [0, 1, 2, 4]]
    rest[is_unknown, 3] = 0
    spec = market.spec
    return MarketData(
        spec=spec,
        layout=Layout(steps_total=spec.steps_total, library_rows=0, history_rows=rows),
        ts_ns=ends_ms * 1_000_000,
        events=PanelEvents(close=table[:, :, 3].copy(), rest=rest),
        causes=is_unknown.astype(np.int8) * np.int8(NO_BAR),
        remarks=remarks,
    )
