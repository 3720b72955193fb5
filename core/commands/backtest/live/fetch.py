"""Chooses the period of a live market to test, and gets its terms and bars from the exchange or else from the cache."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Final, TypeVar

import numpy as np
from rich.progress import Progress, TaskID

from core.commands.backtest.live.terms import NO_TERMS, CachedHistory, LiveTerms
from core.commands.backtest.period import BARS_MIN, parse_time, time_text
from core.market.events import MarketData, PanelEvents
from core.market.files.calendars import named
from core.market.live.history.cache import BarCache, cache_file, open_cache
from core.market.live.history.download import Download
from core.market.live.live_market import HISTORY_ROWS, parse_market, parse_step
from core.market.live.opening import BEHIND_MS
from core.market.live.paging import Span
from core.market.live.source import Listing, SourceError, UnknownSymbolError
from core.model.market.symbols import bare_symbol, sorted_symbols
from core.model.text.formats import TimeForm, format_time
from core.session.settings import ConfigError, Settings
from core.strategy.api import Strategy
from core.strategy.fits.schedule import bar_length_ns, fit_terms
from core.strategy.load import history_of

Result = TypeVar("Result")

DEFAULT_BARS: Final = 10_000
"""The number of bars that are traded without `--from`."""
BARS_MAX: Final = 20_000_000
"""The most bars of all symbols together. Reading them takes about 6 GB of memory."""


class LiveFetch:
    """Gets what one backtest needs of the market that the settings name. It sends only public requests."""

    def __init__(self, settings: Settings, start: str, until: str, bar: Progress) -> None:
        """`start` and `until` are the flags `--from` and `--until`. `bar` shows the download."""
        choice = parse_market(settings.market)
        self._settings = settings
        self._start = start
        self._until = until
        self._watcher = _Watcher(bar)
        self._exchange = choice.exchange
        self._symbols = sorted_symbols(choice.symbols)
        self._step_ms = parse_step(settings.step)
        self._file = cache_file(choice.exchange, settings.price_address)
        self._history: CachedHistory | None = None
        self._history_rows = HISTORY_ROWS
        self.remarks: list[str] = []
        """What was assumed or differs from the live configuration."""

    def terms(self, classes: Sequence[type[Strategy]], recorded: MarketData | None) -> LiveTerms:
        """Return the terms for the bars of `recorded`, or download bars. Raises ConfigError and MarketDataError."""
        self._history_rows = max([HISTORY_ROWS, *map(history_of, classes)])
        fit_bars = [each.bars + each.every for each in filter(None, map(fit_terms, classes))]
        with open_cache(self._file, self._settings.step) as cache:
            download = Download(self._exchange, self._settings.price_address, self._settings.step, cache, self._watcher)
            try:
                if recorded is None:
                    terms = self._with_history(download, cache, max([self._history_rows, *fit_bars]))
                else:
                    terms = self._for_file(download, cache, recorded)
            except SourceError as error:
                raise ConfigError(f"{self._settings.market}: {error}") from error
        if self._settings.venue_fee_bps < 0:
            source = "the exchange's public rate" if terms.listings else "a usual rate"
            self.remarks.append(
                f"a fee of {terms.fees.taker_ppm / 100:g} bps is assumed, which is {source}; if your account pays"
                " another, add --fee-bps"
            )
        self._history = terms.history
        return terms

    def start(self, data: MarketData, earliest_row: int) -> str:
        """Return the `--from` to use for `data`, in which the strategy has enough history from `earliest_row` on."""
        if self._history is None:
            return self._start
        row = int(np.searchsorted(data.ts_ns, (self._history.start_ms + self._step_ms) * 1_000_000))
        if row >= earliest_row:
            return self._start or _flag_text(data, min(row, len(data.ts_ns) - BARS_MIN))
        asked = f"--from {self._start}" if self._start else f"the default of {DEFAULT_BARS:,} bars"
        self.remarks.append(
            f"the exchange has less history than {asked} needs: its first bar is that of {time_text(data, 0)}, so"
            f" trading starts at {time_text(data, earliest_row)}, after the strategy's warm-up"
        )
        return ""

    def _with_history(self, download: Download, cache: BarCache, warm_up_bars: int) -> LiveTerms:
        if not self._start:
            self._watcher.notice(f"without --from, the last {DEFAULT_BARS:,} bars of {self._settings.step} are traded")
        try:
            listings, now_ms = _run(download.listings(self._symbols))
        except UnknownSymbolError:
            raise
        except SourceError as error:
            return self._offline(cache, warm_up_bars, error)
        closed_ms = now_ms - BEHIND_MS - self._step_ms
        history = self._history_until(min(closed_ms, self._stop_ms()) if self._until else closed_ms, warm_up_bars)
        try:
            _run(download.bars(history.span))
        except SourceError as error:
            raise SourceError(
                f"the download failed: {error}; run the command again to continue it, or choose a later --from if the"
                " exchange refuses bars so old"
            ) from error
        return LiveTerms(listings, history)

    def _offline(self, cache: BarCache, warm_up_bars: int, error: SourceError) -> LiveTerms:
        """Return the cached terms, or raise `error` if the cache lacks a part of the period."""
        listings = _cached_listings(cache, self._symbols)
        spans = [cache.spans(symbol) for symbol in self._symbols]
        if not (listings and all(spans)):
            raise error
        cached_ms = min(each[-1].stop_ms for each in spans)
        history = self._history_until(self._stop_ms() if self._until else cached_ms, warm_up_bars)
        if any(cache.missing(symbol, history.span) for symbol in self._symbols):
            raise SourceError(
                f"{error}; the cache lacks a part of the bars from {_time(history.span.first_ms)} to"
                f" {_time(history.span.stop_ms)}, which include {warm_up_bars:,} of warm-up"
            )
        self.remarks.append(f"the exchange cannot be asked ({error}), so its cached bars and order rules are used")
        return LiveTerms(listings, history)

    def _stop_ms(self) -> int:
        """Return the `Span.stop_ms` for `--until`. A time names the end of a bar, and a date all bars of that day."""
        time_ms = parse_time("--until", self._until, end_of_day=True) // 1_000_000
        return time_ms + 1 - (0 if _is_date(self._until) else self._step_ms)

    def _history_until(self, stop_ms: int, warm_up_bars: int) -> CachedHistory:
        step_ms = self._step_ms
        start_ms = stop_ms - DEFAULT_BARS * step_ms
        if self._start:
            start_ms = parse_time("--from", self._start) // 1_000_000 - (0 if _is_date(self._start) else step_ms)
        span = Span(max(0, start_ms - warm_up_bars * step_ms), stop_ms)
        if stop_ms <= max(0, start_ms + step_ms):
            raise ConfigError(
                f"--from and --until leave no bars to trade: the period ends at {_time(max(0, stop_ms + step_ms))}"
            )
        if (count := span.length_ms // step_ms * len(self._symbols)) > BARS_MAX:
            raise ConfigError(
                f"the period has {count:,} bars of {self._settings.step} for all symbols together, and the limit is"
                f" {BARS_MAX:,}; choose a later --from"
            )
        return CachedHistory(self._file, span, start_ms, self._history_rows)

    def _for_file(self, download: Download, cache: BarCache, recorded: MarketData) -> LiveTerms:
        if bar_length_ns(recorded) != self._step_ms * 1_000_000:
            self.remarks.append(f"the bars of --data do not have the length of the setting step, {self._settings.step}")
        names = set(map(bare_symbol, recorded.spec.symbols))
        symbols = [symbol for symbol in self._symbols if bare_symbol(symbol) in names]
        without_rules = "so all its instruments are traded, without the exchange's order rules"
        if not symbols or not isinstance(recorded.events, PanelEvents):
            self.remarks.append(f"--data has no table of bars of {named(self._symbols)}, {without_rules}")
            return NO_TERMS
        try:
            listings, _ = _run(download.listings(symbols))
        except SourceError as error:
            listings = _cached_listings(cache, symbols)
            result = "so its cached order rules are used" if listings else f"and --data is not adapted, {without_rules}"
            self.remarks.append(f"the exchange cannot be asked ({error}), {result}")
        if absent := [symbol for symbol in self._symbols if symbol not in symbols]:
            self.remarks.append(f"--data lacks {named(absent)}, which the swarm would trade too")
        return LiveTerms(listings)


class _Watcher:
    """Shows a download; implements `core.market.live.history.download.DownloadWatcher`."""

    def __init__(self, bar: Progress) -> None:
        self._bar = bar
        self._task: TaskID | None = None

    def progress(self, symbol: str, done: int, total: int) -> None:
        if self._task is None:
            self.notice(f"downloading up to {total:,} bars that are not cached yet")
            self._task = self._bar.add_task(symbol, total=total)
        self._bar.update(self._task, description=symbol, completed=done)

    def notice(self, text: str) -> None:
        self._bar.console.print(text, style="dim", soft_wrap=True, markup=False)


def _cached_listings(cache: BarCache, symbols: Sequence[str]) -> tuple[Listing, ...]:
    """Return the listings of all `symbols`; empty unless each is cached."""
    found = tuple(filter(None, map(cache.listing, symbols)))
    return found if len(found) == len(symbols) else ()


def _run(work: Coroutine[Any, Any, Result]) -> Result:
    """Run `work` in a thread, because a notebook already runs an event loop. An interrupt cancels it."""
    interrupted = Future[None]()

    async def work_until_interrupted() -> Result:
        task = asyncio.create_task(work)
        asyncio.wrap_future(interrupted).add_done_callback(lambda _: task.cancel())
        return await task

    with ThreadPoolExecutor(1) as thread:
        try:
            return thread.submit(asyncio.run, work_until_interrupted()).result()
        except KeyboardInterrupt:
            interrupted.set_result(None)
            raise


def _is_date(text: str) -> bool:
    return parse_time("", text) != parse_time("", text, end_of_day=True)


def _flag_text(data: MarketData, row: int) -> str:
    return format_time(int(data.ts_ns[row]), TimeForm.SECOND, with_zone=False)


def _time(time_ms: int) -> str:
    return format_time(time_ms * 1_000_000, TimeForm.SECOND)
