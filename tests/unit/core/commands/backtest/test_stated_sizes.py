"""Only the account and the user's own limits bound the sizes that a strategy states. Default sizes stay cautious."""

from __future__ import annotations

import json
import math
from pathlib import Path
from typing import Any

import pytest

from core.public.tradetui import backtest
from core.strategy.api import Targets, Weights
from tests.support.command_line import said
from tests.support.market.backtests import CROSS, strategy_of, write_bars, write_walk

pytestmark = pytest.mark.slow
WILD = [100.0, 130.0] * 15 + [100.0, 150.0, 200.0]
"""Closes whose value at risk exceeds both of its limits, and which then double."""


FREE: dict[str, Any] = {"fill": "close", "fee_bps": 0, "spread_bps": 0}


def result_of(folder: Path, weight: float, **flags: Any) -> Any:
    strategy = strategy_of(lambda _: Targets([weight / abs(weight)], sizes=abs(weight), rebalance=False))
    return backtest(strategy, write_bars(folder / "a.csv", WILD), **FREE | {"account": "margin"} | flags)


def reasons(result: Any) -> set[str]:
    return {each["reason"] for each in result["changes"]["reasons"]}


@pytest.mark.parametrize(("weight", "cash"), [(1, 1e4), (1, 1e9), (3, 1e6), (-0.5, 1e6)])
def test_one_order_builds_the_whole_position(tmp_path: Path, weight: float, cash: float) -> None:
    result = result_of(tmp_path, weight, starting_cash=cash)
    assert result.final_equity == cash * (1 + weight)
    assert (result.orders, reasons(result)) == (2, set())


@pytest.mark.parametrize(
    "answer", [Weights([1]), Targets([1], sizes=1), Targets([0.1], sizes=10), Targets([1], sizes=1, rebalance=False)]
)
def test_the_default_account_is_invested_in_full_while_it_grows(tmp_path: Path, answer: Any) -> None:
    data = write_bars(tmp_path / "a.csv", [100.0] * 32 + [100 * 1.1**row for row in range(30)])
    result = backtest(strategy_of(lambda _: answer), data)
    assert (result["account"], result.orders) == ("spot", 2)
    assert result.final_equity == pytest.approx(1e6 * 1.1**29, rel=0.005)


def test_a_purchase_that_only_lacks_its_costs_is_complete(tmp_path: Path) -> None:
    strategy = strategy_of(lambda _: Targets([1], sizes=1, rebalance=False))
    result = backtest(strategy, write_walk(tmp_path / "a.csv"), fill="close")
    assert (result.orders, reasons(result)) == (2, set())


def test_a_plain_signal_keeps_its_fraction_of_a_growing_account(tmp_path: Path) -> None:
    data = write_bars(tmp_path / "a.csv", [100 * 1.02**row for row in range(600)])
    result = backtest(strategy_of(lambda _: [1]), data, **FREE)
    assert result.final_equity > 4e6
    assert 0.12 < result["average_invested"] < 0.18
    assert reasons(result) == {"band"}


def test_default_sizes_stay_limited_beside_a_stated_one() -> None:
    def quantities(sizes: Any) -> dict[str, float]:
        strategy = strategy_of(lambda market: Targets([1] * len(market), sizes=sizes, rebalance=False))
        rows = backtest(strategy, start="2020-04-01", until="2020-04-06", account="margin", **FREE).order_rows
        return {row["instrument"]: row["quantity"] * row["average_price"] for row in rows if row["side"] == "buy"}

    plain = quantities(math.nan)
    mixed = quantities({"AAPL": 2.0})
    assert mixed.pop("AAPL") == pytest.approx(2e6, rel=1e-3)
    assert sum(mixed.values()) == pytest.approx(sum(plain.values()), rel=0.06)


def test_costs_stay(tmp_path: Path) -> None:
    result = result_of(tmp_path, 1, fee_bps=10, spread_bps=2)
    assert result["fees"] == pytest.approx(3_000, rel=1e-3)
    assert result["spread_charged_bps"] == pytest.approx(2, abs=0.05)


