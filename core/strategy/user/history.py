"""The past bars that a strategy sees: read-only views of a window that slides over the market's data."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData, PanelEvents
from core.market.live.live_bars import LiveBars
from core.market.live.live_market import HISTORY_ROWS
from core.model.instrument_state import Cause
from core.strategy.api import Bars, Market
from net.frozen import dataclass

AHEAD: Final = "; the last column is the current step, future prices are not available"
NO_LIVE_COLUMNS: Final = (
    "the strategy reads market.columns, but a live market has no extra columns; trade a file with --data, or compute"
    " the values from market.bars"
)
_ROWS_AHEAD: Final = 256
"""Rows of a recording that are converted in advance, so that most steps only take a view."""
_INTEGERS: Final = (int, np.integer)


class HistoryError(Exception):
    """A strategy read data that it was not given."""


class _Block:
    """A cache of consecutive rows of the data, each converted only once. The last axis is time."""

    def __init__(self, data: MarketData, convert: Callable[[int, int], NDArray[Any]]) -> None:
        self._data = data
        self._convert = convert
        # One attribute, because the event loop and a strategy's thread both read and replace it.
        self._kept: tuple[int, NDArray[Any]] = (0, np.empty(0))

    def forget_from(self, row: int) -> None:
        first, values = self._kept
        self._kept = first, values[..., : max(0, row - first)]

    def rows(self, first: int, stop: int) -> NDArray[Any]:
        start, values = self._kept
        end = start + values.shape[-1]
        if first < start or stop > end:
            ahead = 0 if self._data.spec.is_live else max(_ROWS_AHEAD, (stop - first) // 8)
            until = max(stop, min(stop + ahead, self._data.layout.steps_total))
            if start <= first < end:
                values = np.concatenate([values[..., first - start :], self._convert(end, until)], axis=-1)
            else:
                values = self._convert(first, until)
            start, values = first, np.ascontiguousarray(values)
            values.flags.writeable = False
            self._kept = start, values
        return values[..., first - start : stop - start]


class BarHistory:
    """The price history for strategies. Each bar is converted from ticks and lots on first use, and then cached."""

    def __init__(self, data: MarketData) -> None:
        self._data = data
        self._closes = _Block(data, data.closes)
        self._bars = _Block(data, self._converted_bars)
        self._known = _Block(data, self._known_bars)
        self._times = _Block(data, self._bar_times)
        columns = {name: _Block(data, partial(self._column, name)) for name in data.columns}
        self._columns = None if data.spec.is_live else columns

    def forget_from(self, row: int) -> None:
        """Drop the bars from `row` on, because a live market has corrected them."""
        self._closes.forget_from(row)
        self._bars.forget_from(row)
        self._known.forget_from(row)

    def at(self, row: int) -> PastBars:
        return PastBars(self._closes, self._bars, self._times, row + 1, self._known, self._columns, self._data)

    def market(self, row: int, length: int, **inputs: Any) -> Market:
        """Return the `Market` with the `length` bars up to `row`. `inputs` are its further keyword arguments."""
        data = self._data
        past = self.at(row)
        causes = [] if data.causes is None else data.causes[row].tolist()
        states = [Cause(cause).state.value for cause in causes]
        time_ns = data.time_ns(row) - data.date_offset_ns
        return Market(past.closes(length), data.spec.symbols, time_ns=time_ns, past=past, states=states, **inputs)

    def until(self, row: int, rows: int) -> Bars:
        return self.at(row).bars(rows)

    def _bar_times(self, first: int, stop: int) -> NDArray[np.datetime64]:
        times_ns = self._data.times_ns(np.arange(first, stop)) - self._data.date_offset_ns
        return times_ns.view("datetime64[ns]")

    def _column(self, name: str, first: int, stop: int) -> NDArray[np.float64]:
        return self._data.columns[name][first:stop].T

    def _known_bars(self, first: int, stop: int) -> NDArray[np.bool_]:
        """Return whether each bar in the rows [first, stop) is known, bool[n, rows]."""
        events = self._data.events
        if isinstance(events, LiveBars):
            return events.known(first, stop).T
        if self._data.causes is not None:
            return np.logical_not(self._data.causes[first:stop].T)
        return np.ones((len(self._data.spec.instruments), stop - first), np.bool_)

    def _converted_bars(self, first: int, stop: int) -> NDArray[np.float64]:
        """Return open, high, low, close and volume of the rows [first, stop), as float64[5, instruments, rows]."""
        events, spec = self._data.events, self._data.spec
        if isinstance(events, PanelEvents):
            close = events.close[first:stop]
            if events.rest is None:
                table = np.stack([close, close, close, close, np.zeros_like(close)])
            else:
                opening, high, low, volume = events.rest[first:stop].transpose(2, 0, 1)
                table = np.stack([opening, high, low, close, volume])
        else:
            each = map(events.bars, range(first, stop))
            table = np.array([(bar.open, bar.high, bar.low, bar.close, bar.volume) for bar in each]).swapaxes(0, 1)
        return np.stack([*map(spec.price, table[:4]), spec.quantity(table[4])]).swapaxes(1, 2)


@dataclass(frozen=True, slots=True)
class PastBars:
    """The bars that are available at one step; implements `core.strategy.api.Past`."""

    close_block: _Block
    bar_block: _Block
    time_block: _Block
    available: int
    known_block: _Block
    column_blocks: dict[str, _Block] | None = None
    """None on a live market."""
    data: MarketData | None = None

    def columns(self, count: int) -> dict[str, NDArray[np.float64]]:
        if self.column_blocks is None:
            raise HistoryError(NO_LIVE_COLUMNS)
        return {name: each.rows(self.available - count, self.available) for name, each in self.column_blocks.items()}

    def closes(self, count: int) -> NDArray[np.float64]:
        return self.close_block.rows(self.available - count, self.available)

    def bars(self, count: int) -> Bars:
        return Bars._make(self.bar_block.rows(self.available - count, self.available))

    def known(self, count: int) -> NDArray[np.bool_]:
        return self.known_block.rows(self.available - count, self.available)

    def times(self, count: int) -> NDArray[np.datetime64]:
        return self.time_block.rows(self.available - count, self.available)


def market_before(data: MarketData, bars: BarHistory, cash: float) -> Market:
    """Return the `Market` with all data before the first trading step."""
    rows = data.layout.first_trading_row
    return Market(
        data.closes(data.first_priced_row, rows),
        data.spec.symbols,
        cash=cash,
        time_ns=int(data.ts_ns[rows - 1]) - data.date_offset_ns,
        past=bars.at(rows - 1),
    )


def market_for_start(before: Market, history: int) -> Market:
    """Return the last bars of `before`, from `market_before`, for `start` of a strategy that is not fitted."""
    closes = before.closes[:, -start_bars_max(history) :]
    time_ns = int(before.time.astype(np.int64))
    return Market(np.ascontiguousarray(closes), before.symbols, cash=before.cash, time_ns=time_ns, past=before._past)


def start_bars_max(history: int) -> int:
    """Return how many bars `start` gets without a fit: those that a live market fetches, or a longer `history`."""
    return max(HISTORY_ROWS, history)


class _Window(np.ndarray[Any, Any]):
    """An array of bars that raises if a slice such as `[..., -300:]` asks for more bars than it has.

    A plain array would silently return fewer. Results computed from this array are plain arrays.
    """

    length = 0
    """Length of the last axis. It stays 0 in derived views such as the transpose, whose last axis may not be time."""
    plain: NDArray[Any] | None = None
    """The same values as an ordinary array, which saves making a view at each access. None in derived views."""

    def __getitem__(self, key: Any) -> Any:
        plain = self.view(np.ndarray) if self.plain is None else self.plain
        length = self.length
        if not length:
            return plain[key]
        if isinstance(key, _INTEGERS) and plain.ndim > 1:
            return strict_window(plain[key])
        if isinstance(key, tuple):
            last = key[-1] if key and (len(key) == plain.ndim or key[0] is Ellipsis) else None
        elif plain.ndim == 1:
            last = key
        else:
            return plain[key]
        start = last.start if type(last) is slice else last
        if isinstance(start, _INTEGERS) and start < -length:
            raise HistoryError(
                f"the strategy reads {-start:,} bars back, but is given only {length:,};"
                f" set `history = {-start}` or more in its class"
            )
        try:
            return plain[key]
        except IndexError as error:
            is_ahead = isinstance(last, _INTEGERS) and last >= length
            raise IndexError(f"{error}{AHEAD if is_ahead else ''}") from None

    def __iter__(self) -> Iterator[Any]:
        """Iterate without `__getitem__`, which is several times slower, and ends each loop with an IndexError."""
        plain = self.view(np.ndarray) if self.plain is None else self.plain
        if self.length and plain.ndim > 1:
            # An array's own iterator also formats an IndexError at its end.
            return map(strict_window, map(plain.__getitem__, range(len(plain))))
        return iter(plain)

    def __array_wrap__(self, array: Any, context: Any = None, return_scalar: bool = False, /) -> Any:
        plain = array.view(np.ndarray)
        return plain if plain.ndim else plain[()]

    def __repr__(self) -> str:
        return repr(self.view(np.ndarray))

    def __str__(self) -> str:
        return str(self.view(np.ndarray))


def strict_window(values: NDArray[Any]) -> NDArray[Any]:
    """Return a view of `values` that raises HistoryError when it is indexed before its first bar."""
    window = values.view(_Window)
    window.length = values.shape[-1]
    if type(values) is np.ndarray:
        window.plain = values
    return window
