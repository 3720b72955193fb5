"""`from tradetui import backtest`, with classes from the installed copy of the API and with DataFrames."""

from __future__ import annotations

import gc
import importlib.util
import pickle
import sys
import weakref
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from core.commands.backtest.outcome import BacktestOutcome
from core.public import tradetui
from core.strategy import api
from tests.support.market.backtests import CROSS, day, write_walk

pytestmark = pytest.mark.slow


@pytest.fixture
def installed(monkeypatch: pytest.MonkeyPatch) -> Any:
    """A second copy of the API, as an editable installation has it."""
    for name, source in (("tradetui._api", api), ("tradetui", tradetui)):
        spec = importlib.util.spec_from_file_location(name, source.__file__)
        assert spec is not None
        assert spec.loader is not None
        module = importlib.util.module_from_spec(spec)
        monkeypatch.setitem(sys.modules, name, module)
        spec.loader.exec_module(module)
    return module


def cross_in_a_cell(code: str = CROSS) -> Any:
    names: dict[str, Any] = {"__name__": "__main__"}
    exec(compile(code, "<cell 3>", "exec"), names)
    return names["Cross"]


def test_a_class_trades_like_its_file(installed: Any, tmp_path: Path) -> None:
    data, file = write_walk(tmp_path / "a.csv"), tmp_path / "cross.py"
    file.write_text(CROSS, encoding="utf-8")
    options = {"start": day(40), "fee_bps": 5, "parameters": {"fast": 3}, "starting_cash": 50_000}
    result = installed.backtest(cross_in_a_cell(), data, **options)
    assert result.summary == installed.backtest(file, data, **options).summary | {"strategy": "Cross"}
    assert (result["parameters"], result["from"], result["fee_bps"]) == ({"fast": 3, "slow": 20}, day(40), 5)
    assert (result.equity[0], result.equity[-1], len(result.times)) == (50_000, result.final_equity, len(result.equity))
    assert len(result.order_rows) == result.orders > 2
    assert f"{result.final_equity:,.2f}" in repr(result)


def test_a_notebook_shows_warnings_and_plots(installed: Any, tmp_path: Path) -> None:
    data, grid = write_walk(tmp_path / "a.csv", symbol="<b>"), {"fast": (2, 4), "slow": (10, 500)}
    result = installed.backtest(cross_in_a_cell(), data, until="2031-01-01", grid=grid)
    shown, (warning,) = result._repr_html_(), result["warnings"]
    assert (shown.count("<figure"), "<image" in shown, "<b>" in shown, warning in shown) == (4, False, False, True)
    assert f">{result['grid']['trials'][0]['sharpe']:.2f}</text>" in shown
    assert len(result.round_trip_rows) == result["round_trips"] > 0
    stored = pickle.dumps(result)
    assert (pickle.loads(stored).round_trip_rows, b"core.commands.backtest" in stored) == (
        result.round_trip_rows,
        False,
    )


