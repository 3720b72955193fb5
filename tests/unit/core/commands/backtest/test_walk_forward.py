"""Backtests of strategies with `fit_history` and `refit_every`."""

from __future__ import annotations

import pickle
import weakref
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray

from core.commands.backtest.presentation import summary_rows
from core.public.tradetui import backtest
from core.session.settings import ConfigError
from core.strategy.api import Market, Strategy, Targets, parameter, switch
from tests.support.market.backtests import CROSS, day, orders_of, run, strategy_of, write_walk
from tests.support.tiers import sized

ROWS = 120
FITS = (58, 78, 98, 118)
"""The rows whose bar numbers are multiples of 20, from row 40 on."""
PATHS = ("simple", "vectorised", "needs")


def model(path: str, fits: list[Market], **members: Any) -> type[Strategy]:
    """Return a strategy with random weights that takes this `path` through the backtest, and records its `fits`."""

    class Model(Strategy):
        history = 25
        fit_history = 40
        refit_every = 20

        def __init__(self) -> None:
            self.noise = np.random.normal(0.0, 0.01)

        def start(self, market: Market) -> None:
            fits.append(market)
            self.levels = market.closes.mean(axis=1, keepdims=True) * (1.0 + self.noise)
            self.size = 0.05 + float(np.nansum(market.closes)) % 0.05

        def all_signals(self, market: Market) -> Any:
            return Targets(np.where(market.closes > self.levels, 1.0, -1.0), sizes=self.size)

    if path != "vectorised":
        members["signals"] = lambda self, market: Strategy.signals(self, market)
    if path == "needs":
        members["needs"] = ("news",)
    return type("Tested", (Model,), members)


def write_panel(file: Path, closes: NDArray[np.float64]) -> Path:
    """Write closes [rows, 3] with a column of their own. B has a gap at a fit, and C is listed at row 90."""
    lines = [
        f"{day(row)},{'ABC'[at]},{close:.2f},{close / 7:.3f}\n"
        for (row, at), close in np.ndenumerate(closes)
        if not (at == 1 and row in (77, 78)) and not (at == 2 and row < 90)
    ]
    file.write_text("date,symbol,close,score\n" + "".join(lines), encoding="utf-8")
    return file


def walks(random: np.random.Generator) -> NDArray[np.float64]:
    return np.asarray(50.0 * np.exp(random.normal(0.0, 0.01, (ROWS, 3)).cumsum(axis=0)))


def windows(fits: list[Market]) -> list[tuple[str, str]]:
    return [(str(each.times[0])[:10], str(each.time)[:10]) for each in fits]


def test_every_path_fits_once_per_period_and_trades_alike(tmp_path: Path) -> None:
    data = write_panel(tmp_path / "a.csv", walks(np.random.default_rng(0)))
    orders = []
    for path in PATHS:
        fits: list[Market] = []
        outcome = run(model(path, fits), data)
        assert windows(fits) == [(day(row - 40), day(row - 1)) for row in FITS]
        assert outcome.to_dict()["fits"]["count"] == 4
        assert ("fits", "4") in summary_rows(outcome)
        assert all((np.isnan(each.closes[2]) == (each.times < np.datetime64(day(90)))).all() for each in fits)
        orders.append(list(outcome.order_rows()))
    assert orders[0] == orders[1] == orders[2] != []


@pytest.mark.parametrize("seed", range(sized(6, full=150)))
def test_later_prices_change_no_fit_and_no_order(tmp_path: Path, seed: int) -> None:
    random = np.random.default_rng(seed)
    closes = walks(random)
    last = int(random.integers(62, ROWS - 10))
    terms = {"fit_history": int(random.integers(2, 40)), "refit_every": int(random.integers(0, 20))}
    other = walks(random)
    other *= closes[last] / other[last]  # A jump between the two walks could look like a split.
    seen = []
    for prices in (closes, np.vstack([closes[: last + 1], other[last + 1 :]])):
        fits: list[Market] = []
        outcome = run(model(PATHS[seed % 3], fits, **terms), write_panel(tmp_path / "a.csv", prices), "close")
        # A pickle holds everything that the fit can reach from its market.
        early_fits = [pickle.dumps(each) for each in fits if each.time <= np.datetime64(day(last))]
        early_orders = [order for order in outcome.order_rows() if str(order[1]) <= day(last)]
        assert early_fits
        assert early_orders
        seen.append((early_fits, early_orders))
    assert seen[0] == seen[1]


