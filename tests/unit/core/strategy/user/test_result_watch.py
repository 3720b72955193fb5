"""The warnings about a `take_profit` that looks like a price, and about too short a `history`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.backtest.notebook import run_backtest
from core.strategy.api import Market, Strategy, Targets, Weights
from tests.support.market.backtests import run, strategy_of, vectorised, write_bars
from tests.support.state.desk import Desk

pytestmark = pytest.mark.slow

LONG_BARS = 300


def above_long_mean(market: Market) -> list[bool]:
    closes = market.closes[0]
    return [closes[-1] > (closes[-LONG_BARS:].mean() if len(closes) >= LONG_BARS else np.nan)]


class Slow(Strategy):
    def signals(self, market: Market) -> Any:
        return above_long_mean(market)


@pytest.mark.parametrize(
    ("close", "take_profit", "warnings"),
    [(100, 110, 1), (60_000, 66_000, 1), (1.1, 1.12, 1), (100, 0.1, 0), (100, 3, 0), (2, 2, 0), (100, 1e9, 0)],
)
def test_a_take_profit_like_a_price(tmp_path: Path, close: float, take_profit: float, warnings: int) -> None:
    file = write_bars(tmp_path / "a.csv", [close] * 40)
    for strategy in (
        strategy_of(lambda _: Targets([1], take_profit=take_profit)),
        vectorised(lambda _: Weights([0.1], take_profit=take_profit)),
    ):
        assert sum("looks like a price" in text for text in run(strategy, file).warnings) == warnings


@pytest.mark.parametrize(("slope", "history", "warnings"), [(1, 0, 1), (1, 50, 1), (1, 300, 0), (-1, 0, 0)])
def test_an_average_longer_than_the_history(tmp_path: Path, slope: int, history: int, warnings: int) -> None:
    file = write_bars(tmp_path / "a.csv", [500 + slope * row for row in range(400)])
    strategy = type("Tested", (Slow,), {"history": history})
    result = run_backtest(strategy, file, {"account": "margin"}, {}, start="", until="", grid=None, processes=None)
    assert sum("set `history = 301`" in text for text in result["summary"]["warnings"]) == warnings


def test_a_node_reports_both(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.strategy.guarded.QUICK_S", 60.0)  # on a busy machine, too
    monkeypatch.setattr("core.strategy.guarded.WAITS_S", 60.0)
    mean = "market.closes[0, -300:].mean() if market.closes.shape[1] >= 300 else np.nan"
    desk = Desk(tmp_path, f"Targets(market.closes[:, -1] > ({mean}), take_profit=110)", range(100, 140))
    assert desk.orders() == {}
    take_profit, history = desk.trader.strategies[0].warnings
    assert "take_profit=110 for S0" in take_profit
    assert "set `history = 301`" in history
