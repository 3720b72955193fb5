"""Which combinations a search backtests, and how it marks the others."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from core.commands.backtest.search.screen import due_numbers
from core.commands.backtest.search.trials import Trial
from core.public.tradetui import backtest
from tests.support.market.backtests import write_walk

CROSS = """\
import numpy as np
from tradetui import Strategy, Targets, parameter


class Lagged(Strategy):
    history = 30
    fast = parameter(1)
    slow = parameter(20)

    def all_signals(self, market):
        recent, earlier = (np.roll(market.closes, lag, axis=1) for lag in (self.fast, self.slow))
        return Targets(recent > earlier, sizes=0.5)
"""


def figures(sharpe: float, **others: Any) -> dict[str, Any]:
    return {"sharpe": sharpe, "orders": 1, "bankrupt": False} | others


def backtested(truth: Callable[[int], dict[str, Any]], unknown: int = -1) -> set[int]:
    """Screen 100 combinations, each of which is estimated to have its number as its Sharpe ratio."""
    estimates = [Trial({"n": n}, {} if n == unknown else figures(n), is_estimate=True) for n in range(100)]
    backtests: dict[int, Trial] = {}
    while due := due_numbers(estimates, backtests):
        backtests |= {n: Trial({"n": n}, truth(n)) for n in due}
    return set(backtests)


def test_good_estimates_leave_the_best_ten_the_probes_and_the_unknown() -> None:
    assert backtested(figures, unknown=7) == {0, 7, 50, *range(90, 100)}


def test_the_largest_error_widens_the_margin() -> None:
    assert backtested(lambda n: figures(n + 2 * (n == 50))) == {0, 50, *range(84, 100)}


def test_failed_backtests_are_replaced_by_the_next_best() -> None:
    assert backtested(lambda n: figures(n) if n < 85 else {}) == {0, 50, *range(75, 100)}


@pytest.mark.parametrize("surprise", [{"bankrupt": True}, {"orders": 0}, {"sharpe": 40}])
def test_a_poor_estimate_has_everything_backtested(surprise: dict[str, Any]) -> None:
    assert backtested(lambda n: figures(n) | (surprise if n == 0 else {})) == set(range(100))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("grid", "mark"), [("fast=0:4,slow=10:15", ">≈"), ("slow=10:21,fast=0:2", 'r="1"')], ids=["few", "many"]
)
def test_estimates_are_marked(tmp_path: Path, grid: str, mark: str) -> None:
    (tmp_path / "lagged.py").write_text(CROSS, encoding="utf-8")
    files = {"json": tmp_path / "out.json", "html": tmp_path / "out.html"}
    backtest(tmp_path / "lagged.py", write_walk(tmp_path / "a.csv"), grid=grid, processes=1, **files)
    trials = json.loads(files["json"].read_text(encoding="utf-8"))["grid"]["trials"]
    page = files["html"].read_text(encoding="utf-8")
    estimates = [each for each in trials if each["estimated"]]
    assert not any(each["estimated"] for each in trials[:10])
    assert (estimates[0].keys(), estimates[0]["fees"]) == (trials[0].keys(), None)
    assert page.count(mark) == len(estimates)
    assert f"{len(estimates)} worse combinations were only estimated" in page
