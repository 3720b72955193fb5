"""Decides on which bars a strategy is fitted, and which bars each model serves.

Bars have numbers that depend neither on the session nor on `--from`. A live bar's number is its opening time divided by
its length. A recording's first bar is numbered that way, and its rows count on. A model serves `refit_every` bars from
a multiple of `refit_every` on, and is fitted on the `fit_history` bars before them.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from numbers import Integral, Real
from typing import Final

import numpy as np

from core.market.events import MarketData
from core.market.layout import HISTORY
from core.strategy.api import Strategy

FIT_ATTRIBUTES: Final = ("fit_history", "refit_every")
LIVE_FIT_BARS_MAX: Final = 10_000
MODEL_ROUNDING: Final = 1e-4
"""The difference up to which two results of a fitted strategy count as equal in our extra calls. Models usually compute
in float32, whose rounding depends on the size of the batch."""
_BARS_MAX: Final = 1_000_000_000
_SPACING_ROWS: Final = 16
"""A recording's bar length is read from its first rows only, so that appending bars never moves the schedule."""
_DAY_NS: Final = 86_400 * 10**9


@dataclass(frozen=True, slots=True)
class FitTerms:
    """What a fitted strategy declares."""

    bars: int
    """Number of bars that `start` gets."""
    every: int
    """Number of bars that one model serves; 0 if there is only one fit."""


@dataclass(frozen=True, slots=True)
class FitWindow:
    """The rows `first` to `stop - 1`, on which one model is fitted. The model serves the rows from `stop` on.

    Rows before the data's first row are negative. A recording lacks them, and a live market must fetch them.
    """

    first: int
    stop: int


def fit_terms(kind: type[Strategy], *, live: bool = False) -> FitTerms | None:
    """Return the terms of a fitted strategy, or None for any other. Raises ValueError for an invalid number."""
    bars = _declared(kind, "fit_history")
    every = _declared(kind, "refit_every")
    if not bars and not every:
        return None
    if live and bars > LIVE_FIT_BARS_MAX:
        raise ValueError(
            f"the strategy's `fit_history` is {bars:,}, but a live market gives at most {LIVE_FIT_BARS_MAX:,} bars;"
            " lower it, and choose a longer --step to cover the same time"
        )
    return FitTerms(bars or _declared(kind, "history") or HISTORY, every)


def _declared(kind: type[Strategy], name: str) -> int:
    value: object = getattr(kind, name, 0)
    if not _is_number(value):
        return 0
    if not isinstance(value, Integral) or not 0 <= int(value) <= _BARS_MAX:
        raise ValueError(
            f"the strategy's `{name}` is {value!r:.30}, but must be a whole number of bars, such as 500; if it means"
            " something else, rename it"
        )
    return int(value)


def _is_number(value: object) -> bool:
    return isinstance(value, Real) and not isinstance(value, bool)


def ignored_attributes(strategy: Strategy) -> Iterator[str]:
    """Yield the fit attributes that `strategy` uses for something else, such as a method or a parameter."""
    for name in FIT_ATTRIBUTES:
        declared = getattr(type(strategy), name, None)
        if declared is not None and not _is_number(declared):
            yield name
        elif name in vars(strategy):
            own = vars(strategy)[name]
            if not _is_number(own) or own != declared:
                yield name


class FitSchedule:
    """The fits of one strategy on one market."""

    def __init__(self, terms: FitTerms, data: MarketData) -> None:
        self.terms = terms
        self._layout = data.layout
        self._first_number = first_bar_number(data)
        self._only_stop = data.layout.first_trading_row - data.steps_before
        """Where the window of a strategy without refits ends: before the bot's first bar."""

    def at_row(self, row: int) -> FitWindow:
        """Return the window of the model that serves `row`."""
        every = self.terms.every
        stop = row - (self._first_number + row) % every if every else self._only_stop
        return FitWindow(stop - self.terms.bars, stop)

    def at_step(self, step: int) -> FitWindow:
        """Return the window of the model that serves `step`. Each lap of a recording repeats the same windows."""
        return self.at_row(self._layout.row_of(step))

    def refit_rows(self, first: int, stop: int) -> range:
        """Return the rows after `first` and before `stop` at which a new model takes over."""
        every = self.terms.every
        return range(self.at_row(first).stop + every, stop, every) if every else range(0)

    def first_row(self, oldest_row: int = 0) -> int:
        """Return the first row at which trading can begin if there are no bars before `oldest_row`."""
        row = oldest_row + self.terms.bars
        return row + -(self._first_number + row) % (self.terms.every or 1)

    def first_step(self, oldest_row: int = 0) -> float:
        """Return the first step whose window has no row before `oldest_row`; infinite if there is no such step."""
        step = max(0, self.first_row(oldest_row) - self._layout.first_trading_row)
        is_reached = step < self._layout.steps_per_lap if self.terms.every else step == 0
        return step if is_reached else math.inf


def bar_length_ns(data: MarketData) -> int:
    """Return the length of a live bar, or the usual distance between a recording's first bars."""
    return data.spec.step_ms * 1_000_000 or max(1, int(statistics.mode(np.diff(data.ts_ns[:_SPACING_ROWS]))))


def first_bar_number(data: MarketData) -> int:
    """Return the number of the bar in row 0."""
    time_ns = int(data.ts_ns[0])
    length_ns = bar_length_ns(data)
    # A plain date is stored as the midnight that opens its bar. Every other time marks a bar's end.
    is_date = length_ns == _DAY_NS and not (data.spec.is_live or data.shift_ns or data.has_end_times)
    return (time_ns if is_date else time_ns - 1) // length_ns
