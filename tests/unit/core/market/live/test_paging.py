"""Paging through each listed exchange's history, with the requests that ccxt really builds, at its real pace."""

from __future__ import annotations

import asyncio
import time
from itertools import pairwise
from pathlib import Path

import pytest

from core.market.live import history_limits
from core.market.live.paging import Span, past_pages
from core.market.live.source import OpenedBar
from tests.support.gateway.ccxt_forms import EXCHANGES
from tests.support.market.exchange_history import HOUR_MS, STATED, ExchangeHistory

pytestmark = pytest.mark.virtual


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))


def downloaded_ages(name: str, ages: list[int], patch: pytest.MonkeyPatch) -> list[int]:
    """Serve bars that opened `ages` hours before the running one, and request the last 11,000 hours."""

    async def download() -> list[int]:
        await asyncio.sleep((HOUR_MS // 3 - time.time_ns() // 10**6) % HOUR_MS / 1e3)
        now_ms = time.time_ns() // 10**6
        running_ms = now_ms // HOUR_MS * HOUR_MS
        source = ExchangeHistory(name, [running_ms - age * HOUR_MS for age in ages]).source(patch)
        wanted = Span(now_ms - 11_000 * HOUR_MS, now_ms - HOUR_MS)
        spans = [Span(0, wanted.first_ms)]
        bars: list[OpenedBar] = []
        async for span, page in past_pages(source, 0, wanted, HOUR_MS):
            spans.append(span)
            bars += page
        await source.close()
        assert all(before.stop_ms == after.first_ms for before, after in pairwise(spans))
        assert {tuple(each.stated) for each in bars} == {STATED}
        return [(running_ms - each.opening_ms) // HOUR_MS for each in bars]

    return asyncio.run(download())


@pytest.mark.parametrize("name", [*EXCHANGES, "myokx"])
def test_all_bars_arrive_that_the_exchange_has(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # The symbol is listed late, pauses for longer than any page, and is then quiet.
    ages = [*range(10_400, 9_300, -1), *range(7_000, 6_990, -1), *range(5_000, -1, -25)]
    available = {"gate": [age for age in ages if age < 10_000], "kraken": ages[-720:]}.get(name, ages)
    assert downloaded_ages(name, ages, monkeypatch) == available[:-1]


def test_an_unlisted_exchange_whose_page_is_shorter_than_stated_loses_no_bar(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(history_limits._LIMITS, "mexc")
    ages = list(range(10_400, 10_300, -1))
    assert downloaded_ages("mexc", ages, monkeypatch) == ages
