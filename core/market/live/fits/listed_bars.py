"""Pages through the bars that an exchange lists for one instrument, and keeps those of the latest fit window.

Exchanges omit bars without trades, drop old bars, choose their own page size, and may ignore the requested start. A
missing bar therefore counts as empty only after an *anchor*: an earlier bar that the exchange lists. Each request
overlaps the previous response by such a bar, so a response that skips bars is detected.
"""

from __future__ import annotations

import asyncio
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.live.live_bars import UNKNOWN_VOLUME
from core.market.live.live_market import HISTORY_ROWS, LiveMarket
from core.market.live.paging import PAGE_ROWS
from core.market.live.quiet_period import QUIET
from core.market.live.source import MarketSource, Page, SourceError

RESPONSE_S: Final = 0.2
"""The assumed time from a request to its response."""
PROBE_ROWS: Final = 64
REVISED_ROWS: Final = 32
"""This many of the newest kept bars are requested again, in case the exchange has completed or corrected them."""


class ShortHistoryError(SourceError):
    """The exchange lists no bar of a symbol at or before the start of a window."""

    def __init__(self, text: str, oldest: int | None) -> None:
        """`oldest` is the step of the oldest bar that the exchange returned; None if it returned none."""
        super().__init__(text)
        self.oldest = oldest


