"""The parameter search: its syntax, its choice, and its independence of the test period."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.commands.backtest.engine import Backtester
from core.commands.backtest.grid import parse_grid, search
from core.commands.backtest.outcome import FillRule
from core.commands.backtest.period import Period
from core.session.settings import ConfigError, load_settings
from core.strategy.load import StrategyError
from tests.support.market.backtests import CROSS, day, write_walk

GRID = {"fast": [2.0, 5.0, 8.0], "slow": [10.0, 20.0]}


@pytest.fixture(scope="module")
def cross(tmp_path_factory: pytest.TempPathFactory) -> Backtester:
    folder: Path = tmp_path_factory.mktemp("grid")
    (folder / "cross.py").write_text(CROSS, encoding="utf-8")
    settings = load_settings(data=write_walk(folder / "a.csv", rows=230), strategy=folder / "cross.py")
    return Backtester(settings, FillRule.NEXT_OPEN)


def test_ranges_include_their_end_without_rounding_errors() -> None:
    found = parse_grid("a=5:15:5, b=0.1:0.3:0.1,c=1:3,d=7/2/7,e=-4")
    assert found == {"a": [5, 10, 15], "b": [0.1, 0.2, 0.3], "c": [1, 2, 3], "d": [7, 2], "e": [-4]}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (" , ", "--grid is empty"),
        ("a=50:5:5", "range 'a=50:5:5' is empty"),
        ("a=1:5:0", "step above 0"),
        ("a=1:2:3:4", "more than three numbers"),
        ("a=5,10", "cannot read the numbers in '10'"),
        ("a=1:nan", "cannot read the numbers"),
        ("a=1:1e999999", "cannot read the numbers"),
        ("=1", "names no parameter"),
        ("a=1,a=2", "names a twice"),
        ("a=0:1e30:1e-30", "the limit is 10,000"),
        ("a=1:200,b=1:200", "40,000 or more combinations"),
    ],
)
def test_a_bad_grid_is_refused(text: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parse_grid(text)


@pytest.mark.slow
def test_the_best_of_the_first_part_is_reported_on_the_rest(cross: Backtester) -> None:
    outcome, found = search(cross, cross.period(), GRID, processes=1)
    assert (found.dates, outcome.dates) == ((day(30), day(169)), (day(170), day(229)))
    alone = {
        (fast, slow): cross.run(Period(30, 170), {"fast": fast, "slow": slow}).figures()["sharpe"]
        for fast in GRID["fast"]
        for slow in GRID["slow"]
    }
    assert tuple(outcome.parameters.values()) == max(alone, key=alone.__getitem__)
    assert outcome.to_dict() == cross.run(Period(170, 230), outcome.parameters).to_dict()


@pytest.mark.slow
def test_failed_combinations_are_kept_apart(cross: Backtester) -> None:
    outcome, found = search(cross, cross.period(), {"slow": [500.0, 10.0]}, processes=1)
    assert (outcome.parameters["slow"], [each.parameters for each in found.failed]) == (10, [{"slow": 500}])
    with pytest.raises(
        StrategyError,
        match=r"the backtest failed for every parameter combination of --grid; with slow=500: .*history = 500",
    ):
        search(cross, cross.period(), {"slow": [500.0]}, processes=1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("grid", "fraction", "message"),
    [
        ({"quick": [1.0]}, 0.7, "no parameter quick; it has fast, slow"),
        ({"fast": [5.0, 31.0]}, 0.7, "fast = 31: must be a whole number from 1 to 30"),
        (GRID, 1.0, "must be above 0 and below 1"),
        (GRID, 0.999, "each part needs at least 2"),
    ],
)
def test_a_search_is_checked_first(
    cross: Backtester, grid: dict[str, list[float]], fraction: float, message: str
) -> None:
    with pytest.raises(ConfigError, match=message):
        search(cross, cross.period(), grid, train_fraction=fraction)
