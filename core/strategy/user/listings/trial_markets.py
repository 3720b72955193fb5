"""Makes up the markets on which a strategy is tried. They hold no later prices, and do not depend on the period."""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.strategy.api import Bars, Market
from core.strategy.user.history import strict_window

_MARKETS: Final = 12
_BARS_MIN: Final = 252
_BARS_APART: Final = 23
_LATE_PRICE: Final = 100.0
_END_NS: Final = 1_704_067_200 * 10**9
"""Monday, 1 January 2024 begins a week, a month and a year, so strategies that follow the calendar act on it."""


class Sample(NamedTuple):
    market: Market
    """Its unlisted instruments have a constant price, as in a recording."""
    listed: NDArray[np.bool_]


def trial_markets(data: MarketData, history: int, cash: float) -> list[Sample]:
    """Return random walks of `data`'s instruments. In turn, all late instruments are unlisted, or one of them."""
    is_early = data.listing_rows() == 0
    late = np.flatnonzero(~is_early)
    length = max(history, _BARS_MIN)
    random = np.random.RandomState(0)  # unlike `Generator`, it gives the same numbers in every version of numpy
    returns = random.normal(0.0, 0.02, (len(is_early), length + _MARKETS * _BARS_APART))
    walks = np.where(is_early[:, None], data.closes(0, 1), _LATE_PRICE) * np.exp(returns.cumsum(axis=1))
    samples = []
    for number in range(_MARKETS):
        listed = is_early
        if number % 2:
            listed = np.arange(len(is_early)) != late[number * len(late) // _MARKETS]
        bars = slice(number * _BARS_APART, number * _BARS_APART + length)
        market = _market(data, np.where(listed[:, None], walks[:, bars], _LATE_PRICE), listed, cash)
        if data.columns:
            values = np.where(listed[:, None], 50.0 * returns[:, bars], np.nan)
            market.columns = dict.fromkeys(data.columns, values)
        samples.append(Sample(market, listed))
    return samples


def _market(data: MarketData, closes: NDArray[np.float64], listed: NDArray[np.bool_], cash: float) -> Market:
    latest = closes[:, -1] / closes[:, -2] - 1.0
    market = Market(
        closes,
        data.spec.symbols,
        cash=cash,
        time_ns=_END_NS,
        patterns=(latest, np.abs(latest), 1.0 * listed),
        news=np.sign(latest),
        past=_MadeUpPast(closes, listed),
        states=["trading" if each else "halted" for each in listed.tolist()],
    )
    market._wrap = strict_window
    return market


class _MadeUpPast:
    """Daily bars that open at the previous close."""

    def __init__(self, closes: NDArray[np.float64], listed: NDArray[np.bool_]) -> None:
        self._closes = closes
        self._listed = listed
        self.available: int = closes.shape[1]

    def closes(self, count: int) -> NDArray[np.float64]:
        return self._closes[:, -count:]

    def bars(self, count: int) -> Bars:
        closes = self.closes(count)
        opens = np.column_stack((closes[:, 0], closes[:, :-1]))
        volumes = 1e8 * np.abs(closes / opens - 1.0)
        return Bars(opens, np.maximum(opens, closes), np.minimum(opens, closes), closes, volumes)

    def times(self, count: int) -> NDArray[np.datetime64]:
        return (_END_NS + np.arange(1 - count, 1) * 86_400 * 10**9).astype("datetime64[ns]")

    def known(self, count: int) -> NDArray[np.bool_]:
        return np.broadcast_to(self._listed[:, None], (len(self._listed), count))

    def columns(self, count: int) -> dict[str, NDArray[np.float64]]:
        return {}
