"""A backtest refuses a strategy in which an instrument without a price changes the others' signals."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.strategy.api import Market, Strategy, Targets, Weights, remembered
from core.strategy.load import StrategyError
from tests.support.market.backtests import HISTORY, day, run, strategy_of, vectorised

pytestmark = pytest.mark.slow

ROWS = 120
LATE = range(80, ROWS)
REFUSAL = "the missing prices of A change the signals of the other instruments"


def write(folder: Path, rows_of_a: range) -> Path:
    walks = 100 * np.exp(np.random.default_rng(1).normal(0, 0.02, (4, ROWS)).cumsum(axis=1))
    lines = ["date,symbol,close,worth"]
    for symbol, walk in zip("ABCD", walks, strict=True):
        rows = rows_of_a if symbol == "A" else range(ROWS)
        lines += [f"{day(row)},{symbol},{walk[row]:.2f},{walk[-row]:.2f}" for row in rows]
    (folder / "a.csv").write_text("\n".join(lines), encoding="utf-8")
    return folder / "a.csv"


def gains(market: Market) -> Any:
    return market.closes[:, -1] / market.closes[:, -10]


def above_mean(values: Any) -> Any:
    return (values > values.mean(axis=0)) * 1.0


def above_known(market: Market) -> Any:
    known = market.known[:, -10:].all(axis=1)
    return Weights((known & (gains(market) > gains(market)[known].mean())) * 0.9 / len(market))


class Monthly(Strategy):
    history = HISTORY
    calls = 0

    def start(self, market: Market) -> None:
        self.chosen = np.zeros(len(market))

    def signals(self, market: Market) -> Any:
        self.calls += 1
        if self.calls % 21 == 0:
            self.chosen[:] = self.choose(market)
        return self.chosen

    def choose(self, market: Market) -> Any:
        return above_mean(gains(market))


class Remembering(Strategy):
    history = HISTORY
    calls = remembered(0)

    def signals(self, market: Market) -> Any:
        self.calls += 1
        return above_mean(gains(market))


CARELESS = {
    "mean": strategy_of(lambda market: above_mean(gains(market))),
    "argsort": strategy_of(lambda market: (gains(market).argsort().argsort() >= len(market) - 2) * 1.0),
    "argmax in a fixed shape": strategy_of(lambda market: np.eye(4)[gains(market).argmax()]),
    "sizes": strategy_of(lambda market: Targets(np.ones(len(market)), sizes=gains(market) / gains(market).sum())),
    "stop": strategy_of(lambda market: Targets(np.ones(len(market)), stop_loss=gains(market).mean() / 20)),
    "own column": strategy_of(lambda market: above_mean(market.columns["worth"][:, -1])),
    "indicator": strategy_of(lambda market: above_mean(market.indicators.rsi)),
    "vectorised": vectorised(lambda market: above_mean(market.closes)),
    "monthly": Monthly,
    "remembering": Remembering,
}


@pytest.mark.parametrize("kind", CARELESS)
def test_a_late_listing_must_not_change_the_others(tmp_path: Path, kind: str) -> None:
    with pytest.raises(StrategyError, match=f"{REFUSAL}.*np.nanmean.*without=A"):
        run(CARELESS[kind], write(tmp_path, LATE))


def test_a_listing_matters_only_while_the_strategy_reads_bars_before_it(tmp_path: Path) -> None:
    with pytest.raises(StrategyError, match=REFUSAL):
        run(CARELESS["mean"], write(tmp_path, LATE), start=day(81))
    assert run(CARELESS["mean"], write(tmp_path, LATE), start=day(89)).warnings == ()


def test_a_delisted_instrument_must_not_stay_in_a_ranking(tmp_path: Path) -> None:
    with pytest.raises(StrategyError, match=f"{REFUSAL}: bars after a delisting repeat the last close"):
        run(CARELESS["mean"], write(tmp_path, range(60)))


@pytest.mark.parametrize("rows_of_a", [LATE, range(60)], ids=["listed late", "delisted"])
def test_the_remedy_gives_the_orders_without_the_instrument(tmp_path: Path, rows_of_a: range) -> None:
    period = {"until": day(79)} if rows_of_a == LATE else {"start": day(60)}
    outcome = run(strategy_of(above_known), write(tmp_path, rows_of_a), **period)
    without = run(strategy_of(above_known), tmp_path / "a.csv", data_reading="without=A", **period)
    assert set(without.orders["step"]) == set(outcome.orders["step"]) != set()
    assert outcome.warnings == ()


def test_the_check_leaves_a_strategys_state_alone(tmp_path: Path) -> None:
    careful = type("Careful", (Monthly,), {"choose": lambda _, market: gains(market) > np.nanmean(gains(market))})
    outcome = run(careful, write(tmp_path, LATE))
    assert outcome.orders["step"][0] == 20
    assert outcome.warnings == ()
