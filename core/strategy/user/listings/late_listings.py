"""Starts and calls one strategy on a recording in which some instruments are listed after the first trading step.

How a strategy sees an instrument that is not listed yet depends on a trial with made-up markets:
- If it gives the others the same signals either way, it sees the instrument as a row of NaN.
- If it is influenced by the row, and treats all rows alike, it does not see the instrument: `market.symbols` grows at
  each listing, with a warning.
- If it needs fixed rows, it sees the instrument as a row of NaN, with a warning if that changes a signal.
- If it gives no signal in the trial, it sees the instrument as a row of NaN, with a warning.
- If it needs fixed rows, and NaN makes it fail, go flat or choose that row, it sees the instrument at its first price,
  with a warning.
- If it keeps state or has side effects, it sees the instrument at its first price, with a warning.

A strategy is not tried if its own code writes to `self`, a shared variable or a file; effects inside other modules go
unnoticed. If `start` fails on the NaN or stores it, a new instance is started with the first price, with a warning.
A fitted strategy is started only once per fit, on the bars of `core.strategy.fits.window`.
"""

from __future__ import annotations

import math
import pickle
import re
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import numpy as np

from core.market.events import MarketData
from core.market.files.calendars import named
from core.strategy.api import Market, Strategy
from core.strategy.user.answers import AnswerError, fingerprint
from core.strategy.user.history import PastBars, _Block
from core.strategy.user.listings.treatment import ROUNDING, Treatment, choose_treatment, view_for
from core.strategy.user.listings.trial_markets import trial_markets
from core.strategy.user.listings.views import View
from core.strategy.user.side_effects import start_has_effects

_PICKLED_NAN: Final = re.compile(rb"\0{6}\xf8[\x7f\xff]|G[\x7f\xff]\xf8\0{6}|\0\0\xc0[\x7f\xff]")
"""NaN in a pickle: in an array of float64, as a Python float, or in an array of float32."""
_REMEDY: Final = "use only the rows where market.known[:, -1] is True"


def late_listings(data: MarketData, history: int) -> LateListings | None:
    """Return None if every instrument has a price before the first trading step."""
    return None if data.listed(data.layout.first_trading_row - 1) is None else LateListings(data, history)


