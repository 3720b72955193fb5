"""The market that `start` gets at a fit: a copy of the window's bars, with no reference to any other bar."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.market.events import INACTIVE, MarketData
from core.strategy.api import Bars, Market
from core.strategy.fits.schedule import FitWindow
from core.strategy.user.history import NO_LIVE_COLUMNS, BarHistory, HistoryError


@dataclass(slots=True, eq=False)
class FitBars:
    """The t bars of one fit for n instruments. It can be pickled, and implements `core.strategy.api.Past`."""

    symbols: tuple[str, ...]
    table: NDArray[np.float64]
    """Open, high, low, close and volume, float64[5, n, t]."""
    end_times: NDArray[np.datetime64]
    is_known: NDArray[np.bool_]
    own_columns: dict[str, NDArray[np.float64]] | None
    """None on a live market."""

    def market(self, cash: float) -> Market:
        """Return the argument of `start`. Its step is always 0, because steps count from a session's start."""
        time_ns = int(self.end_times[-1].astype(np.int64))
        return Market(self.closes(self.available), self.symbols, cash=cash, time_ns=time_ns, past=self)

    @property
    def available(self) -> int:
        return len(self.end_times)

    def closes(self, count: int) -> NDArray[np.float64]:
        return self.bars(count).close

    def bars(self, count: int) -> Bars:
        return Bars._make(_last(self.table, count))

    def times(self, count: int) -> NDArray[np.datetime64]:
        return _last(self.end_times, count)

    def known(self, count: int) -> NDArray[np.bool_]:
        return _last(self.is_known, count)

    def columns(self, count: int) -> dict[str, NDArray[np.float64]]:
        if self.own_columns is None:
            raise HistoryError(NO_LIVE_COLUMNS)
        return {name: _last(values, count) for name, values in self.own_columns.items()}


def _last(values: NDArray[Any], count: int) -> NDArray[Any]:
    view = values[..., -count:]
    view.flags.writeable = False
    return view


def fit_bars(data: MarketData, window: FitWindow) -> FitBars:
    """Copy the rows of `window` from `data`. Raises ValueError if the window begins before the data."""
    count = window.stop - window.first
    if window.first < 0:
        raise ValueError(f"the fit needs {count:,} bars, but the data has only {max(0, window.stop):,} before it")
    past = BarHistory(data).at(window.stop - 1)
    table = np.array(past.bars(count))
    if data.causes is not None:
        table[:, data.causes[window.first : window.stop].T == INACTIVE] = np.nan
    columns = None if data.spec.is_live else {name: each.copy() for name, each in past.columns(count).items()}
    return FitBars(
        symbols=tuple(data.spec.symbols),
        table=table,
        end_times=past.times(count).copy(),
        is_known=past.known(count).copy(),
        own_columns=columns,
    )
