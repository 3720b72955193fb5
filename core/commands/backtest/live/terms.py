"""What a backtest takes from a live market: its fees, its order rules, and its bars unless `--data` replaces them."""

from __future__ import annotations

from dataclasses import dataclass, replace
from decimal import Decimal
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.period import BARS_MIN
from core.exchanges.local.settings import FeeSchedule
from core.market.choices import Choices, parse_choices
from core.market.events import MarketData
from core.market.files.calendars import named
from core.market.files.recording import Recording
from core.market.live.history.cache import open_cache
from core.market.live.history.panel import downloaded_panel, in_units, with_every_step, with_live_layout
from core.market.live.live_market import parse_market, parse_step
from core.market.live.opening import traded_units
from core.market.live.paging import Span
from core.market.live.source import Listing
from core.model.market.errors import MarketDataError
from core.model.market.spec import PLACES_MOST, MarketSpec
from core.model.market.symbols import bare_symbol
from core.model.orders.rules import InstrumentRules, OrderGrid, grid_of
from core.session.settings import ConfigError, Settings
from core.strategy.fits.schedule import bar_length_ns

_ROUNDING_SHARE_MAX: Final = 1e-4


@dataclass(frozen=True, slots=True)
class CachedHistory:
    """The cached bars of a backtest."""

    file: Path
    span: Span
    start_ms: int
    """The opening time of the first bar to trade. The bars before it are the warm-up."""
    history_rows: int
    """The number of past bars with which a live session would start, apart from those for fits."""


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
        """Return the market's symbols of `recorded`, or the cached bars. Raises ConfigError."""
        if recorded is not None and not self.listings:
            return recorded
        try:
            if recorded is not None:
                return self._as_live(settings, recorded)
            assert self.history is not None
            data = self._as_live(settings, self._downloaded(settings, self.history))
            return with_live_layout(data, self.history.start_ms * 1_000_000, self.history.history_rows)
        except MarketDataError as error:
            raise ConfigError(str(error)) from error
        except ValueError as error:
            raise ConfigError(f"{settings.market}: {error}") from None

    def _downloaded(self, settings: Settings, history: CachedHistory) -> MarketData:
        with open_cache(history.file, settings.step) as cache:
            series = {each.symbol: cache.bars(each.symbol, history.span) for each in self.listings}
        if empty := [symbol for symbol, bars in series.items() if not len(bars)]:
            raise ValueError(
                f"the exchange has no {settings.step} bars of {named(empty)} in this period; choose another with"
                " --from and --until"
            )
        exchange = parse_market(settings.market).exchange
        recording = Recording(exchange, settings.market, wanted=replace(settings.wanted_units, steps_min=BARS_MIN))
        return downloaded_panel(series, _step_ns(settings), recording, _choices(settings))

    def _as_live(self, settings: Settings, recorded: MarketData) -> MarketData:
        names = [bare_symbol(symbol) for symbol in recorded.spec.symbols]
        instruments = [names.index(bare_symbol(each.symbol)) for each in self.listings]
        closes = recorded.closes(0, len(recorded.ts_ns))[instruments]
        listings = [
            # A symbol that is halted today still has a history.
            replace(listing, obstacle="", tick_size=_fitting_tick(listing.tick_size, prices))
            for listing, prices in zip(self.listings, closes, strict=True)
        ]
        data = in_units(recorded, instruments, traded_units(listings, settings.wanted_units))
        step_ns = _step_ns(settings)
        has_live_steps = self.history is not None or bar_length_ns(data) == step_ns
        return with_every_step(data, step_ns) if has_live_steps and _choices(settings).gaps == "absent" else data


NO_TERMS: Final = LiveTerms(())
"""Leaves a recording as it is, with the default fees and no order rules."""


def _step_ns(settings: Settings) -> int:
    return parse_step(settings.step) * 1_000_000


def _choices(settings: Settings) -> Choices:
    choices = parse_choices(settings.data_reading)
    return choices if choices.exact else parse_choices(f"gaps=absent,{settings.data_reading}")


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
