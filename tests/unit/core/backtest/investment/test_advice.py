"""The average share invested, and the main cause that a backtest names when that share is small."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from core.public.tradetui import backtest
from core.strategy.api import Market, Targets, Weights
from tests.support.market.backtests import HISTORY, day, run, strategy_of, write_bars, write_walk

pytestmark = pytest.mark.slow
WHOLE = {"whole_account": True}
CALM = [100 + row % 2 / 100 for row in range(HISTORY + 101)]


def result_of(signals: Callable[[Market], Any], data: Path, **flags: Any) -> Any:
    return backtest(strategy_of(signals), data, fee_bps=0, spread_bps=0, **flags)


def held(signal: float = 1.0, sizes: float = 1.0, **options: Any) -> Targets:
    return Targets([signal], sizes=sizes, rebalance=False, **options)


@pytest.mark.parametrize(
    ("signals", "flags", "invested", "cause", "words"),
    [
        (lambda _: [1], {}, 0.1275, "default sizes", "15 % of equity; return Weights, or Targets with `sizes`, and"),
        (lambda _: [1], WHOLE, 0.1275, "default sizes", "added up to 15 %"),
        (lambda _: held(-1, sizes=0.1), {}, 0.1, "sizes", "added up to 10 %"),
        (lambda _: Weights([0.3]), WHOLE, 0.3, "sizes", "added up to 30 %"),
        (lambda _: Weights([1]), {}, 0.2365, "limits", "cut 76 %"),
        (lambda _: Weights([1], stop_loss=0.00005), WHOLE, 0.01, "exits", "kept 98 %"),
        (lambda _: Weights([0.05]), {"starting_cash": 1_000, "lot_sizes": 1}, 0, "lot size", "--lot-sizes"),
        (lambda _: held(0.2), WHOLE, 0.2, "weak signals", "left 80 %"),
        (lambda _: held(), {}, 0.2365, "limits", "cut 76 % of the targets; add --whole-account"),
        (lambda _: Targets([1], sizes=1), {}, 0.2013, "limits", "add --whole-account"),
        (lambda market: held(market.step < 30), WHOLE, 0.3, "no signal", "on 70 % of the bars"),
        (lambda market: held(market.step < 60), {}, 0.1415, "limits", "add --whole-account"),
        (lambda market: held(market.step < 10), {}, 0.0228, "no signal", "on 90 % of the bars"),
        (lambda _: held(stop_loss=0.00005), WHOLE, 0.01, "exits", "kept 98 %"),
        (lambda _: [0], {}, 0, "no signal", "on 100 % of the bars"),
        (lambda _: Targets([0.1], sizes=1), WHOLE, 0, "band", "return Weights"),
        (lambda market: Targets([0.1 * (market.step == 77)], sizes=1), WHOLE, 0, "band", "return Weights"),
        (lambda _: held(-1), {"account": "spot"}, 0, "short sales", "100 % of the targets"),
        (lambda _: held(sizes=0.05), {"starting_cash": 1_000, "lot_sizes": 1}, 0, "lot size", "--lot-sizes"),
        (lambda _: held(limit_prices=50), {}, 0, "limit price", "--price-band-bps"),
        (lambda _: held(limit_prices=99.5), {}, 0, "not filled", "100 % of the targets"),
    ],
)
def test_the_main_cause_is_named_with_its_size(
    tmp_path: Path, signals: Callable[[Market], Any], flags: dict[str, Any], invested: float, cause: str, words: str
) -> None:
    result = result_of(signals, write_bars(tmp_path / "a.csv", CALM), **flags)
    message = result["low_investment"]["message"]
    assert result["average_invested"] == pytest.approx(invested, abs=0.001)
    assert result["low_investment"]["cause"] == cause
    assert words in message
    assert result.text.count(message) == 1
    assert message.startswith("nothing was traded") == (message in result["warnings"]) == (invested == 0)
    assert not (result["whole_account"] and "add --whole-account" in message)


def test_an_instrument_that_is_not_listed_yet_is_the_cause(tmp_path: Path) -> None:
    rows = (f"{day(row)},{close},{close if row >= HISTORY + 80 else ''}\n" for row, close in enumerate(CALM))
    (tmp_path / "a.csv").write_text("date,A,LATE\n" + "".join(rows), encoding="utf-8")
    result = result_of(lambda _: Targets([0, 1], sizes=1, rebalance=False), tmp_path / "a.csv", **WHOLE)
    assert result["average_invested"] == pytest.approx(0.2, abs=0.001)
    assert result["low_investment"]["cause"] == "no price"


def test_a_position_that_lost_its_value_is_not_blamed_on_a_limit(tmp_path: Path) -> None:
    data = write_bars(tmp_path / "a.csv", [*CALM[:35], *(100 * 0.95**row for row in range(90))])
    assert result_of(lambda _: held(sizes=0.7), data, **WHOLE)["low_investment"]["cause"] == "drift"


def test_strategies_that_cancel_out_have_weak_signals(tmp_path: Path) -> None:
    strategy = strategy_of(lambda _: [[1, -1]], agents=("bull", "bear"))
    assert backtest(strategy, write_bars(tmp_path / "a.csv", CALM))["low_investment"]["cause"] == "weak signals"


def test_an_account_that_is_lost_at_once_has_no_share(tmp_path: Path) -> None:
    data = write_bars(tmp_path / "a.csv", [*CALM[: HISTORY + 1], 150, 150, 150])
    result = result_of(lambda _: held(-1, sizes=3), data, fill="close", **WHOLE)
    assert (result["bankrupt"], result["average_invested"], result["low_investment"]) == (True, None, None)


def test_every_summary_has_the_share_and_the_cause(tmp_path: Path) -> None:
    page = tmp_path / "a.html"
    result = result_of(lambda _: held(sizes=0.1), write_bars(tmp_path / "a.csv", CALM), html=page)
    for summary in (result.text, result._repr_html_(), page.read_text(encoding="utf-8")):
        assert "10.00%" in summary.partition("average share invested")[2][:60]
        assert "on average 10 % of the account was invested, mainly because" in summary


def test_a_long_backtest_keeps_few_plans(tmp_path: Path) -> None:
    strategy = strategy_of(lambda market: held(1 - market.step % 2 * 2, sizes=0.01))
    plans = run(strategy, write_walk(tmp_path / "a.csv", rows=HISTORY + 2_001)).plans
    assert plans.signal_bars == 2_000
    assert len(plans.samples) < 200
