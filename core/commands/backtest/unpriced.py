"""Checks on samples that an instrument without a price does not change the signals of the others.

An instrument has no price before its listing, where its bars are NaN, and after its delisting, where they repeat the
last close. A strategy is refused if it shows two things on altered copies of the market:

1. It compares instruments: the others' signals change when the missing prices are filled in.
2. It does not leave out the unpriced: the others' signals change when their rows are removed.

Neither suffices alone. `np.nanmean` has the first property, and a strategy that trades row 1 has the second.
"""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.time_limits import TimeLimits
from core.market.events import DELISTED, MarketData
from core.market.files.calendars import named
from core.strategy.api import Bars, Market, Strategy, Targets, Weights
from core.strategy.runner import Sampler, StrategyRunner
from core.strategy.user.answers import EXIT_FIELDS, AnswerError, checked_answer, fields_of, in_row_order
from core.strategy.user.listings import BlankedMarket
from core.strategy.user.side_effects import signals_change_shared_state, signals_have_effects, silenced

_FIRST_SAMPLES: Final = 32
"""This many consecutive calls are checked, so that one of them is a monthly strategy's day of decision."""
_SPREAD_SAMPLES: Final = 16
_SILENT_SAMPLES_MIN: Final = 16


class UnpricedCheck:
    """A `Sampler` that checks some calls of one strategy, and passes all of them on to `sampler`."""

    def __init__(self, data: MarketData, cash: float, limits: TimeLimits, sampler: Sampler | None) -> None:
        assert data.causes is not None
        self._layout = data.layout
        self._cash = cash
        self._limits = limits
        self._sampler = sampler
        self._listing_rows = data.listing_rows()
        self._delisting_rows = len(data.causes) - (data.causes == DELISTED).sum(axis=0)
        self._last_listing_row = int(self._listing_rows.max())
        self._first_delisting_row = int(self._delisting_rows.min())
        self._counts = Counter[bool]()
        """The number of checked calls before and after the first delisting."""
        self._checked_parts: set[int] = set()
        self._copy: Callable[[Strategy], Strategy] | None = None
        self._has_shared_state = False
        self._compares = False
        self._has_tried_removal = False
        self._has_signalled = False
        self._silent_samples = 0

    def call(self, runner: StrategyRunner, market: Market, signals: Callable[[Market], Any]) -> Any:
        """Return `signals(market)`. Raises AnswerError if an unpriced instrument changes the others' signals."""
        row = self._layout.first_trading_row + market.step
        strategy = None
        if self._is_due(row, market.closes.shape[1]):
            with self._limits.one_time_costs.excused():
                strategy = self._snapshot(runner)
        result = signals(market) if self._sampler is None else self._sampler.call(runner, market, signals)
        if strategy is not None:
            with self._limits.one_time_costs.excused(), silenced():
                self._check(strategy, market, row)
        return result

    def warnings(self, name: str) -> Iterator[str]:
        if self._has_shared_state or (self._compares and not self._has_tried_removal):
            reason = "has side effects" if self._has_shared_state else "needs all instruments"
            yield (
                f"{name} {reason}, so it was not checked whether an instrument without a price changes the others'"
                " signals; compare only the rows where market.known is True"
            )

    def _is_due(self, row: int, length: int) -> bool:
        has_delisted = row >= self._first_delisting_row
        has_young = self._last_listing_row > max(0, row + 1 - length)
        is_final = row == self._layout.steps_total - 1  # The last bar only closes positions.
        if is_final or self._has_shared_state or not (has_young or has_delisted):
            return False
        part = (row - self._layout.first_trading_row) * _SPREAD_SAMPLES // self._layout.steps_per_lap
        if self._counts[has_delisted] >= _FIRST_SAMPLES and part in self._checked_parts:
            return False
        self._counts[has_delisted] += 1
        self._checked_parts.add(part)
        return True

    def _snapshot(self, runner: StrategyRunner) -> Strategy | None:
        """Return a copy of the strategy before its call, or None if further calls could leave a trace."""
        assert runner.strategy is not None
        if self._copy is None:
            self._copy = copy.deepcopy if signals_have_effects(runner.strategy) else copy.copy
            self._has_shared_state = signals_change_shared_state(runner.strategy)
        try:
            return None if self._has_shared_state else self._copy(runner.strategy)
        except Exception:  # It holds something like an open file.
            self._has_shared_state = True
            return None

    def _check(self, strategy: Strategy, market: Market, row: int) -> None:
        count, length = market.closes.shape
        blanks = np.clip(self._listing_rows - (row + 1 - length), 0, length)
        is_delisted = self._delisting_rows <= row
        is_priced = (blanks == 0) & ~is_delisted
        if not is_priced.any():
            return
        own = np.broadcast_to(np.arange(count)[:, None], (count, length))

        def stakes(sources: NDArray[np.int64], blanks: NDArray[np.int64], rows: Any = slice(None)) -> Any:
            assert self._copy is not None
            altered = _altered(market, sources[rows], blanks[rows], rows, self._cash)
            found = _stakes(_with_rows(self._copy(strategy), count, rows), altered)
            return None if found is None else found[is_priced[rows]]

        is_missing = (np.arange(length) < blanks[:, None]) | is_delisted[:, None]
        filled = np.where(is_missing, is_priced.argmax(), own), np.zeros_like(blanks)
        self._compares = self._compares or _differ(stakes(own, blanks), stakes(*filled))
        if not self._compares:
            return
        # A young instrument may rightly count already, so it is tried as if it had no price yet.
        beside = stakes(own, np.where(blanks > 0, length, 0))
        if beside is None:
            return
        without = stakes(own, blanks, np.flatnonzero(is_priced))
        if without is None:
            is_changed = is_priced.sum() > 1 and self._is_silenced(beside, stakes(*filled))
        else:
            self._has_tried_removal = True
            # Sizes such as `0.9 / len(market)` merely keep the unpriced instruments' part in cash.
            is_changed = _differ(beside, without) and _differ(beside, without * is_priced.mean())
        if is_changed:
            symbols = [market.symbols[at] for at in np.flatnonzero(~is_priced)]
            raise AnswerError(_problem(symbols, has_delisted=bool(is_delisted.any())))

    def _is_silenced(self, beside: NDArray[np.float64], filled: NDArray[np.float64] | None) -> bool:
        """Return whether a strategy that fails without some rows has so far given signals only with filled ones."""
        self._has_signalled |= bool(beside.any())
        self._silent_samples += _differ(beside, filled)
        return not self._has_signalled and self._silent_samples >= _SILENT_SAMPLES_MIN


