"""A strategy's view of a recording: copies of the data up to and including one step."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeAlias

import numpy as np
from numpy.typing import ArrayLike, NDArray

from core.market.events import MarketData
from core.market.feed import Step
from core.market.spec import MarketSpec
from core.state.portfolio import Portfolio
from core.strategy.inputs import AgentInputs
from core.strategy.patterns import PatternForecast
from core.strategy.tradetui import Bars, Market

Levels: TypeAlias = tuple[ArrayLike, ArrayLike]
"""An order book's bids and asks, best first; each level is a price and a quantity."""


class BarHistory:
    """Makes each bar once, when a strategy first looks at it. For one thread."""

    def __init__(self, data: MarketData) -> None:
        self._data = data
        self._made: dict[int, NDArray[np.int64]] = {}

    def forget_from(self, row: int) -> None:
        """Bars from this row on have changed."""
        self._made = {at: made for at, made in self._made.items() if at < row}

    def until(self, row: int, rows: int) -> Bars:
        """The last `rows` bars up to and with row `row` of the recording."""
        first = row + 1 - rows
        self._made = {at: made for at, made in self._made.items() if first <= at <= row}
        for at in range(first, row + 1):
            if at not in self._made:
                bars = self._data.events.bars(at)
                self._made[at] = np.stack([bars.open, bars.high, bars.low, bars.close, bars.volume])
        table = np.stack([self._made[at] for at in range(first, row + 1)], axis=1)
        spec = self._data.spec
        return Bars._make([*(spec.price(prices).T for prices in table[:4]), spec.quantity(table[4]).T])


def market_at(
    data: MarketData,
    bars: BarHistory,
    step: Step,
    history: NDArray[np.float64],
    inputs: AgentInputs | None,
    portfolio: Portfolio,
    *,
    patterns: PatternForecast | None = None,
    news: NDArray[np.float64] | None = None,
    book: Callable[[int], Levels] | None = None,
) -> Market:
    """The market at `step`, whose closes end `history` float64[n, t]. `inputs`: of them, where they are known."""
    spec = data.spec
    return Market(
        history,
        spec.symbols,
        positions=spec.quantity(portfolio.positions),
        cash=portfolio.cash * spec.quantum,
        step=step.number,
        time_ns=step.ts_ns,
        bars=partial(bars.until, data.layout.row_of(step.number), history.shape[1]),
        inputs=inputs,
        patterns=None if patterns is None else (patterns.expected_return, patterns.deviation, patterns.confidence),
        news=news,
        book=None if book is None else lambda instrument: _in_units(book(instrument), spec, instrument),
    )


def _in_units(levels: Levels, spec: MarketSpec, instrument: int) -> Levels:
    """Convert levels from ticks and lots to quote currency and units."""
    units = spec.tick_sizes[instrument], spec.lot_sizes[instrument]
    bids, asks = (np.asarray(side, np.float64).reshape(-1, 2) * units for side in levels)
    return bids, asks


def market_before(data: MarketData, bars: BarHistory, cash: float) -> Market:
    """Everything before the first trading step: what `Strategy.start` gets, the same on every node."""
    rows = data.layout.first_trading_row
    return Market(
        data.closes(0, rows),
        data.spec.symbols,
        cash=cash,
        time_ns=int(data.ts_ns[rows - 1]),
        bars=partial(bars.until, rows - 1, rows),
    )
