"""Notices results that are valid but hardly meant: `sizes` in percent, a price as `take_profit`, a short `history`."""

from __future__ import annotations

import copy
import inspect
from collections.abc import Iterable, Iterator
from contextlib import suppress
from types import CodeType
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.strategy.api import Market, Strategy
from core.strategy.user.answers import BELOW_EVERY_PRICE, LEVERAGE_MAX, Answer, checked_answer, unset
from core.strategy.user.history import strict_window
from core.strategy.user.listings import LateListings
from core.strategy.user.side_effects import signals_have_effects, silenced
from core.strategy.user.variables import names_in

HISTORY_CHECK_STEPS: Final = frozenset(32 << doublings for doublings in range(7))
"""The numbers of steps after which a node checks the history of a strategy whose signals have never changed."""
_LENGTHS_TRIED: Final = 4
_LENGTH_MAX: Final = 10_000
_NO_LENGTHS: Final = ("__", "fit_history", "refit_every")
"""Prefixes of the attributes that cannot be the length of a window in `signals`."""
_ITEMS_MAX: Final = 16
_GAIN_MAX: Final = 10.0
"""A `take_profit` of this or more, +1,000 %, is hardly meant as a gain."""
_NEVER_MIN: Final = 999.0
"""From here on, a `take_profit` far above the price is taken to mean "never"."""
_PRICE_SHARE_MIN: Final = 0.1
"""An exit's price below this share of the close, and below 1, is hardly meant as a price."""


class ResultWatch:
    """Follows the results of one strategy."""

    def __init__(self) -> None:
        self._first_signals = b""
        self._has_changed = False
        self._take_profit: NDArray[np.float64] | None = None
        self._take_profit_problem = ""
        self._history_problem = ""
        self._sizes: NDArray[np.float64] | None = None
        self._sizes_problem = ""
        self._price_problem = ""

    def look(self, answer: Answer, market: Market) -> None:
        """Note the strategy's result at `market`. A result that repeats the previous one may be left out."""
        if not self._has_changed:
            signals = (answer.signals + 0.0).tobytes()  # adding 0 turns -0 into 0
            self._first_signals = self._first_signals or signals
            self._has_changed = signals != self._first_signals
        if answer.options is not None and answer.options.take_profit is not self._take_profit:
            self._take_profit = answer.options.take_profit
            self._check_take_profit(self._take_profit, market)
        if answer.options is not None and answer.options.has_prices and not self._price_problem:
            self._check_prices("stop_price", answer.options.stop_price, market)
            self._check_prices("target_price", answer.options.target_price, market)
        if answer.sizes is not self._sizes and not self._sizes_problem:
            self._sizes = answer.sizes
            self._check_sizes(answer.sizes)

    def _check_sizes(self, sizes: NDArray[np.float64]) -> None:
        for size in sizes.tolist():
            if size > LEVERAGE_MAX:
                self._sizes_problem = (
                    f"sets sizes={size:g}, which means {size:g} times the equity, not percent or shares; give a"
                    " fraction of equity, such as 0.5 for 50 %"
                )
                return

    def _check_prices(self, name: str, prices: NDArray[np.float64], market: Market) -> None:
        for at, price in enumerate(prices.tolist()):
            if BELOW_EVERY_PRICE < price < 1.0 and price < _PRICE_SHARE_MIN * market.closes.item(at, -1):
                self._price_problem = (
                    f"sets {name}={price:g} for {market.symbols[at]}, which looks like a fraction but means a price;"
                    " for fractions of the entry price, use stop_loss and take_profit"
                )

    def _check_take_profit(self, values: NDArray[np.float64], market: Market) -> None:
        if self._take_profit_problem or values is unset(len(values)):
            return
        for at, value in enumerate(values.tolist()):
            if value > 1.0 and _looks_like_price(value, float(market.closes[at, -1])):
                self._take_profit_problem = (
                    f"sets take_profit={value:g} for {market.symbols[at]}, which looks like a price but means a gain"
                    f" of {100 * value:,.0f} %; give a fraction of the entry price, such as 0.1 for 10 %, or use"
                    " target_price"
                )
                return

    def check_history(self, strategy: Strategy, listings: LateListings | None, markets: Iterable[Market]) -> None:
        """If the signals have never changed, find out whether more bars would change them at one of `markets`.

        A comparison with NaN is False, so an average that is longer than the history gives valid, constant signals.
        """
        if self._has_changed or self._history_problem or not self._first_signals:
            return
        if signals_have_effects(strategy):
            return
        lengths = _lengths(strategy)
        for market in markets:
            seen = market.closes.shape[1]
            for length in [each for each in lengths if each >= seen][:_LENGTHS_TRIED]:
                # A return over `length` bars needs one more close.
                longer = market._for_strategy(length + 1, strict_window)
                if longer is not None and _differ(strategy, listings, market, longer):
                    self._history_problem = (
                        f"never changed its signals on the {seen:,} bars that it sees, but would on {length + 1:,}:"
                        f" an indicator is probably NaN for lack of bars; set `history = {length + 1}` in its class"
                    )
                    return

    def warnings(self, name: str) -> Iterator[str]:
        if self._sizes_problem:
            yield f"{name} {self._sizes_problem}"
        if self._price_problem:
            yield f"{name} {self._price_problem}"
        if self._take_profit_problem:
            yield f"{name} {self._take_profit_problem}"
        if self._history_problem and not self._has_changed:
            yield f"{name} {self._history_problem}"