class LateListings:
    """Hides the prices of instruments until their listing, and ignores the strategy's signals for them."""

    def __init__(self, data: MarketData, history: int) -> None:
        """`history` is the number of bars that the strategy declares, or 0."""
        self._data = data
        self._history = history
        self._listing_rows = data.listing_rows()
        self._sorted_rows: list[int] = sorted(self._listing_rows.tolist())
        self._treatment = Treatment.NAN
        self._treatments: set[Treatment] = set()
        """The treatments of all instances so far."""
        self._count = -1
        """The number of listed instruments that `_view` and `_closes` are for."""
        self._view: View
        self._closes: _Block
        self._latest: tuple[object, Any, float] = (object(), None, 0.0)
        """The fingerprint of the latest result on `_view`, and what `_for_listed` made of it."""
        self._unlisted: list[int] = np.flatnonzero(self._listing_rows > data.layout.first_trading_row).tolist()
        self._revealed: set[int] = set()
        """The instruments whose first price the strategy was shown too early."""
        self._calls = 0
        self._ignored = 0.0
        """The sum, over `_calls`, of the fraction of the signals that were for unlisted instruments."""

    def start(self, kind: type[Strategy], started: Callable[[Market], Strategy], before: Market) -> Strategy:
        """Return the strategy that `started` makes from a view of `before`, and choose how it sees later steps."""
        strategy = self._started(kind, started, before)
        self.adapt_to(strategy, before)
        return strategy

    def adapt_to(self, strategy: Strategy, before: Market, rounding: float = ROUNDING) -> None:
        """Choose how an instance that was started on `before` sees later steps.

        Each fit gets its own choice, because a node that has restarted knows nothing of earlier models.
        """
        end_ns = int(before.time.astype(np.int64)) + self._data.date_offset_ns
        if end_ns >= self._data.time_ns(self._sorted_rows[-1]):
            return
        self._treatment = choose_treatment(strategy, trial_markets(self._data, self._history, before.cash), rounding)
        self._treatments.add(self._treatment)
        self._count = -1

    def _started(self, kind: type[Strategy], started: Callable[[Market], Strategy], before: Market) -> Strategy:
        if not _has_start(kind):
            return started(before)
        view = view_for(Treatment.NAN, before.symbols, self._listing_rows < self._data.layout.first_trading_row)
        blind: Strategy | None = None
        if not start_has_effects(kind):
            with suppress(Exception):
                blind = started(view.of(before))
        if blind is not None and not _nan_count(blind):
            return blind
        # A NaN that `start` has fitted would outlast the listing.
        strategy = started(before)
        if blind is not None and _nan_count(blind) <= _nan_count(strategy):
            return blind
        self._revealed.update(view.unlisted.tolist())
        return strategy

    def call(self, signals: Callable[[Market], Any], market: Market, agents: Sequence[str] = ()) -> Any:
        """Return the result of `signals` on a view of `market`, with 0 for the instruments that are not listed yet.

        The result may have tables by bar, as arrays. A strategy that fails on the view is called again on `market`.
        """
        assert market._past is not None
        row = market._past.available - 1
        if row >= self._sorted_rows[-1]:
            return signals(market)
        if (count := bisect_right(self._sorted_rows, row)) != self._count:
            self._set_view(row, market)
            self._count = count
        view = self._view
        self._calls += 1
        if self._treatment is not Treatment.FIRST_PRICE:
            closes = self._closes.rows(row + 1 - market.closes.shape[1], row + 1)
            try:
                result = signals(view.of(market, closes))
                if (found := fingerprint(result)) != self._latest[0]:
                    self._latest = (found, *_for_listed(result, view, agents))
                self._ignored += self._latest[2]
                return self._latest[1]
            except Exception:
                view = View(market.symbols, view.listed)
        result = signals(market)
        with suppress(AnswerError, TypeError, ValueError):  # the caller's own check explains an invalid result
            result, ignored = _for_listed(result, view, agents)
            self._ignored += ignored
            self._revealed.update(view.unlisted.tolist())
        return result

    def _set_view(self, row: int, market: Market) -> None:
        assert isinstance(market._past, PastBars)
        closes = market._past.close_block
        view = view_for(self._treatment, market.symbols, self._listing_rows <= row)
        self._view = view
        self._closes = _Block(self._data, lambda first, stop: view.select(closes.rows(first, stop), is_price=True))
        self._latest = (object(), None, 0.0)

    def ignored_fraction(self) -> float:
        """Estimate from the calls so far which fraction of the period's signals was for unlisted instruments."""
        layout = self._data.layout
        steps = min(layout.steps_per_lap, self._sorted_rows[-1] - layout.first_trading_row)
        return self._ignored / max(self._calls, 1) * steps / layout.steps_per_lap

    def warnings(self, name: str) -> Iterator[str]:
        if self._unlisted and Treatment.OMITTED in self._treatments:
            yield (
                f"{name} rejects NaN or seems to compare or count instruments, so `market` has no row for"
                f" {self._named(self._unlisted)} before the listing; find rows with market.symbols.index(), not by"
                " number"
            )
        if self._unlisted and Treatment.DOUBTFUL_NAN in self._treatments:
            yield (
                f"{name} sees NaN for {self._named(self._unlisted)} before the listing, which would spoil a mean or a"
                f" ranking across instruments; if it has one, {_REMEDY}"
            )
        if self._revealed:
            yield (
                f"{name} keeps state, has side effects or cannot handle NaN for instruments that are not listed yet, so"
                f" it saw the first price of {self._named(sorted(self._revealed))} too early, which can change its"
                f" trades; {_REMEDY}"
            )

    def _named(self, instruments: Sequence[int]) -> str:
        symbols = self._data.spec.symbols
        return named([symbols[at] for at in instruments])


def _for_listed(result: Any, view: View, agents: Sequence[str]) -> tuple[Any, float]:
    """Return `result` for all instruments with 0 for the unlisted, and the fraction of its signals that this removes.

    Raises ValueError if a listed instrument gets NaN.
    """
    restored = view.restored(result, agents)
    signals = restored[0]
    latest = signals[:, -1] if signals.ndim > 1 and not agents else signals
    wanted = sum(map(abs, latest.ravel().tolist()))
    signals[view.unlisted] = 0.0
    kept = sum(map(abs, latest.ravel().tolist()))
    if math.isnan(kept):
        raise ValueError("the signal of a listed instrument is NaN")
    is_cut = wanted > kept and len(view.rows) == len(signals)  # omitted rows only borrow a value
    return restored, 1.0 - kept / wanted if is_cut else 0.0


def _nan_count(strategy: Strategy) -> int:
    """Count the NaNs in the strategy's attributes, including those inside containers, tables and models."""
    count = 0
    for value in vars(strategy).values():
        with suppress(Exception):  # not picklable
            count += len(_PICKLED_NAN.findall(pickle.dumps(value)))
    return count


def _has_start(kind: type[Strategy]) -> bool:
    # An editable installation has the base class twice, so the methods are compared by name.
    return getattr(kind.start, "__qualname__", "") != Strategy.start.__qualname__