@pytest.mark.parametrize("flags", [{"account": "spot"}, {"short_max_bps": 0}])
def test_a_ban_on_short_sales_stays(tmp_path: Path, flags: dict[str, Any]) -> None:
    assert result_of(tmp_path, -0.5, **flags).orders == 0


@pytest.mark.parametrize("answer", [[-1], Targets([-1], sizes=0.5), Weights([-0.5])])
def test_a_short_sale_on_the_default_account_is_refused(tmp_path: Path, answer: Any) -> None:
    with pytest.raises(ValueError, match="--account margin"):
        backtest(strategy_of(lambda _: answer), write_walk(tmp_path / "a.csv"))


@pytest.mark.parametrize(
    ("setting", "value"),
    [
        ("order_notional_max", 5_000),
        ("position_notional_max", 5_000),
        ("gross_exposure_max", 5_000),
        ("target_gross_fraction_max", 0.5),
        ("target_var_fraction_max", 0.03),
        ("var_budget_fraction", 0.1),
        ("venue_depth_notional", 5_000),
        ("default_limits", "cautious"),
    ],
)
def test_a_limit_that_the_user_set_cuts_and_is_reported(tmp_path: Path, setting: str, value: Any) -> None:
    result = result_of(tmp_path, 1, **{setting: value})
    assert result.final_equity < 1.6e6
    assert ("target_var_fraction_max" if setting == "default_limits" else setting) in result.text


def test_a_short_limit_needs_the_position_limit_of_which_it_is_a_part(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="short_max_bps is a part of position_notional_max"):
        result_of(tmp_path, -0.5, short_max_bps=5_000)


@pytest.mark.parametrize(("flags", "equity"), [({}, 0.9e6), ({"daily_loss_fraction_max": 1}, 1.4e6)])
def test_the_daily_loss_limit_stays(tmp_path: Path, flags: dict[str, Any], equity: float) -> None:
    strategy = strategy_of(lambda market: Weights([1 if market.step else 0.5]))
    data = write_bars(tmp_path / "a.csv", [100.0] * 31 + [40.0, 80.0])
    assert backtest(strategy, data, account="margin", **FREE | flags).final_equity == equity


def test_an_account_beyond_the_largest_limit_gets_a_warning(tmp_path: Path) -> None:
    strategy = strategy_of(lambda _: Targets([1], sizes=1))
    data = write_bars(tmp_path / "a.csv", [1.01 * 1.1**row for row in range(70)])
    (warning,) = backtest(strategy, data, spread_bps=0, lot_sizes=1e-7)["warnings"]
    assert "can be worth at most 4,503,600 together" in warning
    assert backtest(strategy, data, spread_bps=0, lot_sizes=1)["warnings"] == []


@pytest.mark.parametrize(("size", "is_warned"), [(3, False), (50, True)])
def test_sizes_in_percent_get_a_warning(tmp_path: Path, size: float, is_warned: bool) -> None:
    warnings = result_of(tmp_path, size)["warnings"]
    assert any("not percent or shares" in each for each in warnings) == is_warned


@pytest.mark.parametrize(("cash", "is_warned"), [(1_000, False), (50, True)])
def test_an_expensive_lot_is_reported_only_if_none_was_traded(tmp_path: Path, cash: float, is_warned: bool) -> None:
    warnings = result_of(tmp_path, 1, starting_cash=cash, lot_sizes=1)["warnings"]
    assert any("minimum order costs" in each for each in warnings) == is_warned


@pytest.mark.parametrize(("account", "expected"), [("margin", True), ("spot", False)])
def test_the_account_flag_decides_whether_short_sales_are_made(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, account: str, expected: bool
) -> None:
    monkeypatch.chdir(tmp_path)
    always_short = CROSS.replace(" 1.0, 0.0)", " -1.0, -1.0)")
    Path("cross.py").write_text(always_short, encoding="utf-8")
    write_walk(Path("a.csv"))
    command = f"backtest --strategy cross.py --data a.csv --account {account} --json r.json"
    assert said(capsys, monkeypatch, *command.split())[0] == 0
    assert bool(json.loads(Path("r.json").read_text(encoding="utf-8"))["orders"]) == expected
