"""Saves the prices of a live session to a file, so that they can be traded again with other settings."""

from __future__ import annotations

import asyncio

from core.market.live.bar_feed import BarFeed
from core.market.live.live_bars import LiveBars
from core.market.live.market_file import NAME, MarketFile
from core.market.live.opening import source_for
from core.market.live.pause import Pause
from core.model.records import Severity
from core.runtime.disk_trouble import explained
from core.runtime.session import Session
from core.runtime.session_market import live_market

WRITE_EVERY_S = 1.0


async def keep_market(session: Session) -> None:
    """Write every step, those before this process came included, until cancelled."""
    market = live_market(session)
    events = market.data(session.market_folder).events
    assert isinstance(events, LiveBars)
    bars = events
    file = MarketFile(session.directory / NAME, market, bars.table(0, bars.first))
    source = source_for(market, Pause(session.pause_file))
    feed = BarFeed(market, source, bars, lambda text: None, lambda: file.next_step)
    listening = asyncio.create_task(feed.run())
    problem = ""
    try:
        while True:
            try:
                while bars.is_whole(bars.first + file.next_step):
                    row = bars.first + file.next_step
                    file.append(bars.table(row, row + 1)[0])
                file.flush()
                problem = ""
            except OSError as error:
                if problem != (problem := explained(error)):
                    session.add_event(
                        Severity.WARNING,
                        "recorder",
                        f"the live price history {NAME} could not be written and will be retried: {problem}",
                    )
            await asyncio.sleep(WRITE_EVERY_S)
    finally:
        listening.cancel()
        await asyncio.gather(listening, return_exceptions=True)
        file.close()
