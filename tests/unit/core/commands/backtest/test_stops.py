"""Stops that act within the bar, in backtests."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import numpy as np
import pytest

from core.commands.backtest.charts import fills_picture
from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import FillRule
from core.market.events import TickEvents, Trades
from core.public.tradetui import backtest
from core.session.settings import load_settings
from core.strategy.api import Market, Strategy, Targets, Weights, parameter
from core.strategy.load import StrategyError
from core.strategy.planner import Planner
from tests.support.market.backtests import HISTORY, day, orders_of, run, strategy_of, vectorised, write_bars
from tests.support.market.ohlc import Bar, write_ohlc

QUIET = (100, 100.01, 99.99, 100)
DIP = (99, 112, 94, 111)
GAP = (90, 97, 88, 96)
STOP: dict[str, Any] = {"stop_loss": 0.05}
both_fills = pytest.mark.parametrize("fill", ["close", "next-open"])


def prices(folder: Path, *bars: Bar) -> Path:
    """Write `bars` from step 1 on, with quiet bars before and after them."""
    return write_ohlc(folder / "a.csv", A=[*[QUIET] * (HISTORY + 1), *bars, *[QUIET] * 3])


def holding(*signals: int, **options: Any) -> type[Strategy]:
    """Return a strategy of 100 shares that gives `signals` in turn, and then repeats the last."""
    options = {"sizes": 0.01, "rebalance": False} | STOP | options
    return strategy_of(lambda market: Targets([signals[min(market.step, len(signals) - 1)]], **options))


def exits(outcome: Any) -> list[tuple[Any, ...]]:
    """Return the step, price and reason of each fill after the entry."""
    each = zip(outcome.orders["fill_step"].tolist(), orders_of(outcome, "average_price", "reason"), strict=True)
    return [(step, *rest) for step, rest in each][1:]


@both_fills
@pytest.mark.parametrize(
    ("side", "bar", "price"),
    [
        (1, DIP, 95),
        (1, GAP, 90),
        (1, (99, 99, 95, 99), 95),
        (-1, (101, 106, 88, 89), 105),
        (-1, (110, 112, 99, 99), 110),
    ],
)
def test_a_stop_fills_at_its_level_or_a_worse_open(tmp_path: Path, fill: str, side: int, bar: Bar, price: int) -> None:
    outcome = run(holding(side, take_profit=0.1), prices(tmp_path, QUIET, bar), fill)
    assert exits(outcome) == [(2, price, "stop loss")]
    assert outcome.curve.equity[1:3].tolist() == [1e6, 1e6 + side * 100 * (price - 100)]


@both_fills
@pytest.mark.parametrize("stop_loss", [0.05, np.nan])
@pytest.mark.parametrize(
    ("side", "bar", "price"),
    [
        (1, (101, 110, 99, 100), 110),
        (1, (113, 114, 99, 100), 113),
        (-1, (99, 101, 88, 100), 90),
        (-1, (87, 101, 86, 100), 87),
    ],
)
def test_a_target_fills_at_its_level_or_a_better_open_and_the_same_signal_stays_flat(
    tmp_path: Path, fill: str, stop_loss: float, side: int, bar: Bar, price: int
) -> None:
    outcome = run(holding(side, stop_loss=stop_loss, take_profit=0.1), prices(tmp_path, QUIET, QUIET, bar), fill)
    assert exits(outcome) == [(3, price, "take profit")]


@both_fills
@pytest.mark.parametrize(("side", "bar"), [(1, (115, 116, 90, 92)), (-1, (85, 110, 84, 108))])
def test_an_open_beyond_the_target_comes_before_the_stop(tmp_path: Path, fill: str, side: int, bar: Bar) -> None:
    outcome = run(holding(side, take_profit=0.1), prices(tmp_path, QUIET, bar), fill)
    assert exits(outcome) == [(2, bar[0], "take profit")]


def test_an_open_beyond_the_target_comes_before_a_purchase_that_would_move_it(tmp_path: Path) -> None:
    strategy = strategy_of(lambda market: Weights([0.05 if market.step else 0.01], take_profit=0.1, **STOP))
    assert exits(run(strategy, prices(tmp_path, QUIET, (115, 116, 90, 92)))) == [(2, 115, "take profit")]


@pytest.mark.parametrize(
    ("fill", "bar", "reading", "times"),
    [
        ("next-open", QUIET, "", ["07:00", "12:00"]),
        ("next-open", GAP, "", ["07:00", "08:00"]),
        ("next-open", DIP, "", ["07:00", "09:00"]),
        ("close", GAP, "", ["07:00", "08:00"]),
        ("next-open", GAP, "times=end", ["06:00", "07:00"]),
    ],
)
def test_a_fill_has_the_time_of_its_price(tmp_path: Path, fill: str, bar: Bar, reading: str, times: list[str]) -> None:
    starts = np.datetime64("2020-03-01T06:00") + (np.arange(HISTORY + 6) - HISTORY) * np.timedelta64(1, "h")
    bars = [*[QUIET] * (HISTORY + 2), bar, *[QUIET] * 3]
    rows = (",".join(map(str, (start, *each))) for start, each in zip(starts, bars, strict=True))
    data = tmp_path / "a.csv"
    data.write_text("\n".join(["time,open,high,low,close", *rows]) + "\n", encoding="utf-8")
    result = backtest(holding(1), data, fill=fill, data_reading=reading)
    (trip,) = result.round_trip_rows
    expected = [f"2020-03-01 {time}:00" for time in times]
    assert [trip["entry_time"], trip["exit_time"]] == expected
    assert [order["fill_time"] for order in result.order_rows] == expected


def test_the_chart_draws_a_fill_at_its_time(tmp_path: Path) -> None:
    data = prices(tmp_path, QUIET)
    pictures = [fills_picture(run(holding(1), data, fill, data_reading="times=end")) for fill in FillRule]
    assert pictures[0] == pictures[1]


def test_a_fill_at_the_open_after_a_night_has_the_time_of_that_open(tmp_path: Path) -> None:
    starts = np.datetime64("2020-03-01T16:00") + (np.arange(HISTORY + 4) - HISTORY) * np.timedelta64(1, "h")
    starts[HISTORY + 1 :] += np.timedelta64(16, "h")
    data = tmp_path / "a.csv"
    data.write_text("\n".join(["time,open,high,low,close", *(f"{start},100,101,99,100.01" for start in starts)]))
    assert backtest(holding(1), data).round_trip_rows[0]["entry_time"] == "2020-03-02 09:00:00"


@both_fills
def test_a_lone_close_fills_at_that_close(tmp_path: Path, fill: str) -> None:
    data = write_bars(tmp_path / "a.csv", [100] * (HISTORY + 3) + [90, 100, 100])
    assert exits(run(holding(1), data, fill)) == [(3, 90, "stop loss")]


@pytest.mark.parametrize(("fill", "price"), [("close", 95), ("next-open", 94.05)])
def test_the_bar_of_the_entry_counts(tmp_path: Path, fill: str, price: float) -> None:
    assert exits(run(holding(1, take_profit=0.1), prices(tmp_path, DIP), fill)) == [(1, price, "stop loss")]


def test_a_trailing_stop_follows_closes_and_not_highs(tmp_path: Path) -> None:
    data = prices(tmp_path, (100, 120, 100, 110), (110, 110, 105, 108), (108, 109, 104, 109))
    assert exits(run(holding(1, trailing_stop=0.05), data)) == [(3, 104.5, "trailing stop")]


def test_a_reversal_at_a_gap_only_opens_its_new_position(tmp_path: Path) -> None:
    outcome = run(holding(1, -1), prices(tmp_path, QUIET, GAP))
    assert exits(outcome) == [(2, 90, "stop loss"), (2, 90, "signal"), (2, 94.5, "stop loss")]
    assert orders_of(outcome, "side", "quantity")[1:] == [("sell", 100), ("sell", 100), ("buy", 100)]


@pytest.mark.parametrize("weight", [0, 0.005, 0.03])
def test_a_gap_drops_any_other_order_for_that_open(tmp_path: Path, weight: float) -> None:
    strategy = strategy_of(lambda market: Weights([weight if market.step else 0.01], **STOP))
    outcome = run(strategy, prices(tmp_path, QUIET, GAP))
    assert exits(outcome) == [(2, 90, "stop loss")]
    assert [(each.reason, each.count) for each in outcome.changes if each.meaning] == [("stop fired", 1)]


@both_fills
def test_the_next_decision_closes_what_a_thin_book_left(tmp_path: Path, fill: str) -> None:
    data = prices(tmp_path, QUIET, QUIET, GAP)
    outcome = run(holding(1), data, fill, venue_depth_notional=1_210)
    sales = orders_of(outcome, "quantity", "filled_quantity", "reason")[2:]
    assert sales == [(100, 65, "stop loss"), (35, 35, "stop loss")]


def test_a_halted_bar_triggers_nothing(tmp_path: Path) -> None:
    outcome = run(holding(1), prices(tmp_path, QUIET, GAP, DIP), venue_halts="A:2-2")
    assert exits(outcome) == [(3, 95, "stop loss")]


def test_an_order_that_waited_through_missing_bars_yields_to_the_stop(tmp_path: Path) -> None:
    bars = [*[QUIET] * (HISTORY + 2), None, None, GAP, QUIET]
    data = write_ohlc(tmp_path / "a.csv", A=bars, B=[QUIET] * len(bars))
    strategy = strategy_of(lambda market: Targets({"A": market.step == 0}, sizes=0.01, rebalance=False, **STOP))
    assert exits(run(strategy, data)) == [(4, 90, "stop loss")]


def test_a_stop_pays_the_costs(tmp_path: Path) -> None:
    data = prices(tmp_path, QUIET, DIP)
    result = backtest(holding(1), data, spread_bps=20, fee_bps=10)
    assert result["warnings"] == []
    assert result["spread_charged_bps"] == pytest.approx(20, abs=1)
    (trip,) = result.round_trip_rows
    assert (trip["exit_time"], trip["exit_reason"]) == (day(HISTORY + 2), "stop loss")
    assert trip["exit_price"] == pytest.approx(100.1 * 0.95 * 0.999, abs=0.02)
    assert trip["fees"] == pytest.approx(19.51, abs=0.01)


@pytest.mark.parametrize("form", [strategy_of, vectorised])
def test_weights_take_the_option_by_symbol(tmp_path: Path, form: Any) -> None:
    bars = [*[QUIET] * (HISTORY + 3), DIP, QUIET]
    strategy = form(lambda _: Weights([0.01, 0.01], stop_loss=0.05, within_bar={"A": False}))
    result = backtest(strategy, write_ohlc(tmp_path / "a.csv", A=bars, B=bars))
    reasons = {trip["instrument"]: trip["exit_reason"] for trip in result.round_trip_rows}
    assert reasons == {"A": "final close", "B": "stop loss"}
    assert result["passed_within_bar"]["stops"] == 1


def test_a_search_can_try_the_option(tmp_path: Path) -> None:
    class Searched(Strategy):
        history = HISTORY
        within = parameter(0)

        def signals(self, market: Market) -> Targets:
            return Targets([1], sizes=0.01, stop_loss=0.05, rebalance=False, within_bar=self.within)

    data = prices(tmp_path, QUIET, (100, 103, 100, 103), (99, 99, 60, 60), *[(60, 60, 60, 60)] * 60)
    assert backtest(Searched, data, grid={"within": [0, 1]})["parameters"] == {"within": 1}


def test_a_table_of_the_option_must_not_look_ahead(tmp_path: Path) -> None:
    def all_signals(market: Market) -> Targets:
        will_fall = np.roll(market.closes, -1, axis=1) < market.closes
        return Targets(np.ones(market.closes.shape), stop_loss=0.05, within_bar=will_fall)

    with pytest.raises(StrategyError, match="`within_bar` of A"):
        run(vectorised(all_signals), prices(tmp_path, QUIET, GAP))


@pytest.mark.parametrize("value", [0.05, "yes", None, np.nan, [True, True]])
def test_the_option_must_be_true_or_false(tmp_path: Path, value: Any) -> None:
    with pytest.raises(StrategyError, match=r"invalid within_bar.*True or False"):
        run(holding(1, within_bar=value), prices(tmp_path))


def test_the_trades_of_a_tick_recording_trigger_a_stop(tmp_path: Path) -> None:
    settings = load_settings(data=prices(tmp_path, QUIET, QUIET, DIP), venue_spread_bps=0)
    data = Backtester(settings, FillRule.CLOSE, holding(1)).data
    bars = map(data.events.bars, range(data.layout.steps_total))
    ticks = np.ravel([(bar.open, bar.high, bar.low, bar.close) for bar in bars])
    trades = Trades(ticks, lots=np.ones_like(ticks), ends=np.arange(4, len(ticks) + 1, 4))
    backtester = Backtester(settings, FillRule.CLOSE, holding(1), replace(data, events=TickEvents((trades,))))
    assert exits(backtester.run(backtester.period())) == [(3, 95, "stop loss")]


def test_quiet_bars_are_still_skipped(tmp_path: Path) -> None:
    data = prices(tmp_path, *[QUIET] * 1_000, DIP)
    with patch.object(Planner, "plan", autospec=True, side_effect=Planner.plan) as plan:
        outcome = run(holding(1), data, start=day(300))
    assert orders_of(outcome, "reason") == [("signal",), ("stop loss",)]
    assert plan.call_count < 20


def test_the_loss_at_a_stop_counts_towards_the_daily_limit(tmp_path: Path) -> None:
    data = write_ohlc(tmp_path / "a.csv", A=[*[QUIET] * (HISTORY + 1), DIP, *[QUIET] * 3], B=[QUIET] * (HISTORY + 5))
    strategy = strategy_of(lambda market: Targets([1, market.step > 0], sizes=0.01, rebalance=False, **STOP))
    outcome = run(strategy, data, "close", daily_loss_fraction_max=0.0004)
    assert [step for step, _, _ in exits(outcome)[:2]] == [1, 2], "B is bought only on the day after the stop"


def test_the_daily_limit_outlasts_a_recovery_between_two_orders(tmp_path: Path) -> None:
    hours = np.datetime64("2020-01-01T01:00") + np.arange(96) * np.timedelta64(1, "h")
    dip, signal = 50, 53
    rows = (
        f"{hour},{90 if row == dip else 100 + row % 2 / 100},{101 if row >= signal else 100}"
        for row, hour in enumerate(hours)
    )
    data = tmp_path / "a.csv"
    data.write_text("\n".join(["time,A,B", *rows]) + "\n", encoding="utf-8")
    strategy = strategy_of(lambda market: Targets([1, market.closes[1, -1] > 100.5], sizes=[0.6, 0.1], rebalance=False))

    def step_of_second_purchase(limit: float) -> int:
        return exits(run(strategy, data, "close", daily_loss_fraction_max=limit))[0][0]

    first_of_next_day = 72
    assert step_of_second_purchase(0.05) - step_of_second_purchase(0.07) == first_of_next_day - signal


def stating(side: int, *by_step: dict[str, float], **options: Any) -> type[Strategy]:
    """Return a strategy of 100 shares that gives the exits of `by_step` in turn, and then repeats the last."""
    options = {"sizes": 0.01, "rebalance": False} | options
    return strategy_of(lambda market: Targets([side], **options, **by_step[min(market.step, len(by_step) - 1)]))


def mirrored(side: int, *prices: float) -> tuple[float, ...]:
    return tuple(100 + side * (price - 100) for price in prices)


def bar_to(side: int, open_: float, worst: float, close: float) -> Bar:
    open_, worst, close = mirrored(side, open_, worst, close)
    return open_, max(open_, worst, close), min(open_, worst, close), close


both_sides = pytest.mark.parametrize("side", [1, -1])


@both_sides
@pytest.mark.parametrize(("level", "step", "price"), [(100, 3, 100), (103, 3, 103), (111, 2, 110)])
def test_a_stop_price_may_lock_in_a_profit_or_have_passed(tmp_path, side, level, step, price):
    level, price = mirrored(side, level, price)
    data = prices(tmp_path, bar_to(side, 100, 100, 110), bar_to(side, 110, 110, 110), bar_to(side, 110, 99, 110))
    assert exits(run(stating(side, {}, {"stop_price": level}), data, "next-open")) == [(step, price, "stop loss")]


@both_sides
def test_a_target_price_may_be_worse_than_the_entry(tmp_path, side):
    (level,) = mirrored(side, 97)
    data = prices(tmp_path, bar_to(side, 100, 95, 95), bar_to(side, 95, 95, 98))
    assert exits(run(stating(side, {}, {"target_price": level}), data, "close")) == [(2, level, "take profit")]


@both_sides
def test_no_position_opens_while_the_close_is_beyond_its_stop(tmp_path, side):
    (level,) = mirrored(side, 101)
    data = prices(tmp_path, QUIET, bar_to(side, 100, 100, 102))
    assert run(stating(side, {"stop_price": level}), data, "close").orders["step"].tolist() == [2, 2]


@both_sides
@pytest.mark.parametrize("first", ["stop_loss", "trailing_stop", "stop_price"])
@pytest.mark.parametrize("then", ["stop_loss", "trailing_stop", "stop_price"])
def test_a_stop_only_tightens_until_it_is_removed(tmp_path, side, first, then):
    level, loose_level = mirrored(side, 95, 80)
    tight = {first: level if first == "stop_price" else 0.05}
    loose = {then: loose_level if then == "stop_price" else 0.2}
    data = prices(tmp_path, QUIET, QUIET, bar_to(side, 100, 90, 100))
    kept = run(stating(side, tight, loose), data, "close")
    assert [each[:2] for each in exits(kept)] == [(3, level)]
    assert sum("a looser stop was ignored for 1 position," in each for each in kept.warnings) == (first == then)
    removed = run(stating(side, tight, {first: math.inf}, loose), data, "close")
    assert [each[2] for each in exits(removed)] == ["final close"]
    assert not any("looser" in each for each in removed.warnings)


@both_fills
@pytest.mark.parametrize("within_bar", [True, False])
@pytest.mark.parametrize("exit_", [STOP, {"take_profit": 0.05}, {"stop_price": 95}, {"target_price": 105}])
def test_an_exit_that_is_stated_only_at_the_entry_acts_like_a_repeated_one(tmp_path, fill, within_bar, exit_):
    options = exit_ | {"within_bar": within_bar}
    data = prices(tmp_path, *[QUIET] * 6, bar_to(1, 100, 94, 94), bar_to(1, 94, 106, 106))
    once = exits(run(stating(1, options, {}), data, fill))
    assert once == exits(run(stating(1, options), data, fill))
    assert once[0][2] != "final close"


def test_a_negative_stop_price_is_only_a_looser_stop(tmp_path):
    data = prices(tmp_path, QUIET, QUIET, bar_to(1, 100, 90, 100))
    outcome = run(stating(1, {"stop_price": 95}, {"stop_price": -4}), data, "close")
    assert exits(outcome) == [(3, 95, "stop loss")]
    assert [each[:21] for each in outcome.warnings if "stop" in each] == ["a looser stop was ign"]


def test_swapped_levels_open_nothing_and_say_so(tmp_path):
    outcome = run(stating(1, {"stop_price": 110, "target_price": 95}), prices(tmp_path), "close")
    assert not len(outcome.orders)
    assert sum("the close was beyond its stop_price" in each for each in outcome.warnings) == 1


def test_buying_more_at_a_lower_price_leaves_the_stop_where_it_is(tmp_path):
    strategy = strategy_of(lambda market: Targets([1], sizes=0.01 if market.step < 1 else 0.05, **STOP))
    outcome = run(strategy, prices(tmp_path, bar_to(1, 100, 96, 96), bar_to(1, 96, 94, 96)), "close")
    assert exits(outcome)[1:] == [(2, 95, "stop loss")]
    assert not any("looser" in each for each in outcome.warnings)


@pytest.mark.parametrize("limit_price", [math.nan, 99.0])
@pytest.mark.parametrize(("level", "reasons"), [(105, ["signal", "final close"]), (96, ["signal"])])
def test_the_stop_price_of_a_reversal_does_not_stop_the_old_position(tmp_path, level, reasons, limit_price):
    long = Targets([1], 0.01, stop_price=95)
    short = Targets([-1], 0.01, stop_price=level, limit_prices=limit_price)
    strategy = strategy_of(lambda market: long if market.step < 2 else short)
    assert [each[2] for each in exits(run(strategy, prices(tmp_path), "next-open"))] == reasons


@both_fills
@pytest.mark.parametrize(
    ("signals", "bar", "price", "reason"), [((1,), DIP, 95, "stop loss"), ((1, 0), QUIET, 100, "signal")]
)
def test_a_strategy_sees_its_levels_and_its_last_exit(tmp_path, fill, signals, bar, price, reason):
    seen = {}

    def signals_of(market: Market) -> Targets:
        seen[market.step] = market
        return holding(*signals, target_price=120)().signals(market)

    run(strategy_of(signals_of), prices(tmp_path, QUIET, bar), fill)
    assert [seen[1].stop_prices[0], seen[1].target_prices[0]] == [95, 120]
    assert np.isnan([seen[2].stop_prices, seen[2].target_prices]).all()
    time, _, no_reason, bars_ago = seen[1].last_exits
    assert (np.isnat(time[0]), no_reason[0], bars_ago[0]) == (True, "", np.inf)
    for step in (2, 4):
        assert [field[0] for field in seen[step].last_exits] == [seen[2].time, price, reason, step - 2]


@pytest.mark.parametrize(("stop_price", "warnings"), [(0.05, 1), (5.0, 0)])
def test_a_fraction_as_a_stop_price_is_pointed_out(tmp_path, stop_price, warnings):
    outcome = run(stating(1, {"stop_price": stop_price}), prices(tmp_path), "close")
    assert sum("looks like a fraction" in each for each in outcome.warnings) == warnings
