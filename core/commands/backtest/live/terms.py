"""What a backtest takes from a live market: its fees, its order rules, and its bars unless `--data` replaces them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from decimal import Decimal
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.exchanges.local.settings import FeeSchedule
from core.market.events import MarketData
from core.market.live.history.cache import open_cache
from core.market.live.history.paging import Span
from core.market.live.history.panel import file_panel, history_panel
from core.market.live.live_market import LiveMarket, parse_market
from core.market.live.opening import traded_units
from core.market.live.source import Listing
from core.model.market.spec import PLACES_MOST, Instruments, MarketSpec
from core.model.market.symbols import bare_symbol
from core.model.orders.rules import InstrumentRules, OrderGrid, grid_of
from core.session.settings import ConfigError, Settings

_CLOSE: Final = 4
"""The column of the close in a cached bar, which begins with its time."""
_ROUNDING_SHARE_MAX: Final = 1e-4


@dataclass(frozen=True, slots=True)
class CachedHistory:
    """The cached bars of a backtest. It names them only, so that it is cheap to send to a grid's workers."""

    file: Path
    span: Span
    start_ms: int
    """The opening time of the first bar to trade. The bars before it are the warm-up."""


@dataclass(frozen=True, slots=True)
class LiveTerms:
    """The listings of a live market, and its cached history unless the backtest reads a file."""

    listings: tuple[Listing, ...]
    """Empty if the file has none of the market's symbols, or the exchange could not be asked."""
    history: CachedHistory | None = None

    @property
    def fees(self) -> FeeSchedule:
        """The highest public fees of any symbol, as in a paper session. A rebate counts as no fee."""
        if not self.listings:
            return FeeSchedule()
        maker_ppm = max(0, *(each.maker_ppm for each in self.listings))
        return FeeSchedule(maker_ppm, max(0, *(each.taker_ppm for each in self.listings)))

    def grids(self, spec: MarketSpec) -> tuple[OrderGrid, ...]:
        """Return today's order rules for each instrument of `spec`; empty if they are unknown."""
        if not self.listings:
            return ()
        listings = {each.symbol: each for each in self.listings}
        each = enumerate(zip(spec.symbols, spec.tick_sizes, strict=True))
        return tuple(grid_of(_rules(replace(listings[name], tick_size=tick)), spec, at) for at, (name, tick) in each)

    def market_data(self, settings: Settings, recorded: MarketData | None) -> MarketData:
        """Return the market's symbols of `recorded`, or the cached bars. Raises ConfigError and MarketDataError."""
        try:
            return self._cached_bars(settings) if recorded is None else self._recorded_bars(settings, recorded)
        except ValueError as error:
            raise ConfigError(f"{settings.market}: {error}") from None

    def _recorded_bars(self, settings: Settings, recorded: MarketData) -> MarketData:
        if not self.listings:
            return recorded
        names = [bare_symbol(symbol) for symbol in recorded.spec.symbols]
        instruments = [names.index(bare_symbol(each.symbol)) for each in self.listings]
        closes = recorded.closes(0, len(recorded.ts_ns))[instruments]
        return file_panel(recorded, instruments, self._units(settings, closes))

    def _cached_bars(self, settings: Settings) -> MarketData:
        history = self.history
        assert history is not None
        with open_cache(history.file, settings.step) as cache:
            series = [cache.bars(each.symbol, history.span) for each in self.listings]
        market = LiveMarket(
            exchange=parse_market(settings.market).exchange,
            address=settings.price_address,
            step=settings.step,
            start_ms=history.start_ms,
            traded=self._units(settings, [bars[:, _CLOSE] for bars in series]),
            quote=self.listings[0].quote,
            maker_ppm=self.fees.maker_ppm,
            taker_ppm=self.fees.taker_ppm,
            notional_min=max(each.notional_min for each in self.listings),
        )
        return history_panel(market, self.listings, series)

    def _units(self, settings: Settings, closes: Iterable[NDArray[np.float64]]) -> Instruments:
        listings = [
            # A symbol that is halted today still has a history.
            replace(listing, obstacle="", tick_size=_fitting_tick(listing.tick_size, prices))
            for listing, prices in zip(self.listings, closes, strict=True)
        ]
        return traded_units(listings, settings.wanted_units)


NO_TERMS: Final = LiveTerms(())
"""Leaves a recording as it is, with the default fees and no order rules."""


def _fitting_tick(tick_size: float, closes: NDArray[np.float64]) -> float:
    """Return today's tick size, or a finer one if rounding to it would distort prices from a time of finer ticks."""
    tick = Decimal(str(tick_size))
    for _ in range(PLACES_MOST):
        ticks = closes / float(tick)
        if not np.any(np.abs(ticks - np.rint(ticks)) > _ROUNDING_SHARE_MAX * ticks):
            break
        tick /= 10
    return float(tick)


def _rules(listing: Listing) -> InstrumentRules:
    numbers = listing.tick_size, listing.lot_size, listing.quantity_min, listing.notional_min
    tick_size, lot_size, quantity_min, value_min = (Decimal(str(number)) for number in numbers)
    return InstrumentRules(tick_size=tick_size, lot_size=lot_size, quantity_min=quantity_min, value_min=value_min)
