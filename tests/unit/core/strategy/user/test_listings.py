"""What a strategy sees of an instrument before its first price. `tests/property/test_late_listings.py` has more."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.strategy.api import Market, Strategy, Targets
from core.strategy.load import StrategyError
from tests.support.market.backtests import HISTORY, ROWS, day, orders_of, run, strategy_of, vectorised, write_bars

pytestmark = pytest.mark.slow

LISTING_ROW = 100
REVEALED = "saw the first price of AA too early"
REPEATED = "these repeat the first price"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Write prices in which the first instrument is listed late, at 77."""
    walks = (100 + np.random.default_rng(1).normal(0, 1, (ROWS, 2)).cumsum(axis=0)).round(2)
    late = [""] * LISTING_ROW + [str(77 + row % 7) for row in range(ROWS - LISTING_ROW)]
    lines = [f"{day(row)},{late[row]},{walks[row, 0]},{walks[row, 1]}" for row in range(ROWS)]
    path = tmp_path / "a.csv"
    path.write_text("\n".join(["date,AA,BB,CC", *lines]), encoding="utf-8")
    return path


def test_prices_are_nan_until_the_listing(file: Path) -> None:
    seen: dict[int, list[float]] = {}
    note = seen.__setitem__  # hides the side effect, which would change what the strategy sees

    class Looking(Strategy):
        history = HISTORY

        def start(self, market: Market) -> None:
            assert np.isnan(market.closes[0]).all()

        def signals(self, market: Market) -> Any:
            prices = [market.closes[0, 0], market.bars.open[0, -1], market.indicators.ema_fast[0]]
            note(HISTORY + market.step, [*prices, market.inputs.close[0], market.equity])
            return [0, 0, 0]

    assert ["sees NaN for AA" in text for text in run(Looking, file).warnings] == [True]
    np.testing.assert_allclose([seen[LISTING_ROW - 1], seen[LISTING_ROW]], [[np.nan] * 4 + [1e6], [77] * 4 + [1e6]])


def test_a_row_number_keeps_its_instrument(file: Path) -> None:
    outcome = run(strategy_of(lambda market: np.eye(len(market))[1]), file)
    assert set(orders_of(outcome, "instrument")) == {("BB",)}
    assert outcome.warnings == ()


@pytest.mark.parametrize(
    "strategy",
    [
        strategy_of(lambda market: [0, np.sign(market.closes[1, -1] - market.closes[0, -1]), 0]),
        strategy_of(lambda market: np.eye(3)[market.closes[:, -1].argmax()]),
        strategy_of(lambda _: [0, 1, 0], start=lambda self, market: setattr(self, "mean", market.closes.mean())),
        strategy_of(lambda _: [0, 1, 0], start=lambda _, market: int(market.closes[0, 0])),
        strategy_of(lambda market: np.ones(3) * (market.closes > market.closes.mean(axis=0))[:, -1]),
    ],
    ids=["pair", "ranking of fixed rows", "start fits NaN", "start raises", "mean of fixed rows"],
)
def test_a_strategy_that_cannot_handle_nan_trades_with_a_warning(file: Path, strategy: type[Strategy]) -> None:
    outcome = run(strategy, file)
    assert orders_of(outcome, "market_time")[0] == (day(HISTORY),)
    assert [REVEALED in text for text in outcome.warnings if REPEATED not in text] == [True]


def test_nan_does_not_get_into_a_strategys_state(file: Path) -> None:
    class Smoothing(Strategy):
        mean: Any = 0.0

        def signals(self, market: Market) -> Any:
            self.mean = (self.mean + market.closes[:, -1]) / 2
            return np.sign(market.closes[:, -1] - self.mean)

    outcome = run(Smoothing, file)
    assert ("AA",) in orders_of(outcome, "instrument")
    assert REVEALED in outcome.warnings[-1]


@pytest.mark.parametrize("container", [np.array, np.float32, np.ndarray.tolist])
def test_a_nan_that_start_fits_does_not_outlast_the_listing(file: Path, container: Any) -> None:
    class Fitted(Strategy):
        def start(self, market: Market) -> None:
            self.model = {"means": container(market.closes.mean(axis=1))}

        def signals(self, market: Market) -> Any:
            return market.closes[:, -1] > self.model["means"]

    outcome = run(Fitted, file)
    assert ("AA",) in orders_of(outcome, "instrument")
    assert REVEALED in outcome.warnings[-1]


def test_a_strategy_with_side_effects_gets_no_extra_call(file: Path) -> None:
    calls: list[object] = []

    class Recording(Strategy):
        history = HISTORY

        def start(self, market: Market) -> None:
            calls.append("start")
            self.mean = market.closes.mean()

        def signals(self, market: Market) -> Any:
            calls.append(market.step)
            return market.closes[:, -1] > 150

    assert REVEALED in run(Recording, file).warnings[-1]
    assert calls == ["start", *range(ROWS - HISTORY)]


def test_what_a_strategy_sees_does_not_depend_on_the_period(file: Path) -> None:
    def signals(market: Market) -> Any:
        share = 1 / len(market) if market.time > np.datetime64(day(60)) else 0.5
        return np.full(len(market), share)

    for until in (day(50), day(90), ""):
        assert "has no row for AA" in run(strategy_of(signals), file, until=until).warnings[-1]


@pytest.mark.parametrize(("result", "message"), [([0, np.nan, 0], "nan for BB"), ([0] * 4, r"must be \(3,\)")])
def test_mistakes_are_still_explained(file: Path, result: list[float], message: str) -> None:
    with pytest.raises(StrategyError, match=message):
        run(strategy_of(lambda _: result), file)


def test_a_table_gives_the_orders_of_single_steps_across_a_listing(file: Path) -> None:
    def ranks(market: Market) -> Any:
        returns = market.closes / np.roll(market.closes, 5, axis=1)
        return np.sign(returns - returns.mean(axis=0))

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


@pytest.mark.parametrize("is_vectorised", [False, True])
@pytest.mark.parametrize(
    ("bars_listed", "reads_known", "warns"),
    [(1, False, True), (1, True, False), (259, False, True), (260, False, False)],
)
def test_a_position_opened_on_repeated_bars_gets_a_warning(
    tmp_path: Path, is_vectorised: bool, bars_listed: int, reads_known: bool, warns: bool
) -> None:
    listing_row = 280
    lines = [f"{day(row)},{77 + row % 7 if row >= listing_row else ''},{50 + row % 5}" for row in range(560)]
    path = tmp_path / "a.csv"
    path.write_text("\n".join(["date,AA,BB", *lines]), encoding="utf-8")
    entry = day(listing_row + bars_listed - 1)

    def table(market: Market) -> Any:
        return (market.known if reads_known else market.closes > 0) & (market.times >= np.datetime64(entry))

    base = strategy_of(lambda market: Targets(table(market)[:, -1], sizes=0.05))
    if is_vectorised:
        base = vectorised(lambda market: Targets(table(market), sizes=0.05))
    outcome = run(type("Entering", (base,), {"history": 260}), path)
    found = [f"in AA on {entry} while" in text for text in outcome.warnings if REPEATED in text]
    assert found == ([True] if warns else [])
