"""Fetches from an exchange, once per session, everything that the session later needs offline."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Final, TypeVar

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Wanted
from core.market.errors import MarketDataError
from core.market.live.live_bars import Bar
from core.market.live.live_market import HISTORY_LEAST, HISTORY_ROWS, LiveMarket, MarketChoice, parse_step
from core.market.live.pause import Pause
from core.market.live.source import Listing, MarketSource, OpenedBar, SourceError
from core.market.spec import Instruments
from core.market.units import units_for

Answer = TypeVar("Answer")
BEHIND_MS: Final = 2_000
"""Step 0 begins so long ago at least: every bar before it is final."""
_REMEDY: Final = "See docs/live.md"


@dataclass(frozen=True, slots=True, eq=False)
class OpenedMarket:
    """A live market with its history, int64 [rows, n, 5] (`core.market.live.live_bars.Bar`)."""

    market: LiveMarket
    history: NDArray[np.int64]


def source_of(
    exchange: str,
    address: str | Callable[[], str] = "",
    traded: Instruments | None = None,
    step: str = "1s",
    pause: Pause | None = None,
    facts: Mapping[str, Any] | None = None,
) -> MarketSource:
    """Binance Spot by its own protocol, every other exchange by ccxt. Raises SourceError where there is no such one."""
    if exchange == "binance":
        from core.market.live.binance import BinanceMarket

        return BinanceMarket(address, traded, step, pause, facts)
    from core.market.live.ccxt_market import CcxtMarket

    if address:
        raise SourceError("the setting market_address only works with a host that serves the Binance Spot API")
    return CcxtMarket(exchange, traded, step, pause, facts)


def source_for(market: LiveMarket, pause: Pause | None = None) -> MarketSource:
    """Return the market source for an existing session. Raises SourceError."""
    return source_of(market.exchange, market.address, market.traded, market.step, pause, market.facts)


def open_market(choice: MarketChoice, address: str, step: str, wanted: Wanted) -> OpenedMarket:
    """Raises MarketDataError that says what the exchange has against it. May be called inside an event loop."""
    name = f"{choice.exchange}:{','.join(choice.symbols)}"
    try:
        return _beside(_open(choice, address, step, wanted))
    except (SourceError, ValueError) as error:
        raise MarketDataError(name, str(error), _REMEDY) from error


def _beside(work: Coroutine[Any, Any, Answer]) -> Answer:
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(asyncio.run, work).result()


async def _open(choice: MarketChoice, address: str, step: str, wanted: Wanted) -> OpenedMarket:
    step_ms = parse_step(step)
    source = source_of(choice.exchange, address, step=step)
    try:
        listings = await source.listings(choice.symbols)
        start_ms = (await source.clock_ms() - BEHIND_MS) // step_ms * step_ms
    finally:
        await source.close()
    market = LiveMarket(
        exchange=choice.exchange,
        address=address,
        step=step,
        start_ms=start_ms,
        traded=_traded(listings, wanted),
        quote=listings[0].quote,
        maker_ppm=max(each.maker_ppm for each in listings),
        taker_ppm=max(each.taker_ppm for each in listings),
        notional_min=max(each.notional_min for each in listings),
        facts=source.facts,
    )
    source = source_for(market)
    try:
        history = [await _history(source, market, at) for at in range(len(listings))]
    finally:
        await source.close()
    rows = min(map(len, history))
    return OpenedMarket(market, np.stack([bars[-rows:] for bars in history], axis=1))


def _traded(listings: Sequence[Listing], wanted: Wanted) -> Instruments:
    """In the exchange's ticks and lots. Raises ValueError for what cannot be traded together, or not now."""
    for listing in listings:
        if listing.obstacle:
            raise ValueError(f"{listing.symbol} is not traded now at the exchange ({listing.obstacle})")
    quotes = sorted({listing.quote for listing in listings})
    if len(quotes) > 1:
        raise ValueError(f"the symbols are priced in {', '.join(quotes)}; a session needs a single quote currency")
    symbols = [listing.symbol for listing in listings]
    lots = {listing.symbol: listing.lot_size for listing in listings} | dict(wanted.lots or {})
    chosen = Wanted(wanted.cash, lots)
    return units_for(symbols, [each.tick_size for each in listings], [1.0] * len(symbols), list(lots.values()), chosen)


async def _history(source: MarketSource, market: LiveMarket, instrument: int) -> NDArray[np.int64]:
    """The bars before step 0, int64 [rows, 5]. An interval without a trade repeats the close before it."""
    symbol, first = market.traded.symbols[instrument], -HISTORY_ROWS
    told: dict[int, OpenedBar] = {}
    while first < 0:
        page = await source.bars(instrument, market.opening_ms(first), -first)
        told |= {market.step_at(opened.opening_ms): opened for opened in page.bars}
        first, before = market.step_at(page.until_ms), first
        if first <= before:
            break
    known = sorted(step for step in told if step < 0)
    if not known or -known[0] < HISTORY_LEAST:
        raise ValueError(
            f"{symbol} has too short a history at the exchange: {HISTORY_LEAST} steps of {market.step} are needed"
        )
    bars: list[Bar] = []
    for step in range(known[0], 0):
        close = bars[-1][3] if bars else 0
        bars.append(told[step].bar if step in told else (close, close, close, close, 0))
    return np.array(bars, np.int64)
