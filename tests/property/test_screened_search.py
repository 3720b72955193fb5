"""On random markets, strategies and settings, a search skips no combination that would rank among the best."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest
from numpy.lib.stride_tricks import sliding_window_view

from core.commands.backtest.engine import Backtester
from core.commands.backtest.grid import TRAIN_FRACTION, search, split
from core.commands.backtest.outcome import FillRule
from core.commands.backtest.search.screen import TRIALS_EXACT
from core.commands.backtest.search.trials import Trial
from core.session.settings import load_settings
from core.strategy.api import Market, Strategy, Targets, Weights, parameter
from tests.support.market.backtests import day

GRID = {"length": [4.0, 6.0, 9.0, 12.0, 16.0, 20.0, 25.0, 30.0], "level": [0.1, 0.3, 0.5, 0.7, 0.9]}
RULES = ("channel", "reversion", "strength", "share of rises")
FORMS = (
    "plain",
    "stated",
    "held",
    "weights",
    "drifting weights",
    "stop and target",
    "trailing",
    "stop price",
    "fitted",
)
LIMITS: tuple[dict[str, Any], ...] = (
    {},
    {},
    {"venue_fee_bps": 0, "venue_spread_bps": 30},
    {"starting_cash": 2_000, "lot_sizes": 1},
    {"position_notional_max": 300_000},
    {"default_limits": "cautious"},
)


def write_market(path: Path, random: np.random.Generator) -> Path:
    """Write up to three instruments with fat tails. A third one is listed late, and has gaps."""
    lines = ["date,symbol,open,high,low,close,volume"]
    for symbol in "ABC"[: random.integers(1, 4)]:
        moves = random.standard_t(4, (170, 4)) * random.uniform(0.002, 0.008)
        for row, prices in enumerate(50.0 * np.exp(moves.cumsum()).reshape(moves.shape)):
            if symbol != "C" or (row > 70 and random.random() > 0.02):
                bar = ",".join(f"{each:.2f}" for each in (prices[0], prices.max(), prices.min(), prices[-1]))
                lines.append(f"{day(row)},{symbol},{bar},1000000")
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return path


def signals_of(rule: str, closes: Any, length: int, level: float) -> Any:
    windows = sliding_window_view(np.pad(closes, ((0, 0), (length - 1, 0)), "edge"), length, axis=1)
    lowest = windows.min(axis=2)
    place = (closes - lowest) / (windows.max(axis=2) - lowest + 1e-9)
    if rule == "channel":
        return np.where(place > level, 1.0, -1.0)
    if rule == "reversion":
        return np.where(closes < windows.mean(axis=2) - level * windows.std(axis=2) - 1e-9, 1.0, 0.0)
    if rule == "strength":
        return np.clip((place - 0.5) / level, -1.0, 1.0)
    return np.sign((np.diff(windows) > 0).mean(axis=2) - 0.3 - 0.41 * level)


def strategy(rule: str, form: str, size: float, *, may_short: bool) -> type[Strategy]:
    class Random(Strategy):
        history = 32
        length = parameter(10)
        level = parameter(0.5)
        if form == "fitted":
            fit_history = 40
            refit_every = 30

            def start(self, market: Market) -> None:
                self.side = 1.0 if market.closes[0, -1] > market.closes[0, -self.length] else -1.0

        def all_signals(self, market: Market) -> Any:
            closes = np.asarray(market.closes)
            signals = np.nan_to_num(signals_of(rule, closes, self.length, self.level)) * getattr(self, "side", 1.0)
            signals = signals if may_short else np.maximum(signals, 0.0)
            each = size / len(market)
            distance = 0.05 * self.level
            return {
                "plain": signals,
                "held": Targets(signals, sizes=each, rebalance=False),
                "weights": Weights(signals * each),
                "drifting weights": Weights(np.sign(signals) * each, tolerance=0.01, stop_loss=distance),
                "stop and target": Targets(signals, each, stop_loss=distance, take_profit=0.03, rebalance=False),
                "trailing": Targets(signals, trailing_stop=distance, within_bar=self.length < 15),
                "stop price": Targets(signals, each, stop_price=closes * (1.0 - distance * np.sign(signals))),
            }.get(form, Targets(signals, sizes=each))

    return Random


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100))
@pytest.mark.ci_cases("4", "5")
def test_a_screened_search_has_the_best_of_an_exhaustive_one(tmp_path: Path, seed: int) -> None:
    random = np.random.default_rng(seed)
    account = str(random.choice(["spot", "margin"]))
    form = FORMS[seed % len(FORMS)]
    kind = strategy(str(random.choice(RULES)), form, float(random.choice([0.3, 1.0])), may_short=account == "margin")
    limits = LIMITS[random.integers(len(LIMITS))]
    settings = load_settings(data=write_market(tmp_path / "a.csv", random), account=account, **limits)
    backtester = Backtester(settings, FillRule(random.choice(list(FillRule))), kind)
    _, found = search(backtester, backtester.period(), GRID, processes=1)
    assert not found.failed
    train, _ = split(backtester.period(), TRAIN_FRACTION)
    last_shown = found.trials[TRIALS_EXACT - 1]
    for trial in found.trials:
        if trial.is_estimate:
            exact = Trial(trial.parameters, backtester.run(train, trial.parameters).figures())
            assert exact.sharpe is None or exact.sharpe < last_shown.figures["sharpe"]
    print(f"{form}, {account}, {limits}: {found.estimated} of {len(found.trials)} only estimated")
