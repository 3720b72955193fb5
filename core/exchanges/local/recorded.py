"""The venue's rules and recorded prices, which a backtest uses without the servers of
`core.exchanges.local.process`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from core.exchanges.local.exchange import RecordedBook
from core.exchanges.local.liquidity import Level, LiquiditySettings
from core.exchanges.local.settings import ExchangeSettings, FeeSchedule, Halt
from core.exchanges.local.stop_orders import BarPrices, StopBook
from core.market.events import Bars, MarketData
from core.market.feed import Feed
from core.model.scale import MarketScale
from core.session.settings import ConfigError, Settings, parse_halts

_ORDER_QUANTA_MAX: Final = 1 << 53
"""No order is worth this much, so a price level of this value fills any."""
_DEPTH_MAX: Final = 9e14
"""Nearly the largest depth that `LiquiditySettings` accepts."""

_DEFAULT_FEES: Final = FeeSchedule()


def exchange_settings(settings: Settings, scale: MarketScale, fees: FeeSchedule = _DEFAULT_FEES) -> ExchangeSettings:
    """Return the fees, liquidity and halts from the settings. Raises ConfigError for a halt of an untraded symbol."""
    halts = []
    for symbol, first, last in parse_halts(settings.venue_halts):
        if symbol not in scale.index:
            raise ConfigError(
                f"the setting venue_halts names the instrument {symbol}, which this session does not trade"
            )
        halts.append(Halt(scale.index[symbol], first, last))
    return ExchangeSettings(
        fees=fee_schedule(settings, fees),
        liquidity=LiquiditySettings(
            spread_bps=settings.venue_spread_bps,
            depth_per_level=_depth_per_level(settings, float(scale.quantum.step)),
            spread_ticks_min=0 if settings.beginning.may_lack_spread else 1,
        ),
        halts=tuple(halts),
    )


def _depth_per_level(settings: Settings, quantum: float) -> float:
    if settings.venue_depth_notional:
        return settings.venue_depth_notional
    if settings.default_limits == "cautious":
        return LiquiditySettings().depth_per_level
    return min(_ORDER_QUANTA_MAX * quantum, _DEPTH_MAX)


def fee_schedule(settings: Settings, default: FeeSchedule) -> FeeSchedule:
    ppm = round(settings.venue_fee_bps * 100)
    return default if settings.venue_fee_bps < 0 else FeeSchedule(ppm, ppm)


class ReplayedPrices:
    """Supplies the venue with a recording's bars for each step, and its order books if it has any."""

    def __init__(self, data: MarketData) -> None:
        self._data = data
        self._feed = Feed(data)
        self._has_depth = data.spec.has_depth
        self._last_bars: tuple[int, Bars] | None = None
        """The row that `bar` read last, with its bars."""

    def advance_to(self, step: int) -> Sequence[int]:
        """Return the closes at `step`, in ticks. Step numbers keep counting when the recording starts again."""
        if self._has_depth or step < 0:  # the feed rebuilds the books, and refuses a negative step
            self._feed.advance_to(step)
        row = self._data.layout.row_of(step)
        closes: list[int] = self._data.events.closes(row, row + 1).tolist()[0]
        return closes

    def bar(self, step: int, instrument: int) -> BarPrices | None:
        """Return an instrument's bar at `step`, or None if it is missing."""
        row = self._data.layout.row_of(step)
        if self._data.causes is not None and self._data.causes[row, instrument]:
            return None
        if self._last_bars is None or self._last_bars[0] != row:
            self._last_bars = (row, self._data.events.bars(row))
        bars = self._last_bars[1]
        return BarPrices(*(int(prices[instrument]) for prices in (bars.open, bars.high, bars.low, bars.close)))

    def triggering_steps(self, stops: StopBook, steps: range) -> Iterator[int]:
        """Yield each of `steps` whose bars reach a stop order that is still open by then."""
        for step in steps[: self._data.layout.steps_per_lap]:  # later laps repeat these bars
            if stops.triggered_by_bars(step, self.bar):
                yield step

    @property
    def recorded_book(self) -> RecordedBook | None:
        return self._book if self._has_depth else None

    def _book(self, instrument: int) -> tuple[list[Level], list[Level]]:
        book = self._feed.book(instrument)
        bids, asks = ([(int(price), int(lots)) for price, lots in side.tolist()] for side in (book.bids, book.asks))
        return bids, asks
