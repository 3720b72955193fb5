"""Fetches what a fitted strategy needs before its session exists: for the start's checks, and for `doctor`."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor

from core.market.events import MarketData
from core.market.live.exchange_address import parse_address
from core.market.live.fits.listed_bars import ListedBars, ShortHistoryError
from core.market.live.fits.windows import FitWindows
from core.market.live.history_need import HistoryNeed
from core.market.live.live_bars import LiveBars
from core.market.live.opening import OpenedMarket, source_for
from core.market.live.source import SourceError


async def fetch_window(opened: OpenedMarket, stop: int, count: int) -> MarketData:
    """Return the `count` bars before step `stop`, over a connection of its own. Raises SourceError."""
    source = source_for(opened.market)
    try:
        await source.clock_ms()
        return await FitWindows(opened.market, source, LiveBars(opened.history)).window(stop, count)
    finally:
        await source.close()


def fit_shortage(opened: OpenedMarket, need: HistoryNeed) -> str:
    """Describe the history that the strategy's fits lack, and the remedy; empty if they lack none.

    A node that starts just before a refit needs bars from `fit_history + refit_every` ago. If the session's initial
    history is shorter than that, the exchange is asked. Safe to call inside an event loop.
    """
    if not need.fit_bars:
        return ""
    needed = need.fit_bars + (need.refit_every or opened.market.steps_before)
    if needed <= min(opened.bar_counts.values()):
        return ""
    step = opened.market.step
    try:
        with ThreadPoolExecutor(1) as thread:
            short = thread.submit(asyncio.run, _short_symbols(opened, needed)).result()
    except SourceError as error:
        return (
            f"the exchange did not supply the {needed:,} bars of {step} that the strategy's fits need ({error}); try "
            "again, or lower `fit_history`"
        )
    if not short:
        return ""
    youngest = min(short, key=short.__getitem__)
    if opened.market.steps_before and not need.refit_every:
        return (
            f"the strategy's only fit needs the {need.fit_bars:,} bars before the bot's first start, which the "
            f"exchange does not supply for {youngest}; set `refit_every`"
        )
    terms = "`fit_history` + `refit_every`" if need.refit_every else "`fit_history`"
    alternative = f"leave out {', '.join(short)}"
    if len(short) == len(opened.bar_counts):
        alternative = "choose an exchange or a --step with more past bars"
        if parse_address(opened.market.address).exchange.startswith("localhost"):
            alternative = "give `tradetui exchange` a higher --from"
    return (
        f"{youngest} has too short a history at the exchange: {short[youngest]:,} bars of {step} were found, but the "
        f"strategy's fits need {needed:,}; lower {terms} to {short[youngest]} or less, or {alternative}"
    )


async def _short_symbols(opened: OpenedMarket, needed: int) -> dict[str, int]:
    """Return the number of past bars found for each symbol that has fewer than `needed`. Raises SourceError."""
    source = source_for(opened.market)
    short = {}
    try:
        await source.clock_ms()
        for instrument, (symbol, count) in enumerate(opened.bar_counts.items()):
            try:
                if count < needed:
                    await ListedBars(opened.market, source, instrument).find_anchor(-needed)
            except ShortHistoryError as error:
                short[symbol] = count if error.oldest is None else max(count, -error.oldest)
    finally:
        await source.close()
    return short
