"""Which of two sessions earned more: equal ones are seldom told apart, a real edge is found."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest
from numpy.typing import NDArray

from core.observe.ledger.profit import EquityCurve, ProfitVerdict, profit_difference
from core.session.store import SessionError

PAIRS = 100
STEPS = 250
EDGE_ERRORS = 3.5


def curve(profits: NDArray[np.float64], first_step: int = 0, market: str = "us-stocks") -> EquityCurve:
    equity = 1e6 + np.concatenate([[0.0], np.cumsum(profits)])
    nothing = np.zeros(len(equity))
    steps = first_step + np.arange(len(equity))
    return EquityCurve("session", market, steps, equity, nothing, nothing, nothing, 252.0)


@pytest.mark.slow
def test_equal_ones_are_seldom_told_apart_and_an_edge_is_found() -> None:
    told_apart = found = 0
    for seed in range(PAIRS):
        random = np.random.default_rng(seed)
        market = 5_000.0 * random.standard_t(4, STEPS)  # moves both, and cancels
        first, second = (market + 1_000.0 * random.standard_t(5, STEPS) for _ in range(2))
        edge = EDGE_ERRORS * float((second - first).std()) / np.sqrt(STEPS)
        told_apart += profit_difference(curve(first), curve(second)).verdict is not ProfitVerdict.CANNOT_TELL
        planted = second - (second - first).mean() + edge * (1.0 + random.normal() / EDGE_ERRORS)
        found += profit_difference(curve(first), curve(planted)).verdict is ProfitVerdict.SECOND
    assert told_apart <= 9
    assert found >= 90


def test_only_steps_that_both_traded_count() -> None:
    profits = np.random.default_rng(1).normal(0.0, 100.0, 80)
    found = profit_difference(curve(profits), curve(profits[20:] + 5.0, first_step=20))
    assert found.steps == 60
    assert found.difference == pytest.approx(300.0)
    assert found.verdict is ProfitVerdict.SECOND
    with pytest.raises(SessionError, match="10 steps were traded by both"):
        profit_difference(curve(profits), curve(profits, first_step=71))
    with pytest.raises(SessionError, match="only be compared on the same market"):
        profit_difference(curve(profits), curve(profits, market="futures-ticks"))


def test_figures_are_as_users_of_other_reports_know_them() -> None:
    earned = curve(np.array([10_000.0, -20_200.0, 9_898.0]))
    assert earned.drawdown.max() == pytest.approx(0.02)
    assert earned.sharpe_ratio == pytest.approx(0.0, abs=1e-6)
    assert earned.time_in_market == 0.0


def test_a_part_has_the_figures_of_its_own_steps() -> None:
    whole = curve(np.array([-500_000.0, 1_000.0, 2_000.0, -3_000.0]))
    whole = replace(whole, fees=np.array([5.0, 100.0, 101.0, 103.0, 104.0]))
    part = whole.at(np.array([1, 2, 3]))
    assert part.drawdown.max() == 0.0
    assert part.fees.tolist() == [0.0, 1.0, 3.0]


def test_half_an_hour_says_nothing_of_a_year() -> None:
    profits = np.random.default_rng(2).normal(10.0, 100.0, 60)
    assert replace(curve(profits), steps_per_year=3e7).sharpe_ratio_told == "–"
    assert float(curve(profits).sharpe_ratio_told) == pytest.approx(curve(profits).sharpe_ratio, abs=0.005)
