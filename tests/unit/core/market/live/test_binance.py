"""Binance's public market as its documentation has it: against `tradetui exchange`, and by the requests alone."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from core.market.live.binance import BinanceMarket
from core.market.live.budget.address_budget import BACKFILL_SHARE
from core.market.live.live_market import HISTORY_ROWS, MarketChoice
from core.market.live.opening import open_market
from core.market.live.pause import Pause
from core.market.live.source import OpenedBar, SourceError
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instruments
from core.session.settings import Settings, load_settings
from tests.support.venue.exchange_session import running_exchange
from tests.support.waiting import TIMEOUT_S, until

TRADED = Instruments(("BTCUSDT", "ETHUSDT"), 0.0, 0.0, (0.01, 0.01), (0.001, 0.001), (1, 1))


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


class Refused(Exception):
    """Nothing is dialled here."""


def test_what_binance_itself_would_be_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hosts and paths of the documentation; no request leaves."""
    asked: list[tuple[str, Any]] = []

    def get(_: object, address: str, *, params: Any) -> None:
        asked.append((address, params))
        raise OSError("nothing is dialled here")

    def connect(_: object, address: str, **__: object) -> None:
        asked.append((address, None))
        raise OSError("nothing is dialled here")

    monkeypatch.setattr(aiohttp.ClientSession, "get", get)
    monkeypatch.setattr(aiohttp.ClientSession, "ws_connect", connect)

    async def sitting() -> None:
        market = BinanceMarket("", TRADED, "1m")
        for work in (
            market.listings(["BTCUSDT"]),
            market.clock_ms(),
            market.bars(1, 60_000, 10),
            market.follow_bars(Teller()),
            market.follow_books(20, lambda *_: None, lambda: None),
        ):
            with pytest.raises(SourceError, match="nothing is dialled"):
                await work
        await market.close()

    asyncio.run(sitting())
    rest, stream = "https://data-api.binance.vision/api/v3", "wss://data-stream.binance.vision/stream?streams="
    assert asked == [
        (f"{rest}/exchangeInfo", {"symbols": '["BTCUSDT"]', "showPermissionSets": "false"}),
        (f"{rest}/time", {}),
        (f"{rest}/klines", {"symbol": "ETHUSDT", "interval": "1m", "startTime": 60_000, "limit": 11}),
        (f"{stream}btcusdt@kline_1m/ethusdt@kline_1m", None),
        (f"{stream}btcusdt@depth20@100ms/btcusdt@kline_1s/ethusdt@depth20@100ms/ethusdt@kline_1s", None),
    ]


class Teller:
    def __init__(self) -> None:
        self.closed_bars: dict[tuple[int, int], OpenedBar] = {}
        self.times_heard = 0

    def heard(self) -> None:
        self.times_heard += 1

    def closed(self, instrument: int, opened: OpenedBar) -> None:
        self.closed_bars[instrument, opened.opening_ms] = opened


