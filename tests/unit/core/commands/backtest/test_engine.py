"""Backtests that can be followed by hand: both fill rules, costs, the final close, and the counts of changed trades."""

from __future__ import annotations

import gc
import weakref
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.backtest.outcome import BacktestOutcome
from core.commands.backtest.presentation import conditions
from core.session.settings import ConfigError
from core.session.strategy_source import StrategySource
from core.strategy.api import Market, Strategy, Targets
from core.strategy.checks import check_classes
from core.strategy.load import StrategyError
from tests.support.market.backtests import HISTORY, ROWS, day, orders_of, run, strategy_of, write_bars, write_walk

pytestmark = pytest.mark.slow
HOLD = strategy_of(lambda market: Targets([1.0], sizes=0.1, rebalance=False))
FILL = ("market_time", "side", "filled_quantity", "average_price", "fill_time", "reason")


@pytest.fixture(scope="module")
def gap(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The close is 100 until the first traded bar. The next bar opens at 105, and the price then stays at 110."""
    closes = [100.0] * (HISTORY + 1) + [110.0] * (ROWS - HISTORY - 1)
    opens = [105.0 if row == HISTORY + 1 else close for row, close in enumerate(closes)]
    closes[0] = 100.01  # sets the tick
    return write_bars(tmp_path_factory.mktemp("bars") / "gap.csv", closes, opens)


def changes_of(outcome: BacktestOutcome) -> dict[tuple[str, str], int]:
    return {(each.kind, each.reason): each.count for each in outcome.changes}


@pytest.mark.parametrize(("fill", "price", "filled"), [("next-open", 105.0, HISTORY + 1), ("close", 100.0, HISTORY)])
def test_an_order_fills_by_the_rule_and_the_last_bar_closes_it(gap: Path, fill: str, price: float, filled: int) -> None:
    outcome = run(HOLD, gap, fill)
    assert orders_of(outcome, *FILL) == [
        (day(HISTORY), "buy", 1_000, price, day(filled), "signal"),
        (day(ROWS - 1), "sell", 1_000, 110.0, day(ROWS - 1), "final close"),
    ]
    assert outcome.curve.equity.tolist() == [1e6] + [1e6 + 1_000 * (110.0 - price)] * (ROWS - HISTORY)


def test_a_file_of_closes_fills_at_the_next_close(tmp_path: Path) -> None:
    file = write_bars(tmp_path / "a.csv", [100.0] * (HISTORY + 1) + [103.5] * (ROWS - HISTORY - 1))
    outcome = run(HOLD, file)
    assert orders_of(outcome, "average_price")[0] == (103.5,)
    assert "fills at the next close (the data has no opens)" in conditions(outcome)


def test_a_round_trip_counts_once_however_many_fills_it_takes(gap: Path) -> None:
    strategy = strategy_of(lambda market: Targets([1.0 if market.step < 9 else -1.0], sizes=0.2, rebalance=False))
    found = run(strategy, gap, venue_depth_notional=20_000).figures()
    assert found["orders"] > 5
    assert (found["winning_round_trips"], found["round_trips"]) == (1, 2)


def test_a_file_that_is_too_short_for_a_swarm_can_be_backtested(tmp_path: Path) -> None:
    file = write_walk(tmp_path / "a.csv", rows=HISTORY + 10)
    assert orders_of(run(HOLD, file), "market_time") == [(day(HISTORY),), (day(HISTORY + 9),)]
    with pytest.raises(ConfigError, match="10 steps are too few: a backtest needs 23"):
        run(HOLD, write_walk(tmp_path / "b.csv", rows=10))


def test_spread_and_fee_are_paid_on_both_sides(gap: Path) -> None:
    outcome = run(HOLD, gap, "close", venue_fee_bps=10, venue_spread_bps=20, until=day(HISTORY + 5))
    (bought, first_fee), (sold, second_fee) = orders_of(outcome, "average_price", "fee")
    assert (bought, first_fee, sold, second_fee) == (100.1, 100.1, 109.89, 109.89)
    assert outcome.figures()["final_equity"] == pytest.approx(1e6 + 1_000 * (sold - bought) - first_fee - second_fee)


def test_a_limit_price_is_kept_at_the_next_open_and_the_miss_is_counted(gap: Path) -> None:
    strategy = strategy_of(lambda market: Targets([1.0], 0.1, market.closes[:, -1] + 0.5, rebalance=False))
    outcome = run(strategy, gap)
    assert orders_of(outcome, "limit_price", "state")[:2] == [(100.5, "expired"), (110.5, "filled")]
    assert changes_of(outcome) == {("unfilled", "no fill"): 1}


def test_the_final_close_sells_more_than_the_book_holds(gap: Path) -> None:
    outcome = run(HOLD, gap, venue_depth_notional=5_000)
    assert changes_of(outcome)["unfilled", "partial fill"] >= 3
    assert orders_of(outcome, "filled_quantity", "state")[-1] == (1_000, "filled")
    assert outcome.curve.exposure[-1] == 0.0


def test_a_limit_that_binds_is_named(gap: Path) -> None:
    strategy = strategy_of(lambda market: Targets([1.0], sizes=1.0, rebalance=False))
    outcome = run(strategy, gap, "close", position_notional_max=250_000)
    assert ("cut", "position limit") in changes_of(outcome)
    assert outcome.to_dict()["changes"]["cut"] >= 1


def test_vetoes_and_rejections_are_counted(tmp_path: Path) -> None:
    file = write_walk(tmp_path / "a.csv")
    vetoed = run(HOLD, file, var_budget_fraction=1e-6)
    assert (changes_of(vetoed), len(vetoed.orders)) == ({("vetoed", "var budget"): ROWS - HISTORY - 1}, 0)
    halted = run(HOLD, file, venue_halts="A:0-2")
    assert changes_of(halted) == {("denied", "venue: market closed"): 3}
    assert [state for (state,) in orders_of(halted, "state")] == ["rejected"] * 3 + ["filled"] * 2


def test_the_strategy_sees_its_fills_and_no_later_price(gap: Path) -> None:
    seen = []

    def signals(market: Market) -> Any:
        seen.append((market.step, str(market.time)[:10], market.closes[0, -1], market.positions[0], market.cash))
        return Targets([1.0], sizes=0.1, rebalance=False)

    run(strategy_of(signals), gap)
    assert seen[:2] == [(0, day(HISTORY), 100.0, 0.0, 1e6), (1, day(HISTORY + 1), 110.0, 1_000.0, 1e6 - 105_000)]


def test_later_bars_change_no_earlier_order(tmp_path: Path) -> None:
    strategy = strategy_of(lambda market: np.sign(market.closes[:, -1] - market.closes[:, -10]))
    file = write_walk(tmp_path / "a.csv")
    short, whole = (list(run(strategy, file, until=until).order_rows()) for until in (day(120), ""))
    assert len(short) > 10
    assert short[:-1] == whole[: len(short) - 1]


def test_a_failure_stops_the_backtest_with_its_bar(gap: Path) -> None:
    with pytest.raises(StrategyError, match=f"stopped at {day(HISTORY + 3)}: .*ZeroDivisionError"):
        run(strategy_of(lambda market: [0 // (market.step - 3)]), gap)
    with pytest.raises(StrategyError, match=r"before its first bar: .*ZeroDivisionError"):
        run(strategy_of(lambda market: [0], start=lambda *_: 1 / 0), gap)


def test_ruin_is_reported_and_the_figures_stay_finite(tmp_path: Path) -> None:
    file = write_bars(tmp_path / "a.csv", [100.0] * 50 + [2_000.0] * (ROWS - 50))
    outcome = run(
        strategy_of(lambda market: Targets([-1.0], sizes=0.1, rebalance=False)), file, data_reading="jumps=real"
    )
    assert outcome.warnings == (f"the account had lost all its equity on {day(50)}, so the backtest ended there",)
    assert (outcome.dates[1], len(outcome.curve.equity)) == (day(50), 50 - HISTORY + 2)
    assert orders_of(outcome, "side", "average_price")[-1] == ("buy", pytest.approx(2_000, rel=0.01))
    assert np.isfinite(list(outcome.figures().values())).all()


def test_patterns_come_only_from_bars_before_the_first_traded_one(tmp_path: Path) -> None:
    file = write_walk(tmp_path / "a.csv", rows=400)
    strategy = strategy_of(lambda market: np.sign(market.patterns.expected_return), needs=("patterns", "news"))
    outcome = run(strategy, file, until=day(200))
    assert (outcome.dates[0], len(outcome.orders) > 2) == (day(160), True)
    with pytest.raises(ConfigError, match="without `patterns`"):
        run(strategy, file, start=day(100))


def test_an_instrument_is_traded_only_while_it_has_bars(tmp_path: Path) -> None:
    file, seen = tmp_path / "a.csv", {}
    rows = [f"{day(row)},100,{50 if 80 <= row < 120 and row != 81 else ''}" for row in range(ROWS)]
    file.write_text("\n".join(["date,AA,BB", *rows]), encoding="utf-8")

    def signals(market: Market) -> Targets:
        seen[HISTORY + market.step] = market.states[1], market.known[1, -1]
        return Targets([1, 1], sizes=0.1, rebalance=False)

    assert orders_of(run(strategy_of(signals), file), "instrument", "market_time", "state") == [
        ("AA", day(HISTORY), "filled"),
        ("BB", day(81), "filled"),  # The order of day 80 is sent just before the next open.
        ("BB", day(120), "filled"),
        ("AA", day(ROWS - 1), "filled"),
    ]
    assert [seen[row] for row in (79, 80, 81, 120)] == [("halted", 0), ("trading", 1), ("late", 0), ("delisted", 0)]


def test_own_columns_end_at_the_current_bar_and_are_refused_on_a_live_market(tmp_path: Path) -> None:
    file = tmp_path / "a.csv"
    rows = [f"{day(row)},A,100,{row}" for row in range(ROWS)]
    file.write_text("\n".join(["date,symbol,close,forecast", *rows]), encoding="utf-8")

    class Forecast(Strategy):
        history = 100

        def signals(self, market: Market) -> Targets:
            assert market.columns["forecast"].shape == market.closes.shape
            return Targets(market.columns["forecast"][:, -1] == 150, sizes=0.1)

    assert orders_of(run(Forecast, file), "market_time") == [(day(150),), (day(151),)]
    with pytest.raises(StrategyError, match="no numeric column 'score'; its extra columns are: forecast"):
        run(strategy_of(lambda market: market.columns["score"]), file)
    with pytest.raises(ConfigError, match="a live market has no extra columns"):
        check_classes([StrategySource(Path(__file__), "", "Forecast")], [Forecast], "", live=True)


@pytest.mark.parametrize("fill", ["next-open", "close"])
def test_an_untraded_instrument_with_more_days_changes_no_fill(tmp_path: Path, fill: str) -> None:
    header, *bars = write_walk(tmp_path / "a.csv").read_text(encoding="utf-8").splitlines()
    weekdays = [bar for row, bar in enumerate(bars) if row % 7 < 5]

    def signals(market: Market) -> Any:
        side = 1 if market.time.astype("datetime64[D]").astype(int) // 17 % 2 else -1
        return Targets({"A": side}, sizes=0.2, stop_loss=0.01, rebalance=False)

    fills = []
    for others in ([], [bar.replace(",A,", ",Z,") for bar in bars]):
        file = tmp_path / f"{len(others)}.csv"
        file.write_text("\n".join([header, *weekdays, *others]), encoding="utf-8")
        fills.append(orders_of(run(strategy_of(signals), file, fill, day(63)), *FILL[1:]))
    assert fills[0] == fills[1]
    assert sum(row[-1] == "stop loss" for row in fills[0]) > 3


def test_a_finished_run_frees_its_strategy_without_the_garbage_collector(gap: Path) -> None:
    """The collector finalises objects in any order, and so can lose what the strategy has written to an open file."""
    alive = weakref.WeakSet()

    class Watched(Strategy):
        def signals(self, market: Market) -> list[float]:
            alive.add(self)
            return [1.0]

    gc.disable()
    try:
        assert orders_of(run(Watched, gap), "side")
        assert not alive
    finally:
        gc.enable()
