"""Saves the prices of a live session to a file, so that they can be traded again with other settings."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

import numpy as np

from core.market.live.bar_feed import BarFeed
from core.market.live.listing_watch import watch_listings
from core.market.live.live_bars import LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.market_file import NAME, MarketFile
from core.market.live.opening import source_for
from core.market.live.pause import Pause
from core.market.live.quiet_period import QUIET
from core.market.live.source import MarketSource
from core.market.live.timekeeping import keeping_time
from core.model.records import Severity
from core.session.process.disk_trouble import explained
from core.session.store import Session
from core.session.store.market import live_market
from net.tasks import cancel_all

WRITE_EVERY_S = 1.0
REPORT_AGAIN_STEPS = 600
"""Missing bars of one symbol are reported once if they are fewer than this many steps apart."""


class StepWriter:
    """Writes each step to the market file once all its bars have arrived or been given up as lost."""

    def __init__(
        self, market: LiveMarket, bars: LiveBars, feed: BarFeed, file: MarketFile, warn: Callable[[str], None]
    ) -> None:
        self._symbols = market.traded.symbols
        self._bars = bars
        self._feed = feed
        self._file = file
        self._warn = warn
        self._last_unknown: dict[int, int] = {}
        if file.next_step == 0:
            known = bars.known(0, bars.first)
            unknown_since_listing = (~known).sum(axis=0) - known.argmax(axis=0)
            for symbol, count in zip(self._symbols, unknown_since_listing, strict=True):
                if count:
                    warn(f"{symbol}: {count:,} bars from before the start are unknown, and have no prices in {NAME}")

    def write(self, *, is_last: bool = False) -> None:
        """Write the steps that are ready. If `is_last`, do not wait for stalled instruments. Raises OSError."""
        bars, feed, file = self._bars, self._feed, self._file
        while True:
            step, row = file.next_step, bars.first + file.next_step
            missing = np.flatnonzero(~bars.known(row, row + 1)[0]).tolist()
            is_closing = is_last and len(missing) < len(self._symbols)
            if not all(step < feed.lost_until(at) or (is_closing and feed.is_stalled(at)) for at in missing):
                break
            bars.carry(row, row + 1)
            file.append(bars.marked(row, row + 1)[0])
            for at in missing:
                if step - self._last_unknown.get(at, -REPORT_AGAIN_STEPS) >= REPORT_AGAIN_STEPS:
                    self._warn(
                        f"{self._symbols[at]}: the exchange supplied no bar for step {step:,}; unknown bars have no "
                        f"prices in {NAME}"
                    )
                self._last_unknown[at] = step
        file.flush()


async def keep_market(session: Session) -> None:
    """Write every step of the live market, including those from before this process started, until cancelled."""
    market, pause = live_market(session), Pause(session.pause_file)
    source = source_for(market, pause)
    if avoid_closes := getattr(source, "avoid_closes", None):
        avoid_closes()
    async with keeping_time(source):
        await _keep(session, market, source, pause)


async def _keep(session: Session, market: LiveMarket, source: MarketSource, pause: Pause) -> None:
    data = market.data(session.market_folder)
    events = data.events
    assert isinstance(events, LiveBars)
    bars = events
    file = MarketFile(session.directory / NAME, market, bars.marked(data.first_priced_row, bars.first))
    listings = watch_listings(market, source, pause)
    feed = BarFeed(market, source, bars, lambda text: None, lambda: file.next_step, listings=listings)
    writer = StepWriter(market, bars, feed, file, lambda text: session.add_event(Severity.WARNING, "recorder", text))
    listening = asyncio.create_task(feed.run())
    problem = ""
    try:
        while True:
            try:
                writer.write()
                problem = ""
            except OSError as error:
                if problem != (problem := explained(error)):
                    session.add_event(
                        Severity.WARNING,
                        "recorder",
                        f"the live price history {NAME} could not be written and will be retried: {problem}",
                    )
            await QUIET.sleep(WRITE_EVERY_S)
    finally:
        await cancel_all(listening)
        with contextlib.suppress(OSError):
            writer.write(is_last=True)
        file.close()
