"""Backtests of `Weights`: instruments without bars, both forms of a strategy, and the messages for bad weights."""

from __future__ import annotations

from datetime import date
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray

from core.commands.backtest.outcome import BacktestOutcome
from core.exchanges.local.settings import ExchangeSettings
from core.strategy.api import Market, Strategy, Weights
from core.strategy.load import StrategyError
from core.strategy.user.answers import LEVERAGE_MAX
from tests.support.market.backtests import FIRST_DAY, HISTORY, day, orders_of, run, strategy_of
from tests.support.market.recordings import Sheet

pytestmark = pytest.mark.slow

STEPS = 40


def write(folder: Path, closes: NDArray[np.float64]) -> Path:
    """Write `closes`, [steps, instruments], after a history that repeats the first row."""
    table = np.pad(closes.round(2), ((HISTORY, 0), (0, 0)), mode="edge")
    symbols = [f"S{at}" for at in range(table.shape[1])]
    rows = [[day(row), *each] for row, each in enumerate(table.tolist())]
    return Sheet(["date", *symbols], rows).write(folder / "prices.csv")


def flat(instruments: int) -> NDArray[np.float64]:
    return np.full((STEPS, instruments), 100.0)


def trades(outcome: BacktestOutcome) -> list[tuple[int, int, float]]:
    """Return the step, instrument and signed shares of each order before the final close."""
    rows = orders_of(outcome, "step", "instrument", "side", "filled_quantity", "reason")
    return [
        (step, int(symbol[1:]), shares if side.lower() == "buy" else -shares)
        for step, symbol, side, shares, reason in rows
        if reason == "rebalance"
    ]


def vectorised(all_signals: Any) -> type[Strategy]:
    return type("Tested", (Strategy,), {"history": HISTORY, "all_signals": lambda _, market: all_signals(market)})


def rows_of(market: Market) -> Any:
    return (market.times - FIRST_DAY) // np.timedelta64(1, "D")


@pytest.mark.parametrize("weight", [0.1, 0.10000000002, 0.10004])
def test_ten_equal_weights_buy_all_ten_on_a_spot_account_however_they_were_rounded(
    tmp_path: Path, weight: float
) -> None:
    outcome = run(strategy_of(lambda _: Weights([weight] * 10)), write(tmp_path, flat(10)), account="spot")
    assert trades(outcome) == [(0, at, 1_000) for at in range(10)]


def test_new_weights_are_reached_in_one_step(tmp_path: Path) -> None:
    strategy = strategy_of(lambda market: Weights([0.6, 0.4] if market.step < 10 else {"s1": 0.71, "S0": 0.29}))
    outcome = run(strategy, write(tmp_path, flat(2)))
    assert trades(outcome) == [(0, 0, 6_000), (0, 1, 4_000), (10, 0, -3_100), (10, 1, 3_100)]


def test_a_change_between_two_leveraged_weights_is_noticed(tmp_path: Path) -> None:
    strategy = strategy_of(lambda market: Weights([1.2 if market.step < 10 else 1.4]))
    assert trades(run(strategy, write(tmp_path, flat(1)))) == [(0, 0, 12_000), (10, 0, 2_000)]


def test_the_weight_of_a_late_listing_waits_in_cash(tmp_path: Path) -> None:
    closes = flat(2)
    closes[5:, 0] = 125
    closes[:10, 1] = np.nan
    outcome = run(strategy_of(lambda _: Weights([0.5, 0.5])), write(tmp_path, closes), "close")
    assert trades(outcome) == [(0, 0, 5_000), (10, 0, -500), (10, 1, 5_625)]


def test_a_rotation_out_of_a_halted_share_does_not_borrow(tmp_path: Path) -> None:
    closes = flat(2)
    closes[8:12, 0] = np.nan
    strategy = strategy_of(lambda market: Weights([0.7, 0.0] if market.step < 10 else [0.0, 1.0]))
    outcome = run(strategy, write(tmp_path, closes), "close")
    assert trades(outcome) == [(0, 0, 7_000), (10, 1, 3_000), (12, 0, -7_000), (12, 1, 7_000)]


