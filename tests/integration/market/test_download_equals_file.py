"""Random bars give the same orders, or the same refusal, whether they are downloaded or read from a file."""

from __future__ import annotations

import io
import pickle
import random
import shutil
import time
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from rich.console import Console
from rich.progress import Progress

from core.commands.backtest.engine import Backtester
from core.commands.backtest.live.fetch import LiveFetch
from core.commands.backtest.live.settings import backtest_settings
from core.commands.backtest.outcome import FillRule
from core.market.live.binance import BinanceMarket
from core.session.settings import ConfigError
from core.strategy.api import Market, Strategy, Targets
from tests.support.market.past_bars import NOWHERE

HOUR_MS = 3_600_000
START_MS = 1_704_067_200_000
FIRST_DAY = "2024-01-01"
LAST_DAY = "2024-01-10"
HOURS = range(-60, 240)


class Mean(Strategy):
    history = 30

    def signals(self, market: Market) -> Targets:
        is_above = market.closes[:, -1] > market.closes[:, -30:].mean(axis=1)
        is_busy = market.volumes[:, -1] > market.volumes[:, -2] / 2
        return Targets((is_above & is_busy) * 1.0, sizes=0.2, rebalance=False)


class Exchange:
    """Serves hourly bars as Binance does, and writes them to a file."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.listings: list[dict[str, Any]] = []
        self.bars: dict[str, list[list[Any]]] = {}

    def add(self, symbol: str, dice: random.Random, hours: list[int], swap_hour: int | None = None) -> None:
        """List a coin whose tick changes once. At `swap_hour`, 1,000 old coins become one."""
        size = dice.randint(-6, 4)
        price = dice.uniform(1, 10) * 10.0**size
        early_places, places = (max(0, dice.randint(2, 4) - size) for _ in range(2))
        change_hour = dice.choice(HOURS)
        self.bars[symbol] = []
        for hour in hours:
            first = price * 1_000 if hour == swap_hour else price
            price = first * np.exp(dice.gauss(0, 0.01))
            prices = (first, max(first, price) * 1.002, min(first, price) / 1.002, price)
            texts = [f"{each:.{early_places if hour < change_hour else places}f}" for each in prices]
            opening_ms = START_MS + hour * HOUR_MS
            volume = f"{dice.uniform(1e4, 1e5) / price:.4f}"
            self.bars[symbol].append([opening_ms, *texts, volume, opening_ms + HOUR_MS - 1])
        tick = f"{10.0**-places:.12f}"
        lot = f"{min(1.0, 10.0 ** (-size - 1)):.8f}"
        filters = [
            {"filterType": "PRICE_FILTER", "minPrice": tick, "maxPrice": "1000000000", "tickSize": tick},
            {"filterType": "LOT_SIZE", "minQty": lot, "maxQty": "90000000000", "stepSize": lot},
            {"filterType": "NOTIONAL", "minNotional": "5", "maxNotional": "9000000"},
        ]
        status = "TRADING" if hours[-1] == HOURS[-1] else "BREAK"
        names = {"symbol": symbol, "baseAsset": symbol[:3], "quoteAsset": "USDT"}
        self.listings.append({**names, "status": status, "filters": filters})

    async def get(self, path: str, params: dict[str, Any]) -> Any:
        if path == "time":
            return {"serverTime": time.time_ns() // 10**6}
        if path == "exchangeInfo":
            return {"symbols": self.listings}
        return [bar for bar in self.bars[params["symbol"]] if bar[0] >= params["startTime"]][: params["limit"]]

    def write(self) -> Path:
        rows = [",".join(map(str, (symbol, *bar[:6]))) for symbol, bars in self.bars.items() for bar in bars]
        file = self.folder / "bars.csv"
        file.write_text("\n".join(["symbol,open_time,open,high,low,close,volume", *rows, ""]), encoding="utf-8")
        return file

    def backtester(self, strategy: type[Strategy] = Mean, **flags: Any) -> Backtester:
        market = f"binance:{','.join(self.bars)}"
        settings = backtest_settings(
            None, market=market, market_address=NOWHERE, step="1h", starting_cash=10_000, **flags
        )
        live = LiveFetch(settings, FIRST_DAY, LAST_DAY, Progress(console=Console(file=io.StringIO())))
        return Backtester(settings, FillRule.NEXT_OPEN, strategy, live=live)

    def result(self, **flags: Any) -> Any:
        """Return a backtest's orders, or its refusal without the name of the data."""
        try:
            backtester = self.backtester(**flags)
        except ConfigError as error:
            return error.__cause__.problem
        return list(backtester.run(backtester.period(FIRST_DAY)).order_rows())


