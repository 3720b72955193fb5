"""A backtest and a node show a strategy the same bars, times and random numbers."""

from __future__ import annotations

import asyncio
import json
import random
from pathlib import Path

import numpy as np
import pytest

from core.market.load import load_market
from core.public.tradetui import backtest
from core.session.settings import Settings
from core.session.strategy_source import strategy_sources
from core.strategy.trader import Trader
from tests.support.state.machine import make_state
from tests.support.state.own_strategy import HEAD, write_strategy

pytestmark = pytest.mark.slow
FIRST_DAY = 16_000
"""In the prices, each close is its day's number since 1970."""
WITNESS = """
    history = {history}

    def start(self, market):
        self.started = dict(start=seen(market), drawn=[random.random(), np.random.random()])

    def signals(self, market):
        if market.step == 0:
            Path(__file__).with_suffix(".json").write_text(json.dumps(dict(self.started, step=seen(market))))
        return [0.0]
"""
SEEN = """\
import json, random
from pathlib import Path

def seen(market):
    days = market.times.astype("datetime64[D]").astype(int)
    return dict(bars=market.closes.shape[1], days_ahead=int((days - market.closes[0]).max()),
                ends_now=bool(market.times[-1] == market.time))

"""


def write_days(folder: Path, count: int, column: str) -> Path:
    """Write daily bars with plain dates, an exchange's opening times, or the times of their ends."""
    days = range(FIRST_DAY, FIRST_DAY + count)
    times = {
        "date": [np.datetime64(day, "D") for day in days],
        "open_time": [day * 86_400_000 for day in days],
        "ts_ns": [(day + 1) * 86_400 * 10**9 for day in days],
    }
    rows = [f"{time},{day}.00\n" for time, day in zip(times[column], days, strict=True)]
    file = folder / "coin.csv"
    file.write_text(f"{column},close\n" + "".join(rows), encoding="utf-8")
    return file


def seen_by_node(strategy: Path, prices: Path, rules: int = 7) -> tuple[dict, str]:
    """Return what the strategy saw at a node's first step, and that step's time as `--from` takes it."""
    settings = Settings(strategy=str(strategy), rules=rules, pattern_count=1)
    data = load_market(prices, None, settings.data_reading, settings.wanted_units)
    state = make_state(data.spec, rules)
    trader = Trader(settings, data, state, strategy.parent, lambda *_: None, strategy_sources(settings.strategy))

    async def run() -> None:
        await trader.start()
        await trader.foresee(0)

    asyncio.run(run())
    trader.close()
    first = np.datetime64(data.time_ns(data.layout.first_trading_row), "ns").astype("datetime64[s]")
    return taken_notes(strategy), str(first)


def taken_notes(strategy: Path) -> dict:
    notes = json.loads(strategy.with_suffix(".json").read_bytes())
    strategy.with_suffix(".json").unlink()
    return notes


@pytest.mark.parametrize(
    ("column", "count", "history", "start_bars", "step_bars"),
    [
        ("date", 300, 0, 210, 211),
        ("open_time", 600, 0, 420, 252),
        ("ts_ns", 2_500, 0, 1_000, 252),
        ("date", 2_500, 1_100, 1_100, 1_100),
    ],
)
def test_a_backtest_and_a_node_show_the_same(tmp_path, column, count, history, start_bars, step_bars) -> None:
    strategy = write_strategy(tmp_path, WITNESS.format(history=history), SEEN + HEAD)
    prices = write_days(tmp_path, count, column)
    on_node, first = seen_by_node(strategy, prices)
    assert on_node["start"] == {"bars": start_bars, "days_ahead": 0, "ends_now": True}
    assert on_node["step"] == {"bars": step_bars, "days_ahead": 0, "ends_now": True}

    result = backtest(strategy, prices, start=first)
    assert taken_notes(strategy) == on_node
    assert f"start() got {start_bars:,} of " in result.text


OWN_SEED = """
    def start(self, market):
        {in_start}
        self.drawn = [random.random()]

    def signals(self, market):
        if market.step == 0:
            Path(__file__).with_suffix(".json").write_text(json.dumps([*self.drawn, random.random()]))
        return [0.0]
"""


@pytest.mark.parametrize(
    ("at_top", "in_start"),
    [("random.seed(42)", "pass"), ("from random import seed; seed(42)", "pass"), ("pass", "random.seed(42)")],
)
def test_a_strategy_that_sets_a_seed_keeps_it(tmp_path, at_top, in_start) -> None:
    strategy = write_strategy(tmp_path, OWN_SEED.format(in_start=in_start), f"{SEEN}{at_top}\n{HEAD}")
    backtest(strategy, write_days(tmp_path, 100, "date"))
    own = random.Random(42)
    assert taken_notes(strategy) == [own.random(), own.random()]