@pytest.mark.parametrize("last", [1.0, 0.9])
def test_a_purchase_outlasts_the_halt_of_the_share_whose_sale_pays_for_it(tmp_path: Path, last: float) -> None:
    closes = flat(2)
    closes[11:15, 0] = np.nan
    weights = [[0.7, 0.0]] * 10 + [[0.0, 1.0]] * 2 + [[0.0, last]] * STEPS
    strategy = strategy_of(lambda market: Weights(weights[market.step]))
    outcome = run(strategy, write(tmp_path, closes), account="spot")
    assert sum(shares for _, at, shares in trades(outcome) if at == 1) == last * 10_000


def test_a_position_without_a_bar_still_counts_towards_the_leverage_limit(tmp_path: Path) -> None:
    closes = flat(2)
    closes[8:12, 0] = np.nan
    strategy = strategy_of(lambda _: Weights([0.5, 0.5], tolerance=0.05))
    outcome = run(strategy, write(tmp_path, closes), "close", target_gross_fraction_max=0.5)
    assert trades(outcome) == [(0, 0, 2_500), (0, 1, 2_500)]


@pytest.mark.parametrize("shares", [1, 3])
def test_a_slight_lack_of_cash_costs_one_lot_and_not_one_of_each_instrument(tmp_path: Path, shares: int) -> None:
    strategy = strategy_of(lambda _: Weights([0.1] * 10))
    flags = {"account": "spot", "starting_cash": 1_000 * shares}
    outcome = run(strategy, write(tmp_path, flat(10)), "close", **flags)
    assert sum(bought for _, _, bought in trades(outcome)) == 10 * shares - 1


def test_a_missed_rebalance_is_repeated_once_both_shares_trade(tmp_path: Path) -> None:
    closes = flat(2)
    closes[5:, 0] = 125
    closes[8:12, 0] = closes[12:15, 1] = np.nan
    strategy = strategy_of(lambda market: Weights([0.1, 0.1], rebalance=market.step == 10))
    outcome = run(strategy, write(tmp_path, closes), "close")
    assert trades(outcome)[2:] == [(10, 1, 25), (15, 0, -180)]


@pytest.mark.parametrize("weights", [[0.1, 0.1], {"S0": 0.1, "S1": 0.1}])
def test_all_signals_may_give_constant_weights_and_the_bars_that_rebalance(tmp_path: Path, weights: Any) -> None:
    closes = flat(2)
    closes[5:, 0] = 125
    file = write(tmp_path, closes)
    first = [(0, 0, 1_000), (0, 1, 1_000)]
    assert trades(run(vectorised(lambda _: Weights(weights)), file)) == first
    strategy = vectorised(lambda market: Weights(weights, rebalance=rows_of(market) == HISTORY + 10))
    assert trades(run(strategy, file)) == [*first, (10, 0, -180), (10, 1, 25)]


@pytest.mark.peers
def test_pandas_weights_are_aligned_by_symbol(tmp_path: Path) -> None:
    pd = pytest.importorskip("pandas", reason="pip install '.[peers]'")
    weights = {"S2": 0.12, "S0": 0.1}

    def by_bar(market: Market) -> Weights:
        months = pd.Series(market.times).dt.month
        return Weights(pd.DataFrame(weights, index=market.times), rebalance=months != months.shift())

    for all_signals in (by_bar, lambda _: Weights(pd.Series(weights))):
        assert trades(run(vectorised(all_signals), write(tmp_path, flat(3)))) == [(0, 0, 1_000), (0, 2, 1_200)]


