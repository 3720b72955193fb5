"""Skipping bars, in either form of strategy, gives the result of planning every bar."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import patch

import numpy as np
import pytest

from core.commands.backtest.outcome import BacktestOutcome
from core.strategy.api import Market, Strategy, Targets
from core.strategy.planner import Planner
from tests.support.market.backtests import run, strategy_of, write_walk
from tests.support.market.recordings import Sheet

pytestmark = pytest.mark.slow
ROWS = 300
OPTIONS = {"sizes": (0.05, 0.3, 1.0), "stop_loss": (0.004,), "take_profit": (0.01,), "trailing_stop": (0.006,)}
FLAGS = {
    "gross_exposure_max": (160_000, 400_000),
    "position_notional_max": (157_900,),
    "order_notional_max": (40_000,),
    "target_gross_fraction_max": (0.2,),
    "target_var_fraction_max": (0.001,),
    "daily_loss_fraction_max": (0.001,),
    "short_max_bps": (0, 5_000),
    "starting_cash": (10_000,),
    "venue_fee_bps": (5,),
    "fill": ("close",),
    "account": ("spot",),
    "default_limits": ("cautious",),
}


def told(outcome: BacktestOutcome) -> tuple[Any, ...]:
    return outcome.orders.tolist(), outcome.curve.equity.tolist(), outcome.changes


@pytest.mark.parametrize("seeds", [(*range(8), 105), pytest.param(range(8, 200), marks=pytest.mark.prove)])
def test_random_strategies_and_limits_give_the_result_of_planning_every_bar(tmp_path: Path, seeds) -> None:
    """With the seed 105, a position is too small to open, and later closes lie beyond its target price."""
    for seed in seeds:
        compare(tmp_path / f"{seed}.csv", seed)


def compare(file: Path, seed: int) -> None:
    random = np.random.default_rng(seed)
    n = 1 + seed % 3
    walks = 100 * np.exp(random.normal(0, random.choice([0.002, 0.02]), (ROWS, n)).cumsum(axis=0))
    if n > 1 and random.random() < 0.4:
        walks[:70, 1] = walks[120:135, 1] = walks[240:, 1] = np.nan
    start, hour = np.datetime64("2020-01-01T00:00"), np.timedelta64(1, "h")
    rows = [[str(start + row * hour), *closes] for row, closes in enumerate(walks.round(2).tolist())]
    Sheet(["time", *["AA", "BB", "CC"][:n]], rows).write(file)
    table = random.choice([-1, -0.5, 0, 0.05, 1], (n, ROWS)).repeat(random.integers(1, 50, ROWS), axis=1)
    options, flags = (
        {name: random.choice(values).item() for name, values in each.items() if random.random() < 0.3}
        for each in (OPTIONS, FLAGS)
    )
    if flags.get("short_max_bps"):
        flags.setdefault("position_notional_max", 250_000)
    if "sizes" in options and seed % 4 == 1:
        options["sizes"] = [options["sizes"], *[np.nan] * (n - 1)]
    options["rebalance"] = (random.random(n) < 0.5) if seed % 7 == 0 else bool(seed % 2)
    if seed % 3 == 2 or seed % 5 == 0:  # Prices that lie on either side of the closes, and change with the signals.
        anchors = np.nan_to_num(walks, nan=100.0).T[:, np.arange(ROWS) // 20 * 20]
        table = table[:, :ROWS]
        prices = {"stop_price": anchors * (1 - 0.01 * np.sign(table)), "target_price": anchors * (1 + 0.03 * table)}
        options["within_bar"] = bool(seed % 2)
    else:
        prices = {}
    seen: list[bytes] = []

    class Vectorised(Strategy):
        history = 30

        def all_signals(self, market: Market) -> Targets:
            bars = (market.times - start) // hour
            return Targets(table[:, bars], **options, **{name: each[:, bars] for name, each in prices.items()})

    def signals(market: Market) -> Any:
        facts = market.positions, market.entry_prices, market.bars_held, market.best_prices, market.worst_prices
        others = market.step, market.time, market.cash, market.states, market.stop_prices, market.last_exits
        seen.append(np.array(facts).tobytes() + market.closes.tobytes() + str(others).encode())
        return Vectorised().signals(market)

    expected = told(run(strategy_of(signals, needs=("book",)), file, **flags))  # `needs` turns skipping off
    calls = len(seen)
    if np.isnan(walks).any():  # A late listing may add trial calls.
        assert calls >= ROWS - 30, seed
    else:
        assert calls == ROWS - 30, seed
    assert told(run(strategy_of(signals), file, **flags)) == expected, seed
    assert seen[:calls] == seen[calls:], seed
    assert told(run(Vectorised, file, **flags)) == expected, seed


@pytest.mark.parametrize("options", [{}, {"rebalance": False}, {"rebalance": False, "stop_loss": 0.9}])
def test_few_bars_are_planned(tmp_path: Path, options: dict[str, Any]) -> None:
    strategy = strategy_of(lambda _: Targets([1.0], **options), history=252)
    with patch.object(Planner, "plan", autospec=True, side_effect=Planner.plan) as plan:
        run(strategy, write_walk(tmp_path / "a.csv", rows=1_252))
    assert 2 <= plan.call_count < 100


def test_a_result_that_is_changed_in_place_is_traded(tmp_path: Path) -> None:
    result = Targets(np.zeros(1), sizes=0.1, rebalance=False)

    def signals(market: Market) -> Targets:
        result.signals[0] = 100 <= market.step < 110
        return result

    assert run(strategy_of(signals), write_walk(tmp_path / "a.csv")).orders["step"].tolist() == [100, 110]