@pytest.fixture
def exchange(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Exchange:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    found = Exchange(tmp_path)
    monkeypatch.setattr(BinanceMarket, "get", found.get)
    return found


def random_hours(dice: random.Random, *, is_listed_early: bool) -> list[int]:
    """Return the hours at which a coin trades. It may be listed late, delisted, paused and quiet."""
    first = HOURS[0] if is_listed_early else dice.choice((HOURS[0], dice.randint(-50, 100)))
    stop = dice.choice((HOURS.stop, dice.randint(150, 230)))
    pause_start = dice.randint(first + 1, 140)
    pause = range(pause_start, pause_start + dice.choice((0, 3, 9)))
    quiet_share = dice.choice((0.0, 0.2))
    return [hour for hour in range(first, stop) if hour not in pause and dice.random() >= quiet_share]


@pytest.mark.slow
@pytest.mark.ci_cases("0", "1", "2")
@pytest.mark.parametrize("seed", range(40))
def test_the_download_and_the_file_give_the_same_orders_or_the_same_refusal(exchange: Exchange, seed: int) -> None:
    dice = random.Random(seed)
    has_swap = seed % 4 == 1
    for at, symbol in enumerate(("AAAUSDT", "BBBUSDT", "CCCUSDT")[: 1 + seed % 3]):
        hours = random_hours(dice, is_listed_early=not at)
        exchange.add(symbol, dice, hours, hours[len(hours) // 2] if has_swap and not at else None)
    file = exchange.write()
    reading = ""
    if has_swap:
        refusal = exchange.result()
        assert refusal.startswith("prices jump as at a split or a change of unit: AAAUSDT")
        assert refusal == exchange.result(data=file)
        reading = dice.choice(("jumps=splits", "jumps=real"))
    orders = exchange.result(data_reading=reading)
    assert isinstance(orders, list)
    assert orders
    assert orders == exchange.result(data=file, data_reading=reading)


@pytest.mark.slow
@pytest.mark.ci_cases("0")
@pytest.mark.parametrize("seed", range(12))
def test_downloaded_bars_keep_their_own_precision(exchange: Exchange, seed: int) -> None:
    dice = random.Random(seed)
    for symbol in ("AAAUSDT", "BBBUSDT"):
        exchange.add(symbol, dice, list(HOURS))
    data = exchange.backtester().data
    stated = np.array(list(exchange.bars.values()), np.float64)
    assert data.closes(0, len(HOURS)) == pytest.approx(stated[:, :, 4], rel=1e-4, abs=0)
    lot_sizes = np.array(data.spec.lot_sizes)
    assert np.array_equal(data.events.rest[:, :, 3], np.rint(stated[:, :, 5].T / lot_sizes))


@pytest.mark.slow
def test_the_warm_up_covers_a_long_history(exchange: Exchange) -> None:
    exchange.add("AAAUSDT", random.Random(0), list(range(-1_300, HOURS.stop)))
    backtester = exchange.backtester(type("Long", (Mean,), {"history": 1_200}))
    assert len(backtester.period(FIRST_DAY)) == HOURS.stop
    assert backtester.data.layout.first_trading_row == 1_200


@pytest.mark.slow
def test_downloaded_bars_are_backtested_without_the_cache_as_by_a_worker(exchange: Exchange) -> None:
    dice = random.Random(0)
    exchange.add("AAAUSDT", dice, [hour for hour in HOURS if hour % 7])
    local = exchange.backtester()
    shutil.rmtree(exchange.folder / "home" / "history")
    remote = pickle.loads(pickle.dumps(local.with_classes([]))).with_classes([Mean])
    period = local.period(FIRST_DAY)
    assert remote.run(period).figures() == local.run(period).figures()