def test_a_fit_reads_only_its_window(tmp_path: Path) -> None:
    closes = walks(np.random.default_rng(0))
    fits: list[Market] = []
    for factor in (1.0, 1.1):
        closes[:58] *= factor
        run(model("simple", fits), write_panel(tmp_path / "a.csv", closes), start=day(100), until=day(102))
    first, second = ([*each.bars, each.known, each.columns["score"], each.times, each.indicators] for each in fits)
    np.testing.assert_equal(first, second)
    assert {(each.shape[-1], each.flags.writeable) for each in map(np.asarray, first[:-1])} == {(40, False)}


@pytest.mark.parametrize(("every", "stops"), [(20, (78, 98)), (0, (85,))])
def test_the_period_moves_only_a_single_fit(tmp_path: Path, every: int, stops: tuple[int, ...]) -> None:
    fits: list[Market] = []
    run(model("simple", fits, refit_every=every), write_walk(tmp_path / "a.csv"), start=day(85), until=day(117))
    assert windows(fits) == [(day(row - 40), day(row - 1)) for row in stops]


def test_a_fresh_instance_takes_over_while_bars_are_skipped(tmp_path: Path) -> None:
    alive = weakref.WeakSet[Strategy]()

    class Alternating(Strategy):
        history = 40
        refit_every = 20
        size = parameter(0.0)
        active = switch("active")

        def start(self, market: Market) -> None:
            assert not alive
            alive.add(self)
            side = int(market.time.astype("datetime64[D]").astype(int)) // 20 % 2 * 2 - 1
            self.predict: Any = lambda: [side * self.active]

        def signals(self, market: Market) -> Targets:
            return Targets(self.predict(), sizes=self.size, rebalance=False)

    outcome = run(Alternating, write_walk(tmp_path / "a.csv", 90), toggles="t", strategy_parameters="size=0.01")
    assert orders_of(outcome, "market_time") == [(day(58),), (day(78),), (day(89),)]


def test_several_strategies_keep_their_schedules_in_a_search(tmp_path: Path) -> None:
    files: Any = [tmp_path / f"{name}.py" for name in "abc"]
    for file, every in zip(files, (20, 10, 0), strict=True):
        file.write_text(CROSS.replace(", rebalance=False", "") + f"    refit_every = {every}\n", encoding="utf-8")
    result = backtest(files, write_walk(tmp_path / "a.csv", ROWS), grid="a.fast=2/3", processes=1, account="margin")
    assert (result["from"], result["fits"]["count"]) == (day(95), 3 + 4)


@pytest.mark.parametrize(("rows", "start"), [(59, ""), (ROWS, day(57))])
def test_too_few_bars_are_refused_with_the_remedy(tmp_path: Path, rows: int, start: str) -> None:
    with pytest.raises(ConfigError, match=r"needs 58.*`fit_history` to fewer than 40 bars.*due 18 bars after"):
        run(model("simple", []), write_walk(tmp_path / "a.csv", rows), start=start)


@pytest.mark.parametrize(
    "members",
    [
        {"refit_every": parameter(5)},
        {"refit_every": lambda _: 5},
        {"refit_every": "week"},
        {"start": lambda self, _: setattr(self, "refit_every", 5)},
    ],
)
def test_another_use_of_the_name_only_gets_a_warning(tmp_path: Path, members: dict[str, Any]) -> None:
    outcome = run(strategy_of(lambda _: [1], **members), write_walk(tmp_path / "a.csv", 40))
    assert "fits" not in outcome.to_dict()
    assert "`refit_every` that is not a plain number" in outcome.warnings[0]