def _problem(symbols: list[str], *, has_delisted: bool) -> str:
    cause = "bars before a listing are NaN, which spoils mean, argmax and argsort; use np.nanmean and the like, or"
    if has_delisted:
        cause = "bars after a delisting repeat the last close, and those before a listing are NaN;"
    return (
        f"the missing prices of {named(symbols)} change the signals of the other instruments: {cause} compare only the"
        f" rows where market.known is True, trade another period, or set data_reading to without={symbols[0]}"
    )


def _differ(one: NDArray[np.float64] | None, other: NDArray[np.float64] | None) -> bool:
    return one is not None and other is not None and not np.allclose(one, other, rtol=1e-5, atol=1e-7)


def _stakes(strategy: Strategy, market: Market) -> NDArray[np.float64] | None:
    """Return each signal times its size, and then which exits it has, or None if the strategy fails on `market`.

    The result is float64[instruments, agents + exits]. An exit counts as infinity, which no scaling of sizes changes.
    """
    vars(strategy).pop("_parts", None)
    try:
        result = strategy.signals(market)
        given: Any = result if isinstance(result, Targets | Weights) else Targets(result)
        values = np.array(in_row_order(given._fields[0], given[0], market.symbols, 0.0, strategy.agents), np.float64)
        answer = checked_answer(given._make((np.nan_to_num(values), *given[1:])), market.symbols, strategy.agents)
    except Exception:
        return None
    stakes = answer.signals.reshape(len(market), -1) * np.nan_to_num(answer.sizes, nan=1.0)[:, None]
    fields = fields_of(answer)
    exits = [np.where(stakes.any(axis=1) & np.isfinite(fields[name]), np.inf, 0.0) for name in EXIT_FIELDS]
    return np.column_stack([stakes, *exits])


def _with_rows(strategy: Strategy, count: int, rows: Any) -> Strategy:
    """Keep only `rows` of the strategy's arrays that have an item for each of `count` instruments."""
    for name, value in vars(strategy).items():
        if isinstance(value, np.ndarray) and value.shape[:1] == (count,):
            vars(strategy)[name] = value[rows]
    return strategy


def _altered(market: Market, sources: NDArray[np.int64], blanks: NDArray[np.int64], rows: Any, cash: float) -> Market:
    """Return the instruments `rows` of `market`, without positions, and with the bars of `_AlteredPast`."""
    past = _AlteredPast(market, sources, blanks)
    altered = Market(
        past.closes(0),
        np.array(market.symbols)[rows].tolist(),
        cash=cash,
        step=market.step,
        time_ns=int(market.time.astype(np.int64)),
        patterns=[each[rows] for each in market.patterns],
        news=market.news[rows],
        states=np.array(market.states)[sources[:, -1]].tolist(),
        past=past,
    )
    return BlankedMarket(altered, blanks) if blanks.any() else altered


@dataclass(frozen=True, slots=True)
class _AlteredPast:
    """Implements `core.strategy.api.Past` for one window of `market`, so every `count` is that window's length."""

    market: Market
    sources: NDArray[np.int64]
    """The row of `market` from which each bar is taken, int64[instruments, bars]."""
    blanks: NDArray[np.int64]
    """How many of each instrument's first bars count as unknown."""

    @property
    def available(self) -> int:
        return int(self.sources.shape[1])

    def closes(self, count: int) -> NDArray[np.float64]:
        return self._taken(self.market.closes)

    def bars(self, count: int) -> Bars:
        return Bars._make(map(self._taken, self.market.bars))

    def known(self, count: int) -> NDArray[np.bool_]:
        return self._taken(self.market.known) & self._is_listed()

    def times(self, count: int) -> NDArray[np.datetime64]:
        return self.market.times

    def columns(self, count: int) -> dict[str, NDArray[np.float64]]:
        columns = self.market.columns
        return {name: np.where(self._is_listed(), self._taken(columns[name]), np.nan) for name in columns}

    def _is_listed(self) -> NDArray[np.bool_]:
        return np.arange(self.available) >= self.blanks[:, None]

    def _taken(self, values: NDArray[Any]) -> NDArray[Any]:
        return np.take_along_axis(np.asarray(values), self.sources, axis=0)