@pytest.mark.parametrize("field", ["weights", "rebalance"])
def test_look_ahead_is_found(tmp_path: Path, field: str) -> None:
    def all_signals(market: Market) -> Weights:
        rises = np.diff(market.closes[0], append=0.0) > 0
        return Weights(0.1 * rises) if field == "weights" else Weights([0.1], rebalance=rises)

    with pytest.raises(StrategyError, match=f"looks ahead.*`{field}`"):
        run(vectorised(all_signals), write(tmp_path, flat(1).cumsum(axis=0) / 100 + 100))


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.ci_cases("0", "1")
def test_both_forms_give_the_result_of_planning_every_bar(tmp_path: Path, seed: int) -> None:
    random = np.random.default_rng(seed)
    closes = 100 * np.exp(random.normal(0, 0.02, (120, 3)).cumsum(axis=0))
    if seed % 2:
        closes[:20, 1] = closes[40:55, 1] = closes[90:, 2] = np.nan
    table = random.choice([0, 0.001, 0.1, 1 / 3], (3, 150)).repeat(random.integers(1, 30, 150), axis=1)
    options: dict[str, Any] = {name: 0.03 for name in ("tolerance", "trailing_stop") if random.random() < 0.4}
    choices = {"account": "spot", "fill": "close", "starting_cash": 10_000, "venue_fee_bps": 10}
    flags: dict[str, Any] = {name: value for name, value in choices.items() if random.random() < 0.5}
    flags |= {} if seed % 3 else {"default_limits": "cautious"}
    whole = vectorised(lambda market: Weights(table[:, rows_of(market)], rows_of(market) % 25 == 0, **options))
    file = write(tmp_path, closes)
    expected = run(strategy_of(whole().signals, needs=("book",)), file, **flags)  # `needs` turns skipping off
    assert len(expected.orders) > 5
    for strategy in (strategy_of(whole().signals), whole):
        outcome = run(strategy, file, **flags)
        assert outcome.orders.tolist() == expected.orders.tolist()
        assert outcome.changes == expected.changes


@pytest.mark.parametrize(
    ("result", "account", "message"),
    [
        (Weights([0.5, np.nan]), "margin", "weight nan for S1; use 0"),
        (Weights([np.inf, 0]), "margin", "weight inf for S0"),
        (Weights([0.5]), "margin", r"one number for each instrument \(2\)"),
        (Weights({"GOLD": 1}), "margin", "unknown symbol 'GOLD'"),
        (Weights([60, 40]), "margin", "need 100 times the equity.*0.6 for 60 %"),
        (Weights([60, 40]), "spot", "cannot borrow; give fractions"),
        (Weights({date(2020, 1, 1): 0.5}), "spot", "weights labelled by date, not by symbol"),
        (Weights([0.6, 0.5]), "spot", "need 1.1 times the equity, but a spot account cannot borrow"),
        (Weights([0.6, -0.1]), "spot", "-0.1 for S1, but a spot account cannot sell short"),
        (Weights([0.6, 0.4], tolerance=5), "margin", "invalid tolerance: 5 must be a fraction"),
        (Weights([0.6, 0.4], rebalance="monthly"), "margin", "invalid rebalance.*True or False"),
    ],
)
def test_bad_weights_stop_the_backtest_with_the_remedy(
    tmp_path: Path, result: Weights, account: str, message: str
) -> None:
    for form in (strategy_of, vectorised):
        with pytest.raises(StrategyError, match=message):
            run(form(lambda _: result), write(tmp_path, flat(2)), account=account)


def test_agents_cannot_share_weights(tmp_path: Path) -> None:
    with pytest.raises(StrategyError, match="with `agents` cannot return Weights"):
        run(strategy_of(lambda _: Weights([1.0]), agents=("a", "b")), write(tmp_path, flat(1)))


def test_weights_may_use_the_credit_that_the_venue_gives() -> None:
    assert ExchangeSettings().leverage_max == LEVERAGE_MAX


def test_returning_nothing_between_rebalances_gets_the_remedy(tmp_path: Path) -> None:
    with pytest.raises(StrategyError, match="return the same signals or Weights again"):
        run(strategy_of(lambda _: None), write(tmp_path, flat(2)))