class ListedBars:
    """One instrument's listed bars from an anchor on. A read that fails or is cancelled keeps its progress."""

    def __init__(self, market: LiveMarket, source: MarketSource, instrument: int) -> None:
        self._market = market
        self._source = source
        self._instrument = instrument
        self.symbol = market.traded.symbols[instrument]
        self._steps: NDArray[np.int64] = np.zeros(0, np.int64)
        """The step of each kept bar, in ascending order. The first is the anchor, which has prices."""
        self._bars: NDArray[np.int64] = np.zeros((0, 5), np.int64)
        """OHLCV of each kept bar. A bar that is listed without prices has `UNKNOWN_VOLUME`."""
        self._searched = 0
        """The exchange has been asked for every step from the anchor up to this one."""

    @property
    def newest(self) -> int:
        """The step of the newest kept bar."""
        return int(self._steps[-1])

    async def find_anchor(self, first: int) -> None:
        """Replace the kept bars with one at or before step `first`. Raises ShortHistoryError or SourceError."""
        # Every symbol had a bar in the session's initial history, however long it has been halted since.
        floor = min(first, 0) - HISTORY_ROWS
        distance = PROBE_ROWS // 2
        later: list[int] = []
        while True:
            start = max(floor, first - distance)
            steps, bars = self._arrays(await self._request(start, min(2 * distance, PAGE_ROWS)))
            is_priced = bars[:, 4] != UNKNOWN_VOLUME
            anchor = np.flatnonzero(is_priced & (steps <= first))[-1:]
            if anchor.size:
                self._steps = steps[anchor]
                self._bars = bars[anchor]
                self._searched = self.newest
                return
            later += steps[is_priced][:1].tolist()
            if start == floor:
                raise ShortHistoryError(
                    f"the exchange has no bars of {self.symbol} as old as the fit needs; lower `fit_history` or "
                    "`refit_every`, or leave the symbol out",
                    min(later, default=None),
                )
            distance *= 2

    async def read(self, first: int, stop: int) -> bool:
        """Fetch what is missing of the steps first..stop-1. Raises ShortHistoryError or SourceError.

        Return whether the exchange has shown that it will add no bar to these steps.
        """
        if self._steps.size and self._steps[0] <= first <= self._searched:
            settled = self._steps[self._steps <= min(self._searched, stop) - REVISED_ROWS]
            cursor = int(settled.max(initial=first))
        else:
            await self.find_anchor(first)
            cursor = self.newest
        is_final = False
        while cursor < stop:
            start = cursor - 1  # Some exchanges leave out the bar at the requested time.
            count = min(stop - start, PAGE_ROWS)
            page = await self._request(start, count)
            self._merge(page, cursor)
            self._trim(first, stop)
            is_final = bool(page.bars) and self._market.step_at(page.until_ms) >= stop
            cursor = stop if is_final else self._next_cursor(page, cursor, start + count)
            self._searched = min(cursor, stop)
        return is_final

    async def has_bar_from(self, step: int) -> bool:
        """Return whether the exchange lists a closed bar at or after `step`. Raises SourceError."""
        while step < self._market.step_at(self._source.clock.now_ms()):
            page = await self._request(step, PAGE_ROWS)
            if page.bars and self._market.step_at(page.bars[-1].opening_ms) >= step:
                return True
            step = self._next_cursor(page, step, step + PAGE_ROWS)
        return False

    def table(self, first: int, stop: int) -> NDArray[np.int64]:
        """Return the steps that were read, int64 [rows, OHLCV]. A step without a price repeats the previous close."""
        is_priced = self._bars[:, 4] != UNKNOWN_VOLUME
        latest = np.searchsorted(self._steps[is_priced], np.arange(first, stop), side="right") - 1
        table = np.outer(self._bars[is_priced][latest, 3], (1, 1, 1, 1, 0))
        rows = self._steps - first
        is_inside = rows >= 0
        table[rows[is_inside & is_priced]] = self._bars[is_inside & is_priced]
        table[rows[is_inside & ~is_priced], 4] = UNKNOWN_VOLUME
        return table

    def _next_cursor(self, page: Page, cursor: int, requested_stop: int) -> int:
        """Return the step at which the next request starts: the page's last bar, or else the end of its search."""
        if self.newest > cursor:
            return self.newest
        return max(cursor + 1, self._market.step_at(page.searched_ms) if page.searched_ms else requested_stop)

    def _merge(self, page: Page, cursor: int) -> None:
        """Replace the kept bars from step `cursor` on with those of `page`."""
        steps, bars = self._arrays(page)
        if cursor in self._steps and cursor not in steps:
            self._searched = int(self._steps[0]) - 1  # The next read starts from a new anchor.
            raise SourceError(f"the exchange's response lacks a bar of {self.symbol} that it has listed before")
        is_kept = self._steps < cursor
        is_new = steps >= cursor
        self._steps = np.concatenate([self._steps[is_kept], steps[is_new]])
        self._bars = np.concatenate([self._bars[is_kept], bars[is_new]])

    def _trim(self, first: int, stop: int) -> None:
        """Drop the bars from step `stop` on, and those before the newest anchor of step `first`."""
        anchors = np.flatnonzero((self._steps <= first) & (self._bars[:, 4] != UNKNOWN_VOLUME))
        if not anchors.size:
            self._steps = self._steps[:0]
            raise SourceError(f"the exchange has withdrawn the prices of a bar of {self.symbol}")
        kept = slice(anchors[-1], np.searchsorted(self._steps, stop))
        self._steps = self._steps[kept]
        self._bars = self._bars[kept]

    async def _request(self, start: int, count: int) -> Page:
        if wait_for_spare_budget := getattr(self._source, "wait_for_spare_budget", None):
            await wait_for_spare_budget()
        # Parsing a full page takes milliseconds, so the response should not arrive while a bar is being decided.
        await asyncio.sleep(QUIET.extend(RESPONSE_S) if QUIET.left_s(RESPONSE_S) else QUIET.left_s())
        return await self._source.bars(self._instrument, max(0, self._market.opening_ms(start)), count)

    def _arrays(self, page: Page) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """Return a page's distinct steps in ascending order, and their bars."""
        market = self._market
        offsets_ms = np.array([each.opening_ms - market.start_ms for each in page.bars], np.int64)
        if (offsets_ms % market.step_ms).any():
            raise SourceError(
                f"some past {market.step} bars of {self.symbol} do not start at regular times; lower `fit_history`"
            )
        bars = [each.bar if each.has_prices else (0, 0, 0, 0, UNKNOWN_VOLUME) for each in page.bars]
        steps, indices = np.unique(offsets_ms // market.step_ms, return_index=True)
        return steps, np.array(bars, np.int64).reshape(-1, 5)[indices]
