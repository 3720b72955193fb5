"""The download of past bars, with each exchange's way of paging."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np
import pytest

from core.market.choices import Choices, Wanted
from core.market.events import INACTIVE, NO_BAR, MarketData
from core.market.files.recording import Recording
from core.market.live.history import download
from core.market.live.history.cache import cache_file, open_cache
from core.market.live.history.panel import downloaded_panel, in_units, with_every_step
from core.market.live.paging import Span
from core.market.live.source import Listing, RegionError, SourceError
from core.model.market.errors import MarketDataError
from tests.support.market.past_bars import PAGINGS, TRADED, PastBars

LISTINGS = tuple(Listing(symbol, "USD", "", 0.01, 1.0, 0.0, 0, 0) for symbol in TRADED.symbols)


@dataclass
class Watcher:
    notices: list[str] = field(default_factory=list)

    def progress(self, symbol: str, done: int, total: int) -> None:
        assert 0 <= done <= total

    def notice(self, text: str) -> None:
        self.notices.append(text)


@dataclass
class Downloads:
    file: Path
    patch: pytest.MonkeyPatch
    watcher: Watcher = field(default_factory=Watcher)

    def get(self, exchange: PastBars, first: int, stop: int) -> MarketData:
        async def listings(symbols: object) -> tuple[Listing, ...]:
            return LISTINGS

        def source_of(*arguments: object, **named: object) -> object:
            source = exchange.source()
            source.listings = listings
            source.wait_for_spare_budget = None
            return source

        async def fetch() -> None:
            await fetching.listings(TRADED.symbols)
            await fetching.bars(span)

        self.patch.setattr(download, "source_of", source_of)
        market = exchange.market
        span = Span(market.opening_ms(first), market.opening_ms(stop))
        with open_cache(self.file, market.step) as cache:
            fetching = download.Download("binance", "", market.step, cache, self.watcher)
            asyncio.run(fetch())
            return panel([cache.bars(symbol, span) for symbol in TRADED.symbols], market.step_ms)


@pytest.fixture
def downloads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Downloads:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    monkeypatch.setattr(download, "RETRIES_S", (0.0, 0.0))
    return Downloads(tmp_path / "cache.sqlite", monkeypatch)


def panel(series: list[np.ndarray], step_ms: int) -> MarketData:
    recording = Recording("test", "test", wanted=Wanted(steps_min=2))
    data = downloaded_panel(
        dict(zip(TRADED.symbols, series, strict=True)), step_ms * 10**6, recording, Choices(gaps="absent")
    )
    return with_every_step(in_units(data, (0, 1), TRADED), step_ms * 10**6)


def table_of(data: MarketData) -> np.ndarray:
    return np.insert(data.events.rest, 3, data.events.close, axis=2)


@pytest.mark.slow
@pytest.mark.parametrize("paging", PAGINGS)
def test_every_listed_bar_arrives_and_a_gap_longer_than_a_page_is_reported(downloads: Downloads, paging: str) -> None:
    exchange = PastBars(paging)
    exchange.is_listed = lambda instrument, step: not (instrument and -500 <= step < -200)
    data = downloads.get(exchange, -1_200, -5)
    first = -719 if paging == "newest 720" else -1_200
    rows = -5 - first - 1  # The exchange drops its oldest bar when a minute begins.
    assert len(data.ts_ns) - rows in (0, 1)
    assert np.array_equal(table_of(data)[-rows:], exchange.expected(-5 - rows, -5))
    assert (data.causes == NO_BAR).sum(axis=0).tolist() == [0, 300]
    assert data.remarks[0].endswith("BBB 300")


def test_a_young_symbol_is_not_traded_before_its_first_bar_and_the_running_bar_is_not_cached(
    downloads: Downloads,
) -> None:
    exchange = PastBars(step="1d")
    exchange.is_listed = lambda instrument, step: step >= (-20 if instrument else -50)
    data = downloads.get(exchange, -100, 5)
    assert data.ts_ns[[0, -1]].tolist() == [exchange.market.closing_ms(step) * 10**6 for step in (-50, -1)]
    assert (data.causes == INACTIVE).sum(axis=0).tolist() == [0, 30]
    assert data.remarks[0].startswith("listed late")


def test_a_failed_download_continues_with_the_missing_symbol(downloads: Downloads) -> None:
    exchange = PastBars(step="1h")
    exchange.errors = {1: "no answer in time"}
    with pytest.raises(SourceError, match="no answer in time"):
        downloads.get(exchange, -2_500, 0)
    assert exchange.requests == 3 + 3
    exchange.errors = {}
    exchange.requests = 0
    assert np.array_equal(table_of(downloads.get(exchange, -2_500, 0)), exchange.expected(-2_500, 0))
    assert exchange.requests == 1 + 3  # One request checks the cached symbol.


def test_a_cache_of_another_history_is_dropped(downloads: Downloads) -> None:
    exchange = PastBars(step="1d")
    downloads.get(exchange, -100, 0)
    exchange.volume = 9
    assert np.array_equal(table_of(downloads.get(exchange, -100, 0)), exchange.expected(-100, 0))
    assert "AAA differ from the cached ones" in downloads.watcher.notices[0]


def test_bars_that_the_exchange_has_dropped_since_are_kept(downloads: Downloads) -> None:
    exchange = PastBars(step="1d")
    exchange.is_listed = lambda instrument, step: step < -50
    downloads.get(exchange, -100, -50)
    exchange.is_listed = lambda instrument, step: step >= -50
    assert len(downloads.get(exchange, -100, -50).ts_ns) == 50


@pytest.mark.parametrize("refusal", [RegionError("region", 60.0), SourceError("banned", 7_200.0)])
def test_a_lasting_refusal_is_not_awaited(downloads: Downloads, refusal: SourceError) -> None:
    async def refuse(*arguments: object) -> None:
        raise refusal

    exchange = PastBars()
    exchange.rows = refuse
    with pytest.raises(SourceError, match=str(refusal)):
        downloads.get(exchange, -10, 0)
    assert downloads.watcher.notices == []


def test_irregular_bars_are_left_out_and_counted() -> None:
    market = PastBars().market
    regular = np.array([(market.opening_ms(step), 1, 1, 1, 1, 1) for step in range(-5, 0)], np.float64)
    shifted = regular.copy()
    shifted[2, 0] += 20_799
    data = panel([regular, shifted], market.step_ms)
    assert data.causes[:, 1].tolist() == [0, 0, NO_BAR, 0, 0]
    assert data.remarks[-1].endswith("whose bars are left out: 1")


def test_a_step_at_which_nothing_traded_is_kept_as_on_a_live_market(downloads: Downloads) -> None:
    exchange = PastBars(step="1d")
    exchange.is_listed = lambda instrument, step: step not in (-7, -6)
    data = downloads.get(exchange, -10, 0)
    assert np.array_equal(table_of(data), exchange.expected(-10, 0))
    assert (data.causes == NO_BAR).sum(axis=0).tolist() == [2, 2]
    assert data.remarks == ("steps without any bar, which count as on a live market, but fill no order: 2",)


def test_the_download_of_delisted_symbols_ends(downloads: Downloads) -> None:
    exchange = PastBars(step="1h")
    exchange.is_listed = lambda instrument, step: step < -720
    assert len(downloads.get(exchange, -1_000, 0).ts_ns) == 280
    assert exchange.requests == 2 + 2


def test_the_rounded_cache_of_release_1_0_is_not_read(downloads: Downloads) -> None:
    assert cache_file("binance", "") != downloads.file.parent / "history" / "binance.sqlite"


def test_a_damaged_cache_is_named_with_the_remedy(downloads: Downloads) -> None:
    downloads.file.write_bytes(b"no database" * 100)
    with pytest.raises(MarketDataError, match=r"cache\.sqlite.*delete the file"):
        downloads.get(PastBars(), -10, 0)
