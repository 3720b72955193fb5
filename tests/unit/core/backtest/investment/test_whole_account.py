"""`--whole-account` lifts the limits on size, the default daily loss limit and the modelled depth, and nothing else."""

from __future__ import annotations

import json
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


def result_of(folder: Path, weight: float, **flags: Any) -> Any:
    strategy = strategy_of(lambda _: Targets([weight / abs(weight)], sizes=abs(weight), rebalance=False))
    defaults: dict[str, Any] = {"whole_account": True, "fill": "close", "fee_bps": 0, "spread_bps": 0}
    return backtest(strategy, write_bars(folder / "a.csv", WILD), **defaults | flags)


@pytest.mark.parametrize(("weight", "cash"), [(1, 1e4), (1, 1e9), (3, 1e6), (-0.5, 1e6)])
def test_one_order_builds_the_whole_position(tmp_path: Path, weight: float, cash: float) -> None:
    result = result_of(tmp_path, weight, starting_cash=cash)
    assert result.final_equity == cash * (1 + weight)
    assert (result.orders, result["changes"]["reasons"], result["low_investment"]) == (2, [], None)


def test_costs_stay(tmp_path: Path) -> None:
    result = result_of(tmp_path, 1, fee_bps=10, spread_bps=2)
    assert result["fees"] == pytest.approx(3_000, rel=1e-3)
    assert result["spread_charged_bps"] == pytest.approx(2, abs=0.05)


@pytest.mark.parametrize("flags", [{"account": "spot"}, {"short_max_bps": 0}])
def test_a_ban_on_short_sales_stays(tmp_path: Path, flags: dict[str, Any]) -> None:
    assert result_of(tmp_path, -0.5, **flags).orders == 0


def test_a_limit_that_the_user_set_is_lifted_with_a_warning(tmp_path: Path) -> None:
    result = result_of(tmp_path, 1, position_notional_max=5_000)
    assert result.final_equity == 2e6
    assert result["warnings"][0].startswith("--whole-account overrides your position_notional_max;")


@pytest.mark.parametrize(("flags", "equity"), [({}, 1.4e6), ({"daily_loss_fraction_max": 0.25}, 0.9e6)])
def test_only_the_users_own_daily_loss_limit_stays(tmp_path: Path, flags: dict[str, Any], equity: float) -> None:
    strategy = strategy_of(lambda market: Weights([1 if market.step else 0.5]))
    data = write_bars(tmp_path / "a.csv", [100.0] * 31 + [40.0, 80.0])
    result = backtest(strategy, data, whole_account=True, fill="close", fee_bps=0, spread_bps=0, **flags)
    assert result.final_equity == equity


def test_an_account_beyond_the_largest_limit_gets_a_warning(tmp_path: Path) -> None:
    strategy = strategy_of(lambda _: Targets([1], sizes=1))
    data = write_bars(tmp_path / "a.csv", [1.01 * 1.1**row for row in range(70)])
    (warning,) = backtest(strategy, data, whole_account=True, spread_bps=0, lot_sizes=1e-7)["warnings"]
    assert "can be worth at most 4,503,600 together" in warning
    assert backtest(strategy, data, whole_account=True, spread_bps=0, lot_sizes=1)["warnings"] == []


def test_text_is_not_taken_for_true(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="whole_account must be True or False, not 'no'"):
        result_of(tmp_path, 1, whole_account="no")


def test_the_flag_reaches_the_workers_of_a_search(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    always_long = CROSS.replace("-1.0), sizes=0.05", "1.0), sizes=1")
    Path("cross.py").write_text(always_long, encoding="utf-8")
    write_walk(Path("a.csv"))
    command = "backtest --strategy cross.py --data a.csv --whole-account --grid fast=2/4 --processes 2 --json r.json"
    code, out, _ = said(capsys, monkeypatch, *command.split())
    result = json.loads(Path("r.json").read_text(encoding="utf-8"))
    assert (code, "--whole-account" in out, result["whole_account"]) == (0, True, True)
    shares = [each["average_invested"] for each in (result, *result["grid"]["trials"])]
    assert shares == pytest.approx([1, 1, 1], abs=0.03)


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
    always_short = CROSS.replace(" 1.0, -1.0)", " -1.0, -1.0)")
    Path("cross.py").write_text(always_short, encoding="utf-8")
    write_walk(Path("a.csv"))
    command = f"backtest --strategy cross.py --data a.csv --whole-account --account {account} --json r.json"
    assert said(capsys, monkeypatch, *command.split())[0] == 0
    assert bool(json.loads(Path("r.json").read_text(encoding="utf-8"))["orders"]) == expected
