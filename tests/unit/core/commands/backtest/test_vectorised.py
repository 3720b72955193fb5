"""Strategies with `all_signals`: their tables, their mistakes, and the check for look-ahead."""

from __future__ import annotations

from collections.abc import Callable
from itertools import accumulate
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.strategy.api import Market, Targets
from core.strategy.load import StrategyError
from tests.support.market.backtests import HISTORY, day, run, strategy_of, vectorised, write_bars, write_walk

LOOKS_AHEAD = {
    "next close": lambda closes: np.sign(np.roll(closes, -1) - closes),
    "centred window": lambda closes: np.sign(closes - np.convolve(closes, np.ones(5) / 5, "same")),
    "scaled by the whole series": lambda closes: np.tanh((closes - closes.mean()) / closes.std()),
    "fitted to the whole series": lambda closes: np.sign(
        closes - np.polyval(np.polyfit(range(len(closes)), closes, 1), range(len(closes)))
    ),
    "the week's last close": lambda closes: np.sign(
        closes.take(np.arange(len(closes)) // 5 * 5 + 4, mode="clip") - closes
    ),
}


@pytest.fixture
def walk(tmp_path: Path) -> Path:
    return write_walk(tmp_path / "a.csv")


@pytest.mark.parametrize("kind", LOOKS_AHEAD)
def test_look_ahead_stops_the_backtest(walk: Path, kind: str) -> None:
    with pytest.raises(StrategyError, match=r"all_signals\(\) looks ahead .* `signals` of A"):
        run(vectorised(lambda market: LOOKS_AHEAD[kind](market.closes[0])), walk)


def test_rare_look_ahead_in_an_option_is_reported_at_its_first_bar(tmp_path: Path) -> None:
    def sized(market: Market) -> Targets:
        rises = np.diff(market.closes, append=0) > 0
        return Targets(np.ones(rises.shape), sizes=np.where(rises, 0.2, 0.1))

    with pytest.raises(StrategyError, match=f"at {day(332)}: .*`sizes` of A is 0.2 on all bars, but 0.1 without"):
        run(vectorised(sized), write_bars(tmp_path / "a.csv", [100] * 333 + [110] * 400 + [120] * 300))


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda market: market.closes[:, -1] * 0, r"shape \(1, 1\), but .* \(1, 200\)"),
        (lambda market: market.closes.T * 0, r"shape \(200, 1\)"),
        (lambda market: market.positions, "cannot read positions"),
        (lambda market: market.bars_held, "cannot read positions"),
        (lambda market: np.where(market.times == np.datetime64(day(77)), np.nan, 0), f"{day(77)}: .*returned nan"),
    ],
)
def test_mistakes_are_explained(walk: Path, function: Callable[[Market], Any], message: str) -> None:
    with pytest.raises(StrategyError, match=message):
        run(vectorised(function), walk)


def test_options_may_change_at_every_bar(walk: Path) -> None:
    def targets(closes: Any) -> Targets:
        return Targets(np.sign(np.sin(closes / 3)), sizes=closes / 2e3, limit_prices=closes, stop_loss=closes / 1e4)

    expected = run(strategy_of(lambda market: targets(market.closes[:, -1])), walk).orders.tolist()
    assert len(expected) > 10
    assert run(vectorised(lambda market: targets(market.closes)), walk).orders.tolist() == expected


@pytest.mark.prove
@pytest.mark.peers
def test_a_data_frame_is_aligned_by_symbol() -> None:
    pandas = pytest.importorskip("pandas")

    def rises(market: Market) -> Any:
        return pandas.DataFrame(market.closes.T, market.times, market.symbols).iloc[:, [5, 2]].diff(9) > 0

    expected = run(strategy_of(lambda market: rises(market).iloc[-1]), "us-stocks", start="2022-01-01").orders
    assert set(expected["instrument"]) == {2, 5}
    assert run(vectorised(rises), "us-stocks", start="2022-01-01").orders.tolist() == expected.tolist()


def test_a_value_fitted_at_the_first_call_comes_from_the_past(walk: Path) -> None:
    lengths = []
    run(vectorised(lambda market: lengths.append(market.closes.shape[1]) or market.closes * 0), walk)
    assert lengths[0] == HISTORY + 1


def test_look_ahead_at_the_one_large_move_of_a_busy_strategy_is_found(tmp_path: Path) -> None:
    def peeking(market: Market) -> Any:
        return np.where(np.diff(market.closes, append=0) > 20, 1, market.closes % 2 / 2)

    with pytest.raises(StrategyError, match=f"at {day(332)}: .*looks ahead"):
        run(vectorised(peeking), write_bars(tmp_path / "a.csv", [100 + k % 2 + 30 * (k > 332) for k in range(999)]))


def above_average(market: Market, span: int) -> Any:
    """Return the relative distance of each close from its exponential average."""
    closes = market.closes[0].tolist()
    return np.divide(closes, list(accumulate(closes, lambda old, new: old + (new - old) * 2 / (span + 1)))) - 1


def test_the_fading_start_of_an_average_is_tolerated(tmp_path: Path) -> None:
    walk = write_walk(tmp_path / "a.csv", 400)
    outcome = run(vectorised(lambda market: np.tanh(30 * above_average(market, 60))), walk)
    assert len(outcome.orders) > 10
    assert outcome.warnings == ()


@pytest.mark.parametrize(
    "function",
    [lambda market: market.closes / market.closes[:, :1] - 1, lambda market: 30 * above_average(market, 400)],
    ids=["the first close", "an average that has not faded"],
)
def test_a_signal_that_needs_more_than_the_history_is_refused(tmp_path: Path, function: Callable) -> None:
    with pytest.raises(StrategyError, match=r"differently in a swarm.*raise `history`"):
        run(vectorised(lambda market: np.tanh(function(market))), write_walk(tmp_path / "a.csv", 600))


def test_slight_look_ahead_cannot_hide_behind_a_fading_average(tmp_path: Path) -> None:
    def peeking(market: Market) -> Any:
        return above_average(market, 60) + 1e-5 * LOOKS_AHEAD["next close"](market.closes[0])

    with pytest.raises(StrategyError, match="looks ahead"):
        run(vectorised(peeking), write_walk(tmp_path / "a.csv", 400))


def test_a_crossing_that_the_fading_start_moves_by_a_bar_is_reported(tmp_path: Path) -> None:
    # At row 320 the average of all bars is still 100.02, and that of the last 252 is 100.
    file = write_bars(tmp_path / "a.csv", [120] * 51 + [100] * 269 + [100.01] + [110] * 20)
    (warning,) = run(vectorised(lambda market: above_average(market, 78) > 1e-9), file).warnings
    assert "at 1 of the checked bars, a swarm's signal would change one bar earlier or later" in warning
