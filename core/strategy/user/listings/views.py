"""Shows a strategy a market in which some instruments have no price yet, and maps its result back to all rows."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import fields
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from core.strategy.api import Book, Market, Targets, Weights, _Columns, _Symbols
from core.strategy.user.answers import in_row_order

if TYPE_CHECKING:
    from core.strategy.inputs import AgentInputs


class View:
    """The rows that a strategy sees, in their order."""

    def __init__(
        self,
        symbols: Sequence[str],
        listed: NDArray[np.bool_],
        rows: NDArray[np.intp] | None = None,
        *,
        blanks: bool = False,
    ) -> None:
        """`rows` defaults to all instruments. With `blanks`, the prices of those that are not `listed` are NaN."""
        self.listed = listed
        self.rows = np.arange(len(listed)) if rows is None else rows
        self.symbols = _Symbols(symbols[at] for at in self.rows.tolist())
        self.unlisted = np.flatnonzero(~listed)
        self._has_all_rows = rows is None
        self._blanks = blanks
        # An omitted instrument borrows the options of the first row, which are valid and have no effect on it.
        self._sources = np.zeros(len(listed), np.intp)
        self._sources[self.rows] = np.arange(len(self.rows))

    def of(self, market: Market, closes: NDArray[np.float64] | None = None) -> Market:
        """Return `market` as the strategy sees it. `closes` are the visible closes, if they are selected already."""
        return _ViewedMarket(market, self, self.select(market.closes, is_price=True) if closes is None else closes)

    def select(self, values: NDArray[Any], *, is_price: bool = False) -> NDArray[Any]:
        """Return a read-only copy of the visible rows of `values`, whose first axis is the instrument."""
        selected: NDArray[Any] = (
            np.array(values, order="C") if self._has_all_rows else np.asarray(values).take(self.rows, 0)
        )
        if is_price and self._blanks:
            selected[self.unlisted] = math.nan
        selected.setflags(write=False)
        return selected

    def restored(self, result: Any, agents: Sequence[str] = ()) -> Any:
        """Return a strategy's result as `Targets` or `Weights` for all instruments; the first field is a new array.

        Raises AnswerError, TypeError or ValueError if the result does not fit the visible rows.
        """
        given: Any = result if isinstance(result, (Targets, Weights)) else Targets(result)
        signals = self._for_all(in_row_order(given._fields[0], given[0], self.symbols, 0.0, agents))
        if self._has_all_rows:
            return given._make((signals, *given[1:]))
        values: list[Any] = [signals]
        for name, value in zip(given._fields[1:], given[1:], strict=True):
            if isinstance(value, (float, int)) or not (isinstance(value, Mapping) or np.ndim(value)):
                values.append(value)
            else:
                values.append(self._for_all(in_row_order(name, value, self.symbols, given._field_defaults[name])))
        return given._make(values)

    def _for_all(self, values: Any) -> NDArray[np.float64]:
        numbers = np.asarray(values, np.float64)
        if len(numbers) != len(self.rows):
            raise ValueError(f"expected a value for each of {len(self.rows)} instruments, got {len(numbers)}")
        return numbers.take(self._sources, 0)


def _derived(name: str, convert: Callable[[_ViewedMarket, Any], Any]) -> Any:
    """Return a property that converts the attribute `name` of the whole market when it is first read."""

    def read(market: _ViewedMarket) -> Any:
        return convert(market, getattr(market._whole, name))

    return cached_property(read)


class _ViewedMarket(Market):
    """A market as a `View` shows it."""

    def __init__(self, whole: Market, view: View, closes: NDArray[np.float64]) -> None:
        self._whole = whole
        self._view = view
        self.symbols = view.symbols
        self.step = whole.step
        self.time = whole.time
        self._wrap = whole._wrap
        self.closes = whole._wrap(closes)

    def _same(self, value: Any) -> Any:
        return value

    def _rows(self, values: NDArray[Any]) -> NDArray[Any]:
        return self._view.select(values)

    def _prices(self, values: NDArray[Any]) -> NDArray[Any]:
        return self._view.select(values, is_price=True)

    def _window(self, values: NDArray[Any]) -> NDArray[Any]:
        return self._whole._wrap(self._prices(values))

    def _agent_inputs(self, inputs: AgentInputs) -> AgentInputs:
        from core.strategy.inputs import AgentInputs, with_listings  # imports numba, which most trials do not need

        names = (each.name for each in fields(inputs) if each.name not in ("returns", "listed"))
        arrays: dict[str, Any] = {name: self._prices(getattr(inputs, name)) for name in names}
        returns = np.ascontiguousarray(self._prices(inputs.returns.T).T)
        return with_listings(AgentInputs(returns=returns, **arrays), self._rows(self._view.listed))

    cash = _derived("cash", _same)
    equity = _derived("equity", _same)
    times = _derived("times", _same)
    positions = _derived("positions", _rows)
    news = _derived("news", _rows)
    known = _derived("known", _rows)
    inputs = _derived("inputs", _agent_inputs)
    states = _derived("states", lambda market, states: tuple(states[at] for at in market._view.rows))
    bars = _derived("bars", lambda market, bars: bars._make(map(market._window, bars)))
    indicators = _derived("indicators", lambda market, table: table._make(map(market._prices, table)))
    patterns = _derived("patterns", lambda market, forecast: forecast._make(map(market._prices, forecast)))
    columns = _derived("columns", lambda market, own: _Columns({name: market._window(own[name]) for name in own}))

    def _position_fact(self, index: int) -> NDArray[np.float64]:
        return self._rows(self._whole._position_fact(index))

    def book(self, instrument: int) -> Book:
        return self._whole.book(int(self._view.rows[instrument]))