def test_a_result_builds_its_rows_on_first_use_and_keeps_no_large_market(
    installed: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    prices = []

    def reviewed(outcome: BacktestOutcome, *_: Any) -> BacktestOutcome:
        prices.append(weakref.ref(outcome.data.events.close))
        return outcome

    monkeypatch.setattr("core.commands.backtest.request.reviewed", reviewed)
    monkeypatch.setattr("core.commands.backtest.request.BacktestCheck.warnings", lambda *_: [])  # Its mock keeps them.
    monkeypatch.setattr("core.commands.backtest.notebook._CLOSES_KEPT_MAX", 10)
    with patch.object(BacktestOutcome, "order_rows", autospec=True, side_effect=BacktestOutcome.order_rows) as rows:
        result = installed.backtest(cross_in_a_cell(), write_walk(tmp_path / "a.csv"))
        gc.collect()
        assert (rows.call_count, prices[0]()) == (0, None)
        assert result.order_rows is result.order_rows
    assert [type(row) for row in result.order_rows] == [dict] * result.orders
    assert "<figure" in result._repr_html_()


@pytest.mark.parametrize("method", ["signals", "all_signals"])
def test_a_class_may_return_weights(installed: Any, tmp_path: Path, method: str) -> None:
    strategy = type("Tenth", (installed.Strategy,), {method: lambda *_: installed.Weights([0.1])})
    result = installed.backtest(strategy, write_walk(tmp_path / "a.csv"))
    assert [row["reason"] for row in result.order_rows] == ["rebalance", "final close"]


def test_a_vectorised_class_may_return_targets(installed: Any, tmp_path: Path) -> None:
    members = {"all_signals": lambda _, market: installed.Targets(market.closes > 0, sizes=0.1, rebalance=False)}
    result = installed.backtest(type("Long", (installed.Strategy,), members), write_walk(tmp_path / "a.csv"))
    assert (result.orders, result["warnings"]) == (2, [])


def test_a_grid_may_be_a_dict(installed: Any, tmp_path: Path) -> None:
    result = installed.backtest(cross_in_a_cell(), write_walk(tmp_path / "a.csv"), grid={"fast": range(2, 8, 2)})
    assert sorted(each["parameters"]["fast"] for each in result["grid"]["trials"]) == [2, 4, 6]
    assert f"the best of 3 combinations from {day(30)} to {result['grid']['until']}" in repr(result)


def test_mistakes_raise_value_errors(installed: Any, tmp_path: Path) -> None:
    data, cross = write_walk(tmp_path / "a.csv"), cross_in_a_cell()
    failing = cross_in_a_cell(CROSS.replace("sizes=0.05", "sizes=1 / 0"))
    for arguments, options, message in (
        ((failing, data), {}, "<cell 3>, line 12: ZeroDivisionError"),
        ((cross_in_a_cell(CROSS.replace("sizes=0.05", "sizes=-2")), data), {}, "<cell 3>, line 10: .*sizes: -2 must"),
        ((cross(), data), {}, "must be a class or the path of a file"),
        ((dict, data), {}, "must inherit from tradetui.Strategy"),
        ((cross, [1.0, 2.0]), {}, "must be a path or a pandas or Polars DataFrame"),
        ((cross, tmp_path / "none.csv"), {}, "none.csv"),
        ((cross, data), {"fill": "open"}, "choose next-open or close"),
        ((cross, data), {"starting_cahs": 1}, "did you mean starting_cash"),
        ((cross, data), {"html": tmp_path / "no" / "a.html"}, "there is no folder"),
    ):
        with pytest.raises(ValueError, match=message):
            installed.backtest(*arguments, **options)


@pytest.mark.prove
@pytest.mark.peers
def test_a_data_frame_trades_like_its_file(installed: Any, tmp_path: Path) -> None:
    pandas = pytest.importorskip("pandas")
    file, cross = write_walk(tmp_path / "a.csv"), cross_in_a_cell()
    long = pandas.read_csv(file, parse_dates=["date"])
    bars = long.drop(columns="symbol").set_index("date").rename(columns=str.title).rename_axis(None)
    wide = long.pivot(index="date", columns="symbol", values="close")
    levels = pandas.concat({"A": bars}, axis=1, names=["Ticker", "Price"]).swaplevel(axis=1).rename_axis("Date")
    expected = installed.backtest(cross, file, fill="close").equity.tolist()
    indexed = (long.set_index(["date", "symbol"]), pandas.concat({"A": bars}))
    for frame in (long, *indexed, bars, bars.tz_localize("UTC"), bars["Close"], wide, levels):
        assert installed.backtest(cross, frame, fill="close").equity.tolist() == expected
    with pytest.raises(ValueError, match="the DataFrame"):
        installed.backtest(cross, bars.iloc[:10])


def test_a_class_in_a_cell_remembers_through_a_refit(installed: Any, tmp_path: Path) -> None:
    class Counter(installed.Strategy):
        history = 30
        refit_every = 10
        calls = installed.remembered(0)

        def signals(self, market: Any) -> list[float]:
            assert self.calls == market.step
            self.calls += 1
            return [1.0]

    assert installed.backtest(Counter, write_walk(tmp_path / "a.csv")).orders
