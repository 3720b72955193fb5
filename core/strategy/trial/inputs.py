"""Prepares the bars and the optional inputs on which a trial calls the strategies."""

from __future__ import annotations

import asyncio
import contextlib
import math
import tempfile
from collections.abc import Callable, Collection, Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

from core.market.events import MarketData
from core.market.feed import BOOK_LEVELS, Feed
from core.market.live.history_need import HistoryNeed
from core.market.live.source import SourceError
from core.model.toggles import parse_toggles
from core.session.settings import Settings
from core.session.strategy_source import strategy_sources
from core.strategy.fits.schedule import FitSchedule, FitTerms, FitWindow
from core.strategy.fits.window import FitBars, fit_bars
from core.strategy.trial.messages import Inputs, Report, Sample

if TYPE_CHECKING:
    from core.market.live.opening import OpenedMarket
    from core.strategy.market_view import Levels

BOOKS_MAX_S: Final = 5.0
_POLL_S: Final = 0.1
Result = TypeVar("Result")


class Sampler:
    """Chooses each strategy's first step, and notes in `refusals` and `warnings` which bars are missing."""

    def __init__(self, settings: Settings, market: MarketData | OpenedMarket, waiting: Callable[[], None]) -> None:
        """`waiting` is called repeatedly during a request to the exchange, and may raise to cancel it."""
        self._settings = settings
        self._waiting = waiting
        self._live = None if isinstance(market, MarketData) else market
        self._data = market if isinstance(market, MarketData) else _history_of(market)
        self.refusals: list[str] = []
        self.warnings: list[str] = []

    def inputs(self, report: Report) -> Inputs:
        """Return the inputs for the loaded strategies that `report` describes."""
        settings = self._settings
        samples = {}
        for index, source in enumerate(strategy_sources(settings.strategy)):
            if sample := self._sample(source.name, report.needs[index], report.extras[index]):
                samples[index] = sample
        return Inputs(
            data=self._data,
            samples=samples,
            cash=settings.starting_cash,
            toggles=parse_toggles(settings.toggles),
            is_spot=settings.account == "spot",
            is_account_chosen="account" in settings.model_fields_set,
            signals_max_s=settings.strategy_time_max_ms / 1e3,
        )

    def _sample(self, name: str, need: HistoryNeed, extras: Collection[str]) -> Sample | None:
        layout = self._data.layout
        step = 0
        if self._live is None:
            step = max(0, min(need.declared, layout.steps_total) - 1 - layout.first_trading_row)
        fit = None
        if need.fit_bars:
            schedule = FitSchedule(FitTerms(need.fit_bars, need.refit_every), self._data)
            first_step = 0 if self._live else schedule.first_step()
            if first_step == math.inf:
                self.refusals.append(
                    f"--strategy: {name} would never trade: a fit needs {need.fit_bars:,} bars, and the data has "
                    f"{layout.first_trading_row:,} before the first step; lower `fit_history`, or use longer data"
                )
                return None
            step = max(step, int(first_step))
            try:
                fit = self._fit_bars(schedule.at_step(step))
            except SourceError as error:
                self.refusals.append(f"--strategy: {name} cannot be tried without the bars for its fit: {error}")
                return None
        # The bar of a live market's first step has not closed yet.
        row = layout.first_trading_row - 1 if self._live else layout.row_of(step)
        return Sample(step=step, row=row, fit=fit, extras=self._extras(extras, step, row))

    def _fit_bars(self, window: FitWindow) -> FitBars:
        if self._live is None:
            return fit_bars(self._data, window)
        from core.market.live.fits.preflight import fetch_window

        count = window.stop - window.first
        stop_step = window.stop - self._data.layout.first_trading_row
        return fit_bars(self._request(fetch_window(self._live, stop_step, count)), FitWindow(0, count))

    def _request(self, work: Coroutine[Any, Any, Result]) -> Result:
        async def follow() -> Result:
            task = asyncio.create_task(work)
            while not task.done():
                await asyncio.wait([task], timeout=_POLL_S)
                self._waiting()
            return task.result()

        return asyncio.run(follow())

    def _extras(self, needs: Collection[str], step: int, row: int) -> dict[str, Any]:
        data = self._data
        extras: dict[str, Any] = {}
        if "patterns" in needs and not data.first_priced_row:
            extras["patterns"] = _forecast(self._settings, data, row)
        if "news" in needs and self._settings.headlines == "sample":  # A feed has delivered nothing yet.
            extras["news"] = _sentiment(self._settings, data, step)
        if "book" in needs:
            extras["book"] = self._books(step)
        return extras

    def _books(self, step: int) -> Callable[[int], Levels]:
        from core.strategy.market_view import book_in_units, recorded_book

        if self._live is None:
            feed = Feed(self._data)
            feed.advance_to(step)
            return partial(book_in_units, partial(recorded_book, feed), self._data.spec)
        books = self._request(_live_books(self._live))
        if not all(map(all, books)):
            self.warnings.append(f"the trial has empty order books, because none arrived within {BOOKS_MAX_S:g} s")
        return partial(book_in_units, books.__getitem__, self._data.spec)


def _history_of(opened: OpenedMarket) -> MarketData:
    """Return the live market's past bars, read in the way that a node reads them from its session."""
    with tempfile.TemporaryDirectory(prefix="tradetui-market-") as folder:
        opened.market.save(Path(folder), opened.history)
        return opened.market.data(Path(folder))


# Few strategies have `needs`, so these functions import their code late.


def _forecast(settings: Settings, data: MarketData, row: int) -> tuple[object, ...]:
    from core.strategy.patterns.library import NEIGHBOURS, forecast_from_neighbours, library_of
    from kernels.dtw_sliding import start_sliding
    from kernels.dtw_topk import library_topk, pack_library

    library = library_of(settings, data)
    latest = start_sliding(data.closes(row + 1 - settings.window_steps, row + 1), settings.band_steps)
    packed = pack_library(library.patterns, settings.band_steps)
    neighbours = min(NEIGHBOURS, len(library.patterns))
    indices, distances = library_topk(latest.windows, packed, neighbours, latest.band, latest.hulls)
    forecast = forecast_from_neighbours(indices, distances, library.forward_return)
    return forecast.expected_return, forecast.deviation, forecast.confidence


def _sentiment(settings: Settings, data: MarketData, step: int) -> object:
    from core.strategy.news.headlines import SampleHeadlines, SentimentAggregator, news_symbols
    from core.strategy.news.tone import score

    headlines = SampleHeadlines(news_symbols(settings, data)).fetch(step)
    return SentimentAggregator(data.spec.symbols).update(step, headlines, [score(each.text) for each in headlines], 1)


async def _live_books(opened: OpenedMarket) -> Sequence[tuple[Any, Any]]:
    """Return each instrument's bids and asks. As on a node, a book that has not arrived is empty."""
    from core.market.live.books import LiveBooks
    from core.market.live.opening import source_for

    market = opened.market
    instruments = range(len(market.traded.symbols))
    books = LiveBooks(source_for(market), len(instruments), BOOK_LEVELS, step_ms=market.step_ms, event=lambda _: None)
    following = asyncio.create_task(books.follow())
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(BOOKS_MAX_S):
                while not following.done() and None in map(books.middle, instruments):
                    await asyncio.wait([following], timeout=_POLL_S)
        return list(map(books.book, instruments))
    finally:
        following.cancel()
        await asyncio.wait([following])
