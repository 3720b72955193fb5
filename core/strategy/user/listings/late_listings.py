"""Starts and calls one strategy on a recording in which some instruments are listed after the first trading step."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any

import numpy as np

from core.market.events import MarketData
from core.market.files.calendars import named
from core.model.instrument_state import Cause
from core.strategy.api import Market, Strategy
from core.strategy.user.answers import AnswerError
from core.strategy.user.history import BarHistory, PastBars, strict_window
from core.strategy.user.listings.treatment import TRIAL_BARS, Sample, Treatment, choose_treatment, is_fitted, view_for
from core.strategy.user.listings.views import View


def late_listings(before: Market, history: int) -> LateListings | None:
    """Return None if every instrument has a price in `before`, the market that `Strategy.start` gets."""
    past = before._past
    if not isinstance(past, PastBars) or past.data is None or past.data.listed(past.available - 1) is None:
        return None
    return LateListings(past.data, history)


class LateListings:
    """Hides the prices of instruments until their listing, and ignores the strategy's signals for them."""

    def __init__(self, data: MarketData, history: int) -> None:
        """`history` is the number of bars that the strategy declares, or 0."""
        self._data = data
        self._history = history
        self._listing_rows = data.listing_rows()
        self._sorted_rows: list[int] = sorted(self._listing_rows.tolist())
        self._treatment = Treatment.NAN
        self._view: tuple[int, View] | None = None
        """The number of listed instruments at the latest call, and the view for them."""
        self._revealed: set[int] = set()
        """The instruments whose first price the strategy was shown too early."""
        self._calls = 0
        self._ignored = 0.0
        """The sum, over `_calls`, of the fraction of the signals that were for unlisted instruments."""

    def start(self, started: Callable[[Market], Strategy], before: Market) -> Strategy:
        """Return the strategy that `started` makes from a view of `before`, and choose how it sees later steps."""
        strategy = self._started(started, before)
        layout = self._data.layout
        first = max(layout.first_trading_row, self._history - 1)
        stop = min(layout.steps_total, self._sorted_rows[-1])
        rows = np.linspace(first, stop - 1, max(0, min(TRIAL_BARS, stop - first)), dtype=int).tolist()
        self._treatment = choose_treatment(strategy, [self._sample(row, before.cash) for row in rows])
        return strategy

    def _started(self, started: Callable[[Market], Strategy], before: Market) -> Strategy:
        layout = self._data.layout
        view = view_for(Treatment.NAN, before.symbols, self._listing_rows < layout.first_trading_row)
        last = self._sample(layout.steps_total - 1, before.cash)
        blind: Strategy | None = None
        with suppress(Exception):
            blind = started(view.of(before))
            if not _has_start(blind) or is_fitted(blind, last):
                return blind
        strategy = started(before)
        if blind is not None and not is_fitted(strategy, last):  # NaN was not the cause
            return blind
        self._revealed.update(view.unlisted.tolist())
        return strategy

    def _sample(self, row: int, cash: float) -> Sample:
        data = self._data
        assert data.causes is not None
        past = BarHistory(data).at(row)
        market = Market(
            strict_window(past.closes(min(row + 1, max(self._history, data.layout.history_rows)))),
            data.spec.symbols,
            cash=cash,
            step=row - data.layout.first_trading_row,
            time_ns=data.time_ns(row),
            past=past,
            states=[Cause(cause).state.value for cause in data.causes[row].tolist()],
        )
        return market, self._listing_rows <= row

    def call(self, signals: Callable[[Market], Any], market: Market, agents: Sequence[str] = ()) -> Any:
        """Return the result of `signals` on a view of `market`, with 0 for the instruments that are not listed yet.

        The result may have tables by bar, as arrays. A strategy that fails on the view is called again on `market`.
        """
        assert market._past is not None
        row = market._past.available - 1
        count = bisect_right(self._sorted_rows, row)
        if count == len(self._sorted_rows):
            return signals(market)
        if self._view is None or self._view[0] != count:
            self._view = (count, view_for(self._treatment, market.symbols, self._listing_rows <= row))
        view = self._view[1]
        if self._treatment is not Treatment.FIRST_PRICE:
            with suppress(Exception):
                return self._for_listed(signals(view.of(market)), view, agents)
            view = View(market.symbols, view.listed)
        result = signals(market)
        with suppress(AnswerError, TypeError, ValueError):  # the caller's own check explains an invalid result
            result = self._for_listed(result, view, agents)
            self._revealed.update(view.unlisted.tolist())
        return result

    def _for_listed(self, result: Any, view: View, agents: Sequence[str]) -> Any:
        """Return `result` for all instruments, with 0 for the unlisted. Raises ValueError if another one gets NaN."""
        restored = view.restored(result, agents)
        signals = restored[0]
        latest = signals[:, -1] if signals.ndim > 1 and not agents else signals
        wanted = sum(map(abs, latest.ravel().tolist()))
        signals[view.unlisted] = 0.0
        kept = sum(map(abs, latest.ravel().tolist()))
        if math.isnan(kept):
            raise ValueError("the signal of a listed instrument is NaN")
        self._calls += 1
        if wanted > kept:
            self._ignored += 1.0 - kept / wanted
        return restored

    def ignored_fraction(self) -> float:
        """Estimate from the calls so far which fraction of the period's signals was for unlisted instruments."""
        layout = self._data.layout
        steps = min(layout.steps_per_lap, self._sorted_rows[-1] - layout.first_trading_row)
        return self._ignored / max(self._calls, 1) * steps / layout.steps_per_lap

    def warnings(self, name: str) -> Iterator[str]:
        if self._revealed:
            symbols = self._data.spec.symbols
            yield (
                f"{name} cannot handle NaN for instruments that are not listed yet, so it saw the first price of"
                f" {named([symbols[at] for at in sorted(self._revealed)])} too early, which can change its trades; use"
                " only the rows where market.known[:, -1] is True"
            )


def _has_start(strategy: Strategy) -> bool:
    # An editable installation has the base class twice, so the methods are compared by name.
    return getattr(strategy.start, "__qualname__", "") != Strategy.start.__qualname__
