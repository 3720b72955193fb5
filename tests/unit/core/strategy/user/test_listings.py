"""What a strategy sees of an instrument before its first price. `tests/property/test_late_listings.py` has more."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.strategy.api import Market, Strategy, Targets, Weights
from core.strategy.load import StrategyError
from tests.support.market.backtests import HISTORY, ROWS, day, orders_of, run, strategy_of, vectorised, write_bars

pytestmark = pytest.mark.slow

LISTING_ROW = 100
TIMES = ("market_time", "instrument")
IGNORED = "gave a signal for AA before the listing"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Write prices in which the first instrument is listed late, at 77."""
    walks = (100 + np.random.default_rng(1).normal(0, 1, (ROWS, 2)).cumsum(axis=0)).round(2)
    late = [""] * LISTING_ROW + [str(77 + row % 7) for row in range(ROWS - LISTING_ROW)]
    lines = [f"{day(row)},{late[row]},{walks[row, 0]},{walks[row, 1]}" for row in range(ROWS)]
    path = tmp_path / "a.csv"
    path.write_text("\n".join(["date,AA,BB,CC", *lines]), encoding="utf-8")
    return path


def test_bars_before_a_listing_stay_nan(file: Path) -> None:
    seen: dict[int, list[float]] = {}

    class Looking(Strategy):
        history = HISTORY

        def start(self, market: Market) -> None:
            assert np.isnan(market.closes[0]).all()

        def signals(self, market: Market) -> Any:
            assert (np.isnan([market.closes, *market.bars]) == ~market.known).all()
            latest = [market.closes[0, -1], market.inputs.close[0], market.indicators.bollinger_middle[0]]
            seen[HISTORY + market.step] = [*latest, market.equity]
            return [0, 0, 0]

    assert ["has side effects, so it was not checked" in text for text in run(Looking, file).warnings] == [True]
    mean = np.mean([77 + row % 7 for row in range(20)])
    expected = [[np.nan, np.nan, np.nan, 1e6], [77, 77, np.nan, 1e6], [82, 82, mean, 1e6]]
    np.testing.assert_allclose([seen[LISTING_ROW + bars] for bars in (-1, 0, 19)], expected)


@pytest.mark.parametrize("start", ["", day(LISTING_ROW + 3)])
def test_a_new_instrument_is_traded_once_its_window_is_full(file: Path, start: str) -> None:
    strategy = strategy_of(lambda market: np.sign(market.closes[:, -10:].mean(axis=1)))
    entries = [time for time, symbol in orders_of(run(strategy, file, start=start), *TIMES) if symbol == "AA"]
    assert entries[0] == day(LISTING_ROW + 9)


def test_a_row_number_keeps_its_instrument(file: Path) -> None:
    outcome = run(strategy_of(lambda market: np.eye(len(market))[1]), file)
    assert set(orders_of(outcome, "instrument")) == {("BB",)}
    assert outcome.warnings == ()


def test_a_signal_before_the_listing_is_reported(file: Path) -> None:
    outcome = run(vectorised(lambda market: Weights(np.full(3, 0.1))), file)
    assert all(time >= day(LISTING_ROW) for time, symbol in orders_of(outcome, *TIMES) if symbol == "AA")
    assert [IGNORED in text for text in outcome.warnings] == [True]


def test_all_signals_cannot_read_the_account_before_a_listing(file: Path) -> None:
    with pytest.raises(StrategyError, match="cannot read positions"):
        run(vectorised(lambda market: (market.closes > 0) * (market.cash > 0)), file, until=day(90))


def test_nan_that_spreads_to_other_instruments_is_explained(file: Path) -> None:
    with pytest.raises(StrategyError, match="nan for BB, perhaps because another instrument's bars are NaN"):
        run(strategy_of(lambda market: np.sign(market.closes[:, -1] - market.closes[:, -1].mean())), file)


@pytest.mark.parametrize(("result", "message"), [([0, np.nan, 0], "nan for BB"), ([0] * 4, r"must be \(3,\)")])
def test_mistakes_are_still_explained(file: Path, result: list[float], message: str) -> None:
    with pytest.raises(StrategyError, match=message):
        run(strategy_of(lambda _: result), file)


def test_a_table_gives_the_orders_of_single_steps_across_a_listing(file: Path) -> None:
    def ranks(market: Market) -> Any:
        returns = market.closes / np.roll(market.closes, 5, axis=1)
        return np.sign(returns - np.nanmean(returns, axis=0))

    stepwise = run(strategy_of(lambda market: Targets(ranks(market)[:, -1], sizes=0.2 / len(market))), file)
    tabled = run(vectorised(lambda market: Targets(ranks(market), sizes=0.2 / len(market))), file)
    assert set(stepwise.orders["instrument"]) == {0, 1, 2}
    assert tabled.orders.tolist() == stepwise.orders.tolist()
    with pytest.raises(StrategyError, match="looks ahead"):
        run(vectorised(lambda market: np.roll(ranks(market), -1, axis=1)), file)


def test_a_later_file_of_closes_leaves_the_opens_of_the_others(tmp_path: Path) -> None:
    write_bars(tmp_path / "a.csv", [100] * 60, [99] * 60)
    (tmp_path / "b.csv").write_text(f"date,close\n{day(58)},50\n{day(59)},50\n", encoding="utf-8")
    outcome = run(strategy_of(lambda _: Targets({"A": 1}, sizes=0.01)), tmp_path)
    assert orders_of(outcome, "average_price")[0] == (pytest.approx(99, abs=0.01),)
