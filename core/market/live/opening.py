"""Fetches a live market's listings and price history once, when its session is created."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Wanted
from core.market.live.history_need import BARS_MIN, BUILT_IN_NEED, HistoryNeed
from core.market.live.live_bars import UNKNOWN_VOLUME, Bar
from core.market.live.live_market import (
    HISTORY_LEAST,
    HISTORY_ROWS,
    Continuation,
    LiveMarket,
    MarketChoice,
    first_rows,
    parse_step,
)
from core.market.live.paging import Span, past_pages
from core.market.live.pause import Pause
from core.market.live.source import Listing, MarketSource, OpenedBar, SourceError, UnknownSymbolError
from core.market.units import chosen_lots, units_for, with_fine_lots
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instruments
from core.model.market.symbols import sorted_symbols

BEHIND_MS: Final = 2_000
"""Step 0 begins at least this long ago, so that every bar before it is final."""


@dataclass(frozen=True, slots=True, eq=False)
class OpenedMarket:
    """A live market with its past bars, int64 [rows, instruments, OHLCV] in ticks and lots."""

    market: LiveMarket
    history: NDArray[np.int64]

    @property
    def bar_counts(self) -> dict[str, int]:
        """The number of past bars of each symbol, without the padding before a young symbol's first price."""
        counts = len(self.history) - first_rows(self.history)
        return dict(zip(self.market.traded.symbols, counts.tolist(), strict=True))


class _Listed(NamedTuple):
    """One instrument's past bars, oldest first. A gap between the first and `until_ms` had no trade."""

    bars: list[OpenedBar]
    until_ms: int


def source_of(
    exchange: str,
    address: str | Callable[[], str] = "",
    traded: Instruments | None = None,
    step: str = "1s",
    pause: Pause | None = None,
    facts: Mapping[str, Any] | None = None,
) -> MarketSource:
    """Return the native source for Binance Spot, or a ccxt source for another exchange. Raises SourceError."""
    if exchange == "binance":
        from core.market.live.binance import BinanceMarket

        return BinanceMarket(address, traded, step, pause, facts)
    from core.market.live.ccxt_market import CcxtMarket

    return CcxtMarket(exchange, traded, step, pause, facts, address=address() if callable(address) else address)


def source_for(market: LiveMarket, pause: Pause | None = None) -> MarketSource:
    return source_of(market.exchange, market.address, market.traded, market.step, pause, market.facts)


def open_market(
    choice: MarketChoice,
    address: str,
    step: str,
    wanted: Wanted,
    *,
    need: HistoryNeed | None = BUILT_IN_NEED,
    after: Continuation | None = None,
    history: int = 0,
) -> OpenedMarket:
    """Fetch a market's listings and history. Safe to call inside an event loop.

    `history` is the longest `Strategy.history`. Raises MarketDataError, also if the history does not meet `need`.
    """
    name = f"{choice.exchange}:{','.join(choice.symbols)}"
    try:
        with ThreadPoolExecutor(1) as thread:
            opening = _open(choice, address, step, wanted, after=after, history=history)
            opened = thread.submit(asyncio.run, opening).result()
        if need is not None and (shortage := need.shortage(opened.bar_counts, step)):
            raise ValueError(shortage)
        return opened
    except (SourceError, ValueError) as error:
        raise MarketDataError(name, str(error), "See docs/reference/markets.md") from error


async def _open(
    choice: MarketChoice, address: str, step: str, wanted: Wanted, *, after: Continuation | None, history: int
) -> OpenedMarket:
    step_ms = parse_step(step)
    source = source_of(choice.exchange, address, step=step)
    try:
        listings = await source.listings(sorted_symbols(choice.symbols))
        if check_streams := getattr(source, "check_streams", None):
            await check_streams()
        opened_ms = await source.clock_ms()
    finally:
        await source.close()
    market = LiveMarket(
        exchange=choice.exchange,
        address=address,
        step=step,
        start_ms=(opened_ms - BEHIND_MS) // step_ms * step_ms,
        traded=traded_units(listings, wanted),
        quote=listings[0].quote,
        maker_ppm=max(each.maker_ppm for each in listings),
        taker_ppm=max(each.taker_ppm for each in listings),
        notional_min=max(each.notional_min for each in listings),
        facts=source.facts,
        opened_ms=opened_ms,
    )
    count = max(HISTORY_ROWS, history)
    source = source_for(market)
    try:
        listed = [await _listed(source, market, 0, count)]
        first_start_ms = market.start_ms
        market = _aligned(market, listed[0].bars)
        if after is not None:
            market = _continued(market, after)
        if market.start_ms != first_start_ms:
            listed = []
        listed += [await _listed(source, market, at, count) for at in range(len(listed), len(listings))]
    finally:
        await source.close()
    tables = [_history(market, listing, each) for listing, each in zip(listings, listed, strict=True)]
    # A young symbol must not shorten the history of the others.
    rows = min((len(bars) for bars in tables if len(bars) >= HISTORY_LEAST), default=HISTORY_LEAST)
    rows = max(rows, history - 1)  # The nodes keep as many bars as the session starts with.
    return OpenedMarket(market, np.stack([_padded(bars[-rows:], rows) for bars in tables], axis=1))


