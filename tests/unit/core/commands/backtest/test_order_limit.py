"""`order_notional_max` splits a reduction into several orders of one bar. Entries take several bars."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from core.commands.backtest.outcome import BacktestOutcome
from core.strategy.api import Targets, Weights
from tests.support.market.backtests import orders_of, run, strategy_of, write_bars

pytestmark = pytest.mark.slow
LIMIT = 1_000
EXIT_STEP = 2


def leave(folder: Path, answer: Any, fill: str = "close", **flags: Any) -> BacktestOutcome:
    """Backtest an account that holds 25 lots at 100 until `answer` applies, which is at a close of 95."""
    kept = Weights([0.25]) if isinstance(answer, Weights) else Targets([1], sizes=0.25)
    strategy = strategy_of(lambda market: kept if market.step < EXIT_STEP else answer)
    closes = [100.0] * (30 + EXIT_STEP) + [95.0, 80.0, 80.0, 80.0]
    data = write_bars(folder / "a.csv", closes, [100.0, *closes[:-1]])
    usual = {"starting_cash": 7_500, "starting_holdings": "A=25@100", "order_notional_max": LIMIT}
    return run(strategy, data, fill, **usual | flags)


def lots_at(outcome: BacktestOutcome, step: int) -> list[int]:
    orders = outcome.orders[outcome.orders["step"] == step]
    return (orders["side"] * orders["filled_lots"]).tolist()


@pytest.mark.parametrize("fill", ["close", "next-open"])
@pytest.mark.parametrize("answer", [Targets([0]), Targets([0], rebalance=False), Weights([0])])
def test_an_exit_is_several_orders_of_one_bar_and_no_changed_trade(tmp_path: Path, answer: Any, fill: str) -> None:
    outcome = leave(tmp_path, answer, fill)
    assert lots_at(outcome, EXIT_STEP) == [-9, -8, -8]
    assert set(orders_of(outcome, "state", "average_price")) == {("filled", 95.0)}
    assert len(outcome.round_trips) == 1
    assert outcome.changes == ()


def test_a_reversal_closes_at_once_and_opens_over_several_bars(tmp_path: Path) -> None:
    outcome = leave(tmp_path, Targets([-1], sizes=0.25))
    assert [lots_at(outcome, EXIT_STEP + bars) for bars in range(3)] == [[-9, -8, -8], [-11], [-11]]


@pytest.mark.parametrize("answer", [Targets([1], sizes=0.25, stop_loss=0.02), Targets([0], limit_prices=[94.5])])
def test_a_stop_and_a_sale_at_the_strategys_own_limit_price_are_one_order(tmp_path: Path, answer: Any) -> None:
    sales = leave(tmp_path, answer).orders
    assert sales["filled_lots"][sales["side"] < 0].tolist() == [25]


@pytest.mark.parametrize(("depth", "filled"), [(700, [-9, -8, -8]), (200, [-9, -1])])
def test_the_slices_share_one_order_book_and_bring_in_what_one_order_would(
    tmp_path: Path, depth: int, filled: list[int]
) -> None:
    costs = {"venue_fee_bps": 7, "venue_spread_bps": 2, "venue_depth_notional": depth}
    sliced = leave(tmp_path, Targets([0]), **costs)
    whole = leave(tmp_path, Targets([0]), **costs, order_notional_max=0)
    assert lots_at(sliced, EXIT_STEP) == filled
    assert sliced.curve.equity.tolist() == whole.curve.equity.tolist()
    assert sliced.changes == whole.changes
    for column in ("filled_lots", "value_quanta", "fee_quanta"):
        assert sliced.orders[column].sum() == whole.orders[column].sum()
