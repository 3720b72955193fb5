"""Drawdown and Sharpe ratio on curves that can be checked by hand."""

from __future__ import annotations

import numpy as np
import pytest

from core.model.equity import Drawdown, drawdowns, largest_drawdown, sharpe_ratio, step_returns


def test_the_largest_drawdown_is_the_largest_fraction_not_the_largest_amount() -> None:
    assert largest_drawdown([100, 80, 1_000, 900]) == Drawdown(1_000.0, 20.0, 0.2)


def test_a_curve_in_parts_has_the_drawdown_of_the_whole() -> None:
    equity = 1e6 + np.random.default_rng(1).normal(0.0, 1e3, 200).cumsum()
    found = Drawdown()
    for part in np.array_split(equity, 250):
        found = found.after(part)
    assert found == largest_drawdown(equity)
    assert found.fraction == drawdowns(equity).max()


def test_sharpe_ratio_by_hand() -> None:
    # Returns of 10 % and 30 %: mean 0.2, standard deviation 0.1 × √2.
    assert sharpe_ratio(np.array([100.0, 110.0, 143.0]), 2.0) == pytest.approx(2.0)
    assert sharpe_ratio(np.full(5, 100.0), 252.0) == 0.0


def test_an_account_that_lost_everything_has_finite_figures() -> None:
    equity = np.array([100.0, 0.0, -50.0])
    assert step_returns(equity).tolist() == [-1.0, 0.0]
    assert largest_drawdown(equity).fraction == 1.5


@pytest.mark.parametrize("start", [1e6, 0.0, -1e6])
def test_the_loop_for_few_values_equals_the_vectorised_drawdown(start: float) -> None:
    equity = start + np.random.default_rng(2).integers(-3, 4, 300).cumsum()
    drawdown = Drawdown()
    for part in np.array_split(equity, 30):
        assert drawdown.after_few(part.tolist()) == drawdown.after(part)
        drawdown = drawdown.after(part)
