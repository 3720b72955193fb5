"""Backtests of strategies that declare attributes with `remembered`."""

from __future__ import annotations

import numpy as np
import pytest

from core.commands.backtest.engine import Backtester
from core.commands.backtest.grid import search
from core.commands.backtest.outcome import FillRule
from core.session.settings import load_settings
from core.strategy.api import Strategy, Targets, remembered
from core.strategy.load import StrategyError
from tests.support.market.backtests import HISTORY, day, orders_of, run, strategy_of, write_walk

COUNTER = """\
from tradetui import Strategy, Targets, parameter, remembered


class Counter(Strategy):
    history = 30
    period = parameter({period})
    calls = remembered([])

    def signals(self, market):
        assert self.calls == list(range(market.step))
        self.calls.append(market.step)
        return [float(len(self.calls) // self.period % 2)]
"""


def every_seventh(count):
    return Targets([float(count // 7 % 2)], sizes=0.1, rebalance=False)


class Counter(Strategy):
    history = HISTORY
    seen = remembered({})

    def start(self, market):
        self.seen["calls"] = 3

    def signals(self, market):
        self.seen["calls"] += 1
        return every_seventh(self.seen["calls"])


class Vectorised(Counter):
    signals = Strategy.signals

    def all_signals(self, market):
        targets = Counter.signals(self, market)
        return targets._replace(signals=np.full(market.closes.shape, targets.signals[0]))


@pytest.mark.parametrize(
    "kind",
    [
        Counter,
        Vectorised,
        type("WithNews", (Counter,), {"needs": ("news",)}),
        type("Refitted", (Counter,), {"fit_history": 10, "refit_every": 5}),
    ],
)
def test_values_begin_as_start_leaves_them_and_last_through_steps_and_fits(kind, tmp_path):
    data = write_walk(tmp_path / "a.csv")
    outcome = run(kind, data, start=day(40))
    stateless = run(strategy_of(lambda market: every_seventh(market.step + 4)), data, start=day(40))
    assert orders_of(outcome, "step", "quantity") == orders_of(stateless, "step", "quantity") != []
    assert not [text for text in outcome.warnings if "seen" in text]


def test_instances_do_not_share_the_default():
    Counter().seen["calls"] = 1
    assert Counter().seen == {}


def test_each_strategy_and_each_run_of_a_search_has_its_own_values(tmp_path):
    for name, period in (("one", 5), ("two", 9)):
        (tmp_path / f"{name}.py").write_text(COUNTER.format(period=period), encoding="utf-8")
    files = f"{tmp_path / 'one.py'},{tmp_path / 'two.py'}"
    backtester = Backtester(load_settings(data=write_walk(tmp_path / "a.csv"), strategy=files), FillRule.CLOSE)
    outcome, found = search(backtester, backtester.period(), {"one.period": [3.0, 4.0]}, processes=1)
    assert not found.failed
    assert len(outcome.orders)


def test_a_value_that_outgrows_the_limit_stops_the_backtest_with_its_name(tmp_path):
    class Hoarder(Counter):
        def signals(self, market):
            self.seen[market.step] = np.zeros(1_000)
            return [0.0]

    with pytest.raises(StrategyError, match=rf"stopped at {day(HISTORY + 4)}: .* `seen` is too large: .* keep only"):
        run(Hoarder, write_walk(tmp_path / "a.csv"))


@pytest.mark.parametrize(
    ("name", "value", "problem"),
    [
        ("seen", object(), "`seen` holds a value of the type object"),
        ("late", remembered(0), "declare `late` in the class"),
    ],
)
def test_a_mistake_in_start_is_named(name, value, problem, tmp_path):
    kind = type("Mistaken", (Counter,), {"start": lambda self, market: setattr(self, name, value)})
    with pytest.raises(StrategyError, match=f"before its first bar: .*{problem}"):
        run(kind, write_walk(tmp_path / "a.csv"))
