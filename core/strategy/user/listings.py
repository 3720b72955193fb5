"""Shows a strategy NaN for the bars before an instrument's listing, and ignores its signal for such bars.

A recording repeats an instrument's first price in its earlier bars, because the books need a price for everything.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import fields
from functools import cached_property
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.files.calendars import named
from core.market.layout import HISTORY
from core.strategy.api import Bars, Forecast, Market, Targets, Weights
from core.strategy.user.answers import AnswerError, in_row_order
from core.strategy.user.tables import is_table

if TYPE_CHECKING:
    from core.strategy.inputs import AgentInputs

_REMEDY: Final = "use np.nanmean, np.nanargmax and the like, or only the rows where market.known is True"


def late_listings(data: MarketData, history: int) -> LateListings | None:
    """Return None if every instrument of a recording has a price at its first bar, and for a live market."""
    return None if data.listed(0) is None else LateListings(data, history)


class LateListings:
    """Calls a strategy on markets without the bars before each listing.

    An instrument's signal counts as 0 until its listing. So does NaN, while the strategy's window has such bars.
    """

    def __init__(self, data: MarketData, history: int) -> None:
        """`history` is the number of bars that the strategy declares, or 0."""
        self._symbols = data.spec.symbols
        self._listing_rows = data.listing_rows()
        self._latest_row = int(self._listing_rows.max())
        self._first_trading_row = data.layout.first_trading_row
        self._window_bars = max(history, HISTORY)
        self._was_ignored = np.zeros(len(self._symbols), np.bool_)
        """Whether each instrument has had a signal other than 0 before its listing."""

    def blanked(self, market: Market) -> Market:
        """Return `market` with NaN in each bar before its instrument's listing."""
        first_row = _row_of(market) + 1 - market.closes.shape[1]
        if first_row >= self._latest_row:
            return market
        return BlankedMarket(market, np.maximum(self._listing_rows - first_row, 0))

    def call(self, signals: Callable[[Market], Any], market: Market, agents: Sequence[str] = ()) -> Any:
        """Return the result of `signals` for the latest bar of `market`."""
        result = signals(self.blanked(market))
        row = _row_of(market)
        if row - self._latest_row >= self._window_bars:
            return result
        given: Any = result if isinstance(result, Targets | Weights) else Targets(result)
        try:
            values = np.array(in_row_order(given._fields[0], given[0], market.symbols, 0.0, agents), np.float64)
            by_instrument = values.reshape(len(self._symbols), len(agents) or 1)
        except (AnswerError, TypeError, ValueError):  # the caller's own check explains an invalid result
            return result
        counted = self._counted(by_instrument, np.array([row]))
        if row - self._latest_row < market.closes.shape[1] - 1 and math.isnan(counted.sum()):
            symbol = self._symbols[int(np.isnan(counted).any(axis=1).argmax())]
            raise AnswerError(
                f"signals() returned nan for {symbol}, perhaps because another instrument's bars are NaN before its"
                f" listing; {_REMEDY}"
            )
        return given._make((counted.reshape(values.shape), *given[1:]))

    def call_for_table(self, all_signals: Callable[[Market], Any], market: Market) -> Any:
        """Return the result of `all_signals`: `Targets` or `Weights` whose tables are float64[instruments, bars]."""
        given = all_signals(self.blanked(market))
        values = given[0]
        if not is_table(values):
            values = np.array(in_row_order(given._fields[0], values, market.symbols, 0.0), np.float64).reshape(-1, 1)
        stop = _row_of(market) + 1
        rows = np.arange(stop - market.closes.shape[1], stop)
        return given._make((self._counted(values, rows), *given[1:]))

    def _counted(self, signals: NDArray[np.float64], rows: NDArray[np.int64]) -> NDArray[np.float64]:
        """Return `signals`, [instruments, columns], with 0 for those that do not count at the columns' `rows`."""
        listing_rows = self._listing_rows[:, None]
        is_unlisted = rows < listing_rows
        lacks_bars = (listing_rows > 0) & (rows < listing_rows + self._window_bars)
        is_ignored = is_unlisted & (rows >= self._first_trading_row) & (np.abs(signals) > 0.0)
        self._was_ignored |= is_ignored.any(axis=1)
        return np.where(is_unlisted | (lacks_bars & np.isnan(signals)), 0.0, signals)

    def warnings(self, name: str) -> Iterator[str]:
        if symbols := [self._symbols[at] for at in np.flatnonzero(self._was_ignored)]:
            yield (
                f"{name} gave a signal for {named(symbols)} before the listing, which counted as 0; NaN wins argmax and"
                f" argsort, and len(market) counts its row; {_REMEDY}"
            )


def _row_of(market: Market) -> int:
    assert market._past is not None
    return market._past.available - 1


class BlankedMarket(Market):
    """A copy of a market in which the first `blanks[at]` bars of each instrument are NaN."""

    def __init__(self, whole: Market, blanks: NDArray[np.int64]) -> None:
        self.__dict__.update(whole.__dict__)
        self._past = whole._past
        self.time = whole.time
        self._indicators = None
        self._whole = whole
        self._blanks = {at: blanks.item(at) for at in np.flatnonzero(blanks).tolist()}
        self._is_listed = blanks < whole.closes.shape[1]
        self.closes = self._window(whole.closes)
        self.patterns = Forecast._make(map(self._if_listed, whole.patterns))

    def _window(self, values: NDArray[np.float64]) -> NDArray[np.float64]:
        copy = np.array(values, order="C")
        for at, count in self._blanks.items():
            copy[at, :count] = math.nan
        copy.flags.writeable = False
        return self._wrap(copy)

    def _if_listed(self, values: NDArray[np.float64]) -> NDArray[np.float64]:
        """Return a read-only copy of `values`, whose first axis is the instrument, with NaN for the unlisted."""
        copy = np.array(values, order="C")
        copy[~self._is_listed] = math.nan
        copy.flags.writeable = False
        return copy

    @cached_property
    def bars(self) -> Bars:
        return Bars._make(map(self._window, self._whole.bars))

    # The market of `all_signals` refuses these.
    positions = property(attrgetter("_whole.positions"))
    cash = property(attrgetter("_whole.cash"))
    _levels = property(attrgetter("_whole._levels"))
    last_exits = property(attrgetter("_whole.last_exits"))

    def _position_fact(self, index: int) -> NDArray[np.float64]:
        return self._whole._position_fact(index)

    @cached_property
    def inputs(self) -> AgentInputs:
        from core.strategy.inputs import AgentInputs  # imports numba, which most strategies do not need

        whole = self._whole.inputs
        names = (each.name for each in fields(AgentInputs) if each.name not in ("returns", "listed"))
        arrays = {name: self._if_listed(getattr(whole, name)) for name in names}
        returns = np.ascontiguousarray(self._if_listed(whole.returns.T).T)
        return AgentInputs(returns=returns, listed=None if self._is_listed.all() else self._is_listed, **arrays)