@pytest.mark.slow
def test_a_market_is_opened_once_and_its_stream_says_what_its_answers_say(tmp_path: Path) -> None:
    async def sitting() -> None:
        async with running_exchange(tmp_path, "--bar", "1s") as (_, address):
            settings = load_settings(market="binance:AAPL,KO", market_address=f"http://{address}")
            assert settings.account == "spot"
            opened = await asyncio.to_thread(settings.open_market)
            market = opened.market
            assert (market.traded.symbols, market.quote, market.notional_min) == (("AAPL", "KO"), "USD", 5.0)
            assert market.traded.tick_sizes == (0.0001, 0.0001)
            assert opened.history.shape == (HISTORY_ROWS, 2, 5)
            source, teller = BinanceMarket(f"http://{address}", market.traded), Teller()
            following = asyncio.create_task(source.follow_bars(teller))
            await until(lambda: len(teller.closed_bars) >= 4, 300)
            following.cancel()
            await asyncio.gather(following, return_exceptions=True)
            assert teller.times_heard >= 4
            assert abs(source.clock.ahead_ms) < 2_000
            first = min(opening for _, opening in teller.closed_bars)
            before = market.step_at(first)
            page = await source.bars(0, market.opening_ms(-3), before + 4)
            while page.until_ms <= first:  # answers about the last second come from caches
                await asyncio.sleep(0.2)
                page = await source.bars(0, market.opening_ms(-3), before + 4)
            assert [bar.bar for bar in page.bars[:3]] == [tuple(row) for row in opened.history[-3:, 0].tolist()]
            assert page.bars[-1] == teller.closed_bars[0, first]
            await source.close()

    asyncio.run(sitting())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("symbols", "step", "reason"),
    [
        (("AAPL", "NOPE"), "1s", "the exchange has no symbol NOPE"),
        (("AAPL",), "7m", "no bars of 7m; Binance offers --step 1s, 1m, 3m"),
        (("AAPL",), "1d", "too short"),
    ],
)
def test_what_the_exchange_has_against_a_market_is_said(
    tmp_path: Path, symbols: tuple[str, ...], step: str, reason: str
) -> None:
    async def sitting() -> None:
        async with running_exchange(tmp_path, "--bar", "1s") as (_, address):
            choice = MarketChoice("binance", symbols)
            with pytest.raises(MarketDataError, match=reason):
                await asyncio.to_thread(open_market, choice, f"http://{address}", step, Settings().wanted_units)

    asyncio.run(sitting())


def test_after_a_429_nothing_is_asked_before_its_time(tmp_path: Path) -> None:
    async def sitting() -> None:
        async with running_exchange(tmp_path, "--bar", "1s", "--weights", "6000/1m") as (venue, address):
            pause = Pause(tmp_path / "pause")
            markets = [BinanceMarket(f"http://{address}", TRADED, pause=pause) for _ in range(2)]
            limits = venue.api.limits
            assert limits is not None
            limits.throttled_until_ms = await markets[0].clock_ms() + 600_000
            with pytest.raises(SourceError) as refused:
                await markets[0].clock_ms()
            assert 600.0 - TIMEOUT_S < refused.value.wait_s <= 600.0
            assert Pause(tmp_path / "pause").refusal() == (429, refused.value.wait_s), "other processes report it"
            banned_before = limits.banned_until_ms
            for market in markets * 20:
                with pytest.raises(SourceError, match="asked for a pause in requests"):
                    await market.clock_ms()
                with pytest.raises(SourceError, match="asked for a pause in requests"):
                    await market.follow_bars(Teller())
            assert limits.banned_until_ms == banned_before
            for market in markets:
                await market.close()

    asyncio.run(sitting())


@pytest.mark.slow
def test_nodes_that_share_an_address_stay_below_its_limit_together(tmp_path: Path) -> None:
    """Each has a client of its own, as processes do."""

    async def sitting() -> None:
        async with running_exchange(tmp_path, "--bar", "1s", "--weights", "100/1s") as (venue, address):
            first = BinanceMarket(f"http://{address}")
            await first.listings(["AAPL"])
            traded = Instruments(("AAPL",), 0.0, 0.0, (0.0001,), (1.0,), (1,))
            nodes = [BinanceMarket(f"http://{address}", traded, facts=first.facts) for _ in range(4)]
            answers, refusals = Counter[int](), set()

            async def ask_on(node: BinanceMarket) -> None:
                while answers.total() < 50:
                    try:
                        await node.bars(0, 0, 10)
                        answers[int(time.time())] += 1
                    except SourceError as error:
                        refusals.add(str(error)[:39])
                        await asyncio.sleep(error.wait_s)

            await asyncio.gather(*map(ask_on, nodes))
            assert refusals <= {"the exchange's rate limit allows no req"}, "the exchange never had to refuse"
            assert max(answers.values()) * 2 <= 100 * BACKFILL_SHARE + 2 * len(nodes), "besides those in flight"
            limits = venue.api.limits
            assert limits is not None
            assert limits._refused == 0
            for node in (first, *nodes):
                await node.close()

    asyncio.run(sitting())
