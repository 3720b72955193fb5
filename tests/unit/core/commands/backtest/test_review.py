"""The warnings, costs and round trips that are worked out after a backtest."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.backtest import review
from core.model.trade_changes import ChangeCount
from core.public.tradetui import backtest
from core.strategy.api import Market, Targets, Weights, parameter
from tests.support.market.backtests import day, run, strategy_of, write_bars

QUIET = [(100, 100.1, 99.9, 100)] * 35


def result_of(signals: Callable[[Market], Any], data: Path | str, **flags: Any) -> Any:
    return backtest(strategy_of(signals), data, **{"account": "margin", "fee_bps": 0, "spread_bps": 0} | flags)


def write_ohlc(folder: Path, bars: Any) -> Path:
    rows = (f"{day(row)},A,{','.join(f'{price:.2f}' for price in bar)},1000" for row, bar in enumerate(bars))
    (folder / "a.csv").write_text("\n".join(("date,symbol,open,high,low,close,volume", *rows, "")), encoding="utf-8")
    return folder / "a.csv"


@pytest.mark.parametrize(
    ("side", "options", "passed"),
    [
        (1, {"stop_loss": 0.2, "take_profit": 0.12}, (1, 1, 0)),
        (1, {"stop_loss": 0.21, "take_profit": 0.13}, (0, 0, 0)),
        (-1, {"stop_loss": 0.15, "take_profit": 0.15}, (0, 1, 0)),
        (-1, {"trailing_stop": 0.1}, (1, 0, 0)),
        (1, {"limit_prices": 99.5}, (0, 0, 1)),
        (-1, {"limit_prices": 100.5}, (0, 0, 1)),
        (1, {"limit_prices": 81}, (0, 0, 1)),  # outside the price band, so never sent
        (1, {"limit_prices": 79}, (0, 0, 0)),
    ],
)
def test_levels_passed_within_a_bar_are_counted(tmp_path: Path, side: int, options: Any, passed: Any) -> None:
    data = write_ohlc(tmp_path, [*QUIET, (100, 112, 80, 100), *QUIET[:3]])
    result = result_of(lambda _: Targets([side], sizes=0.1, rebalance=False, within_bar=False, **options), data)
    assert tuple(result["passed_within_bar"].values()) == passed
    warnings = result["warnings"]
    assert ["high or low passed" in text for text in warnings] == [True] * passed[2]


@pytest.mark.parametrize("fill", ["next-open", "close"])
def test_the_counts_match_what_a_strategy_sees(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fill: str) -> None:
    monkeypatch.setattr(review, "VALUES_AT_ONCE", 7)
    random = np.random.default_rng(3)
    paths = np.round(100 * np.exp(random.normal(0, 0.004, 4_000).cumsum()), 2).reshape(-1, 8)
    bars, exits = [(p[0], p.max(), p.min(), p[-1]) for p in paths], random.uniform(0.015, 0.06, (500, 3))
    exits[::5] = np.inf
    stopped, reached, closes = set(), set(), {}

    def signals(market: Market) -> Any:
        step, side, entry = market.step, np.sign(market.positions[0]), market.entry_prices[0]
        if side:
            opened, (loss, profit, trail) = step - market.bars_held[0], exits[step - 1]
            best, worst = bars[30 + step][1:3][:: int(side)]
            peak = (max if side > 0 else min)([entry, *closes.setdefault(opened, [])])
            closes[opened].append(market.closes[0, -1])
            if side * (1 - worst / entry) >= loss or side * (1 - worst / peak) >= trail:
                stopped.add(opened)
            if side * (best / entry - 1) >= profit:
                reached.add(opened)
        return Targets([np.sin(step / 3)], 0.1, np.nan, *exits[step], within_bar=False)

    found = result_of(signals, write_ohlc(tmp_path, bars), fill=fill)["passed_within_bar"]
    assert (found["stops"], found["targets"]) == (len(stopped), len(reached))
    assert min(len(stopped), len(reached)) > 3


def test_a_limit_between_the_prices_of_the_file_is_honoured(tmp_path: Path) -> None:
    data = write_bars(tmp_path / "a.csv", [100, 101] * 20)
    result = result_of(lambda _: Targets([1], sizes=0.1, limit_prices=100.25), data, spread_bps=2)
    assert {row["limit_price"] for row in result.order_rows[:-1]} == {100.25}


@pytest.mark.parametrize("depth", [1e6, 2.1e4])
def test_the_spread_charged_explains_the_loss_at_a_constant_price(tmp_path: Path, depth: float) -> None:
    data = write_ohlc(tmp_path, [(1.5, 1.61, 1.39, 1.5)] * 40)
    flags = {"spread_bps": 2, "venue_depth_notional": depth}
    result = result_of(lambda market: Targets([market.step % 2], sizes=0.1, rebalance=False), data, **flags)
    charged = result["spread_charged_bps"]
    assert result.equity[0] - result.final_equity == pytest.approx(charged / 2e4 * result["turnover"], rel=1e-3)
    assert charged == pytest.approx(2 if depth == 1e6 else 5.8, abs=0.05)
    assert [f"spread of {charged:.2f} bps, not 2" in text for text in result["warnings"]] == [True] * (depth < 1e6)


@pytest.mark.parametrize("fill", ["next-open", "close"])
@pytest.mark.parametrize(
    "answer", [Targets([0, 1], sizes=0.1, rebalance=False), Targets([0, 1], sizes=0.1), Weights([0, 0.1])]
)
def test_a_delisted_position_is_closed_at_its_last_price(tmp_path: Path, fill: str, answer: object) -> None:
    rows = (f"{day(row)},{100 + row % 3},{20 if row < 40 else 21 if row < 50 else ''}\n" for row in range(90))
    (tmp_path / "a.csv").write_text("date,A,GONE\n" + "".join(rows), encoding="utf-8")
    result = result_of(lambda _: answer, tmp_path / "a.csv", fill=fill)
    assert result["warnings"][0].startswith("positions in delisted instruments were closed at their last prices: GONE")
    (trip,) = result.round_trip_rows
    assert (trip["exit_reason"], trip["exit_price"]) == ("delisted", pytest.approx(21, abs=0.01))
    assert result.order_rows[-1]["market_time"] == day(50)


def test_figures_do_not_depend_on_bars_outside_the_period(tmp_path: Path) -> None:
    daily = [f"{day(row)},{100 + row % 7 + row / 10}," for row in range(120)]
    monthly = [f"{day(30 * row)},100,{50 if row < -40 else ''}" for row in range(-60, 0)]
    figures = []
    for lines in (["date,A", *(line[:-1] for line in daily)], ["date,A,GONE", *monthly, *daily]):
        (tmp_path / "a.csv").write_text("\n".join(lines), encoding="utf-8")
        result = result_of(lambda _: Weights({"A": 0.1}), tmp_path / "a.csv", start=day(40))
        figures.append([result[name] for name in ("sharpe", "bars_per_year", "buy_and_hold_return")])
    assert figures[1] == pytest.approx(figures[0], rel=1e-3)


def test_round_trips_add_up_to_the_result() -> None:
    flags = {"start": "2022-09-01", "fee_bps": 5, "spread_bps": 2}
    result = result_of(lambda market: np.sin(market.step / 3 + np.arange(20)), "us-stocks", **flags)
    profits, fees = np.array([(row["profit"], row["fees"]) for row in result.round_trip_rows]).T
    assert (len(profits), (profits > 0).sum()) == (result["round_trips"], result["winning_round_trips"])
    assert (profits.sum(), fees.sum()) == pytest.approx((result.final_equity - result.equity[0], result["fees"]))


def test_a_starting_holding_is_a_round_trip(tmp_path: Path) -> None:
    result = result_of(lambda _: [0], write_ohlc(tmp_path, QUIET), starting_holdings="A=10@80")
    assert [tuple(row.values()) for row in result.round_trip_rows] == [
        ("A", "long", day(30), day(31), "signal", 1, 10, 80, 100, 0, 200, 0.25)
    ]


def test_a_search_prefers_any_combination_to_a_bankrupt_one(tmp_path: Path) -> None:
    data = write_bars(tmp_path / "a.csv", [100] * 35 + [300, 900, 2_000] + [1_900] * 20)
    short = strategy_of(list, side=parameter(-1))
    short.signals = lambda self, _: Targets([self.side], sizes=0.1, rebalance=False)
    result = backtest(short, data, grid="side=-1/0", account="margin")
    assert [trial["bankrupt"] for trial in result["grid"]["trials"]] == [False, True]
    assert "1 of 2 combinations went bankrupt" in result.text


@pytest.mark.parametrize(
    ("account", "side", "size", "credit"),
    [
        ("margin", 1, 0.9, None),
        ("margin", 1, 1.2, "borrowed"),
        ("margin", -1, 0.1, "short"),
        ("spot", 1, 1.2, None),
        ("spot", -1, 0.1, None),
    ],
)
def test_every_output_names_the_account_and_the_json_its_use_of_credit(
    tmp_path: Path, account: str, side: int, size: float, credit: str | None
) -> None:
    data = write_ohlc(tmp_path, QUIET)
    result = result_of(lambda _: Targets([side], sizes=size), data, account=account)
    assert (result["account"], result["credit_used"]) == (account, credit)
    for shown in (repr(result), result._repr_html_()):
        assert f"bars; {account} account; fills" in shown


def test_the_summary_has_only_the_changes_that_matter(tmp_path: Path) -> None:
    outcome = run(strategy_of(lambda market: [market.step % 2]), write_bars(tmp_path / "a.csv", [100, 101] * 70))
    counts = [("cut", reason, 50) for reason in ("band", "cash", "leverage", "order limit")]
    counts += [("cut", "lot size", 1), ("unfilled", "stop fired", 9), ("unfilled", "no fill", 1)]
    outcome = replace(outcome, account="spot", changes=tuple(ChangeCount(*each) for each in counts))
    assert [sentence.partition(";")[0] for sentence in review.material_changes(outcome)] == [
        "positions were smaller than the strategy asked for, to fit the account's cash",
        "1 order was left unfilled: nothing was offered within the limit price",
        "orders were reduced 50 times: the order was capped at 95 % of its limit",
    ]
    assert len(outcome.to_dict()["changes"]["reasons"]) == len(counts)
