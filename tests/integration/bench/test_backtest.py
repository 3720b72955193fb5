"""Backtests against backtesting.py and empyrical (extra `peers`), and `tradetui bench backtest`."""

from __future__ import annotations

import json
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.backtest.outcome import BacktestOutcome, FillRule
from core.lab.bench.backtest.peer import PeerResult, frames_of, run_peer
from core.lab.bench.backtest.workload import RebalancedCross
from core.strategy.api import Market, Targets
from tests.support.command_line import said
from tests.support.market.backtests import orders_of, run, write_walk

pytestmark = [pytest.mark.prove, pytest.mark.peers]
CASH = 1e6
FEE_BPS = 10
POSITION_VALUE = 5_000.0


class HalfOfEquity(RebalancedCross):
    def signals(self, market: Market) -> Any:
        return Targets(super().signals(market), sizes=0.5, rebalance=False)


class FixedValue(RebalancedCross):
    """backtesting.py gives each instrument its own account, so the quantities must not depend on equity."""

    def signals(self, market: Market) -> Any:
        closes = market.closes[:, -1]
        sizes = (POSITION_VALUE // closes + 0.5) * closes / market.equity
        return Targets(super().signals(market), sizes=sizes, rebalance=False)


def assert_same(ours: BacktestOutcome, theirs: list[PeerResult]) -> None:
    assert {each.reason for each in ours.changes} <= {"lot size"}
    orders = orders_of(ours, "instrument", "step", "side", "filled_quantity")
    for symbol, result in zip(ours.data.spec.symbols, theirs, strict=True):
        mine = [(step, lots if side == "buy" else -lots) for name, step, side, lots in orders if name == symbol]
        assert mine == result.orders
        assert len(mine) > 20
    figures = ours.figures()
    equity = CASH + sum(result.final_equity - CASH for result in theirs)
    # The promise is one basis point of turnover; only the rounding of fees differs.
    assert abs(figures["final_equity"] - equity) < 0.001e-4 * figures["turnover"]


@pytest.mark.parametrize("fill", FillRule)
def test_the_shipped_stocks_trade_as_in_backtesting_py(fill: FillRule) -> None:
    pytest.importorskip("backtesting")
    ours = run(FixedValue, "us-stocks", fill, venue_fee_bps=FEE_BPS)
    frames = frames_of(ours.data, ours.period.first)
    assert_same(
        ours, [run_peer(each, lambda _, close: int(POSITION_VALUE // close), fill, CASH, FEE_BPS) for each in frames]
    )


@pytest.mark.parametrize("fill", FillRule)
def test_an_ohlc_file_trades_as_in_backtesting_py(fill: FillRule, tmp_path: Path) -> None:
    pytest.importorskip("backtesting")
    ours = run(HalfOfEquity, write_walk(tmp_path / "a.csv", rows=3_000), fill, venue_fee_bps=FEE_BPS)
    (frame,) = frames_of(ours.data, ours.period.first)
    theirs = run_peer(frame, lambda equity, close: int(0.5 * equity / close), fill, CASH, FEE_BPS)
    assert_same(ours, [theirs])
    at_each_bar = run_peer(
        frame, lambda equity, close: int(0.5 * equity / close), fill, CASH, FEE_BPS, at_each_bar=True
    )
    assert at_each_bar.orders == theirs.orders
    curve = theirs.statistics["_equity_curve"]["Equity"].to_numpy()
    assert ours.curve.equity == pytest.approx(curve[-len(ours.curve.equity) :], rel=1e-6)


def test_sharpe_ratio_and_drawdown_are_those_of_empyrical() -> None:
    empyrical = pytest.importorskip("empyrical")
    ours = run(RebalancedCross, "us-stocks", start="2015-01-01", venue_fee_bps=FEE_BPS)
    figures, returns = ours.figures(), np.diff(ours.curve.equity) / ours.curve.equity[:-1]
    assert figures["sharpe"] == pytest.approx(empyrical.sharpe_ratio(returns), rel=1e-9)
    assert figures["max_drawdown"] == pytest.approx(-empyrical.max_drawdown(returns), rel=1e-9)


def test_the_benchmark_compares_and_measures_memory(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    pytest.importorskip("backtesting")
    file = tmp_path / "bench.json"
    assert (
        said(capsys, monkeypatch, "bench", "backtest", "--bars", "1000", "--years", "0.01", "--json", str(file))[0] == 0
    )
    rows = {row["name"]: row for row in json.loads(file.read_text(encoding="utf-8"))["rows"]}
    assert rows["backtest.cross.instruments.1"]["against"] == "backtesting.py, averages at each bar"
    assert rows["backtest.vectorised.instruments.1"]["against"] == "backtesting.py, averages beforehand"
    cases = ["cross", "vectorised", *["vectorised.vectorbt"] * bool(find_spec("vectorbt"))]
    assert [name for name, row in rows.items() if row["ratio"]] == [
        f"backtest.{case}.instruments.{count}" for count in (1, 20) for case in cases
    ]
    assert rows["backtest.years.0.01.peak_memory"]["ours"] > 10


def test_the_benchmark_runs_without_its_peer(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("core.lab.bench.backtest.measure.find_spec", lambda name: None)
    file = tmp_path / "bench.json"
    flags = ("--bars", "1000", "--years", "0.01", "--json", str(file))
    assert said(capsys, monkeypatch, "bench", "backtest", *flags)[0] == 0
    rows = json.loads(file.read_text(encoding="utf-8"))["rows"]
    assert all(row["ours"] > 0 and row["against"] is None for row in rows)
    assert rows[-1]["name"] == "backtest.years.0.01.peak_memory"