def _differ(strategy: Strategy, listings: LateListings | None, market: Market, longer: Market) -> bool:
    with suppress(Exception), silenced():
        return not np.array_equal(_signals(strategy, listings, market), _signals(strategy, listings, longer))
    return False


def _signals(strategy: Strategy, listings: LateListings | None, market: Market) -> NDArray[np.float64]:
    trial = copy.copy(strategy)
    vars(trial).pop("_parts", None)
    result = listings.call(trial.signals, market, trial.agents) if listings else trial.signals(market)
    return checked_answer(result, market.symbols, trial.agents).signals


def _lengths(strategy: Strategy) -> list[int]:
    """Return the integers in the strategy's attributes, methods and helpers, which may be lengths of windows."""
    classes = [kind for kind in type(strategy).__mro__ if kind not in (Strategy, object)]
    owners = [vars(strategy), *(dict(vars(kind)) for kind in classes)]
    pending: list[object] = [
        value for each in owners for name, value in each.items() if not name.startswith(_NO_LENGTHS)
    ]
    modules = {kind.__module__ for kind in classes}
    visited: set[int] = set()
    found: set[int] = set()
    while pending:
        value = pending.pop()
        if isinstance(value, int):
            found.add(value)
        elif id(value) not in visited:
            visited.add(id(value))
            pending += _parts_of(value, modules)
    return sorted(each for each in found if each <= _LENGTH_MAX)


def _looks_like_price(take_profit: float, close: float) -> bool:
    if take_profit >= _GAIN_MAX:
        return take_profit < max(_NEVER_MIN, 10 * close)
    is_round = take_profit % 0.5 == 0.0  # 2 may well mean +200 %, even at a price of 2
    return not is_round and 0.5 < take_profit / close < 2.0


def _parts_of(value: object, modules: set[str]) -> Iterable[object]:
    """Return the constants, defaults and globals that `value` refers to. Functions of other modules are skipped."""
    if isinstance(value, CodeType):
        return value.co_consts
    if isinstance(value, (tuple, list)):
        return value[:_ITEMS_MAX]
    if isinstance(value, (staticmethod, classmethod)):
        return (value.__func__,)
    if inspect.isfunction(value) and value.__module__ in modules:
        used = [value.__globals__.get(name) for name in names_in(value.__code__)]
        return (value.__code__, *(value.__defaults__ or ()), *used)
    return ()
