"""A spot account of 100,000 holds 1,000 C at a price of 100, and moves them into A and B at step 3."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.backtest.outcome import BacktestOutcome
from core.strategy.api import Market, Targets
from tests.support.market.backtests import HISTORY, orders_of, run, strategy_of
from tests.support.market.spot import WHOLE_SPOT_ACCOUNT, write_market

STEP = 3


def rotate(
    folder: Path, fill: str, next_opens: tuple[int, ...] = (100, 100, 100), sale_limit: float = np.nan, **flags: Any
) -> BacktestOutcome:
    closes = np.full((HISTORY + 10, 3), 100.0)
    opens = closes.copy()
    opens[HISTORY + STEP + 1] = next_opens

    def wish(market: Market) -> Targets:
        signals = [0, 0, 1] if market.step < STEP else [0.5, 0.5, 0]
        limit = 100 if market.step < STEP else sale_limit
        return Targets(signals, sizes=1, rebalance=False, limit_prices=[np.nan, np.nan, limit])

    flags = WHOLE_SPOT_ACCOUNT | {"starting_cash": 100_000} | flags
    return run(strategy_of(wish), write_market(folder / "prices.csv", closes, opens), fill, **flags)


def filled(outcome: BacktestOutcome, step: int = STEP) -> list[tuple[Any, ...]]:
    return [row[1:] for row in orders_of(outcome, "step", "instrument", "filled_quantity") if row[0] == step]


def changes(outcome: BacktestOutcome) -> dict[tuple[str, str], int]:
    return {(each.kind, each.reason): each.count for each in outcome.changes}


def test_a_sale_pays_for_the_purchases_of_its_own_step(tmp_path: Path) -> None:
    outcome = rotate(tmp_path, "next-open")
    assert filled(outcome) == [("C", 1_000), ("A", 500), ("B", 500)]
    assert changes(outcome) == {}


def test_orders_with_limit_prices_are_budgeted_at_those_prices(tmp_path: Path) -> None:
    assert filled(rotate(tmp_path, "close")) == [("C", 1_000), ("A", 498), ("B", 498)]  # 99,800 / 100.20


def test_cash_is_left_for_the_fees_of_both_sides(tmp_path: Path) -> None:
    outcome = rotate(tmp_path, "next-open", venue_fee_bps=100)
    assert filled(outcome) == [("C", 990), ("A", 485), ("B", 485)]  # (10 + 990 * 99) / 101


@pytest.mark.parametrize("next_opens", [(100, 100, 80), (150, 100, 100)])
def test_a_gap_at_the_open_cuts_the_purchases_in_proportion(tmp_path: Path, next_opens: tuple[int, ...]) -> None:
    outcome = rotate(tmp_path, "next-open", next_opens)
    assert filled(outcome) == [("C", 1_000), ("A", 400), ("B", 400)]
    assert list(changes(outcome)) == [("cut", "cash")]


def test_purchases_are_repeated_with_a_sale_that_was_rejected(tmp_path: Path) -> None:
    outcome = rotate(tmp_path, "close", venue_halts=f"C:{STEP}-{STEP}")
    assert filled(outcome) == [("C", 0), ("A", 0), ("B", 0)]
    assert changes(outcome)["unfilled", "cash"] == 2
    assert filled(outcome, STEP + 1) == [("C", 1_000), ("A", 498), ("B", 498)]


def test_no_purchase_counts_on_a_sale_above_the_close(tmp_path: Path) -> None:
    assert filled(rotate(tmp_path, "close", sale_limit=100.5)) == [("C", 0)]