def is_traded(exchange: str, address: str, symbol: str) -> bool:
    """Return whether an exchange still trades a symbol. Raises SourceError if it does not respond."""

    async def look_up() -> bool:
        source = source_of(exchange, address, step="1d")
        try:
            (listing,) = await source.listings([symbol])
        except UnknownSymbolError:
            return False
        finally:
            await source.close()
        return not listing.obstacle

    return asyncio.run(look_up())


def _padded(bars: NDArray[np.int64], rows: int) -> NDArray[np.int64]:
    """Extend `bars` backwards to `rows` with unknown bars that repeat the first close, as a recording does."""
    close = bars[0, 3]
    padding = np.tile((close, close, close, close, UNKNOWN_VOLUME), (rows - len(bars), 1))
    return np.concatenate([padding, bars])


def traded_units(listings: Sequence[Listing], wanted: Wanted) -> Instruments:
    """Derive the instruments' units from the exchange's tick and lot sizes.

    Raises ValueError if the symbols have different quote currencies, or if none of them is trading.
    """
    if all(listing.obstacle for listing in listings):
        raise ValueError(f"{listings[0].symbol} is not traded now at the exchange ({listings[0].obstacle})")
    quotes = sorted({listing.quote for listing in listings})
    if len(quotes) > 1:
        raise ValueError(f"the symbols are priced in {', '.join(quotes)}; a session needs a single quote currency")
    symbols = [listing.symbol for listing in listings]
    named = {symbols[at]: lot for at, lot in chosen_lots(symbols, wanted).items()}
    lots = {listing.symbol: listing.lot_size for listing in listings} | named
    ticks, chosen = [each.tick_size for each in listings], Wanted(wanted.cash, lots)
    units = units_for(symbols, ticks, [1.0] * len(symbols), list(lots.values()), chosen, lots.keys() - named.keys())
    return with_fine_lots(units, wanted.cash)


async def _listed(source: MarketSource, market: LiveMarket, instrument: int, count: int) -> _Listed:
    """Fetch what the exchange has of the `count` steps before step 0."""
    wanted = Span(max(0, market.opening_ms(-count)), market.start_ms)
    found: list[OpenedBar] = []
    until_ms = 0
    async for span, bars in past_pages(source, instrument, wanted, market.step_ms):
        if bars:
            found += bars
            until_ms = span.stop_ms
    return _Listed(found, until_ms)


def _aligned(market: LiveMarket, bars: Sequence[OpenedBar]) -> LiveMarket:
    """Return `market` with its start time moved back to the nearest time at which one of the exchange's bars opens.

    This is needed because some exchanges start their daily bars at local midnight.
    """
    newest_ms = bars[-1].opening_ms if bars else market.start_ms
    shift_ms = (market.start_ms - newest_ms) % market.step_ms
    return replace(market, start_ms=market.start_ms - shift_ms)


def _continued(market: LiveMarket, after: Continuation) -> LiveMarket:
    """Return `market` with the first undecided bar as step 0.

    Of several missed bars, a swarm decides only the last. The others therefore belong to the history.
    """
    step = min(max(-1, market.step_at(after.undecided_ms)), market.step_at(market.opened_ms))
    return replace(market, start_ms=market.opening_ms(step), origin_ms=after.origin_ms, undecided_ms=after.undecided_ms)


def _history(market: LiveMarket, listing: Listing, past: _Listed) -> NDArray[np.int64]:
    """Return one instrument's bars before step 0, int64 [rows, OHLCV]. Raises ValueError.

    A step without a bar repeats the close before it: with volume 0 if the exchange confirms that nothing traded,
    and otherwise with `UNKNOWN_VOLUME`.
    """
    if any((opened.opening_ms - market.start_ms) % market.step_ms for opened in past.bars):
        raise ValueError(
            f"the {market.step} bars of {listing.symbol} do not start at regular times that all symbols share; "
            "choose a shorter --step"
        )
    listed = {market.step_at(each.opening_ms): each.bar if each.has_prices else None for each in past.bars}
    first = min((step for step, bar in listed.items() if bar and step < 0), default=0)
    if -first < BARS_MIN:
        remedy = "choose a shorter --step, or leave it out"
        if listing.obstacle:
            remedy = f"it is not traded now ({listing.obstacle}), so leave it out"
        raise ValueError(
            f"{listing.symbol} has too short a history at the exchange: every strategy needs {BARS_MIN} bars of "
            f"{market.step}, and it has {-first}; {remedy}"
        )
    bars: list[Bar] = []
    for step in range(first, 0):
        close = bars[-1][3] if bars else 0
        is_empty = step not in listed and market.closing_ms(step) <= past.until_ms
        bars.append(listed.get(step) or (close, close, close, close, 0 if is_empty else UNKNOWN_VOLUME))
    return np.array(bars, np.int64)
