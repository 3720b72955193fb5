"""A `Market` and an `Answer` are the same after crossing to another process."""

from __future__ import annotations

import pickle
from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from core.strategy.api import Market, Targets, Weights
from core.strategy.model_process.packing import data_for_child, pack_answer, pack_market, unpack_answer, unpack_market
from core.strategy.user.answers import checked_answer, unset
from core.strategy.user.history import BarHistory, HistoryError, strict_window
from tests.support.market.observation import random_ticks
from tests.support.state.model_desk import live_data
from tests.support.state.trader import DATA

MARKETS = {
    "table": lambda: replace(DATA, columns={"own": DATA.closes(0, DATA.layout.steps_total).T / 2}),
    "ticks": lambda: random_ticks(1, 800, 2, depth=True),
    "live": live_data,
}


def crossed(value: Any) -> Any:
    return pickle.loads(pickle.dumps(value))


def read(market: Market, name: str) -> Any:
    try:
        value = getattr(market, name)
    except HistoryError as error:
        return str(error)
    if name == "inputs":
        return value.for_kernels()
    return value(1) if name == "book" else value


@pytest.mark.parametrize("kind", MARKETS)
def test_the_strategy_reads_the_same_from_every_attribute_of_the_market(kind: str) -> None:
    data = MARKETS[kind]()
    n = len(data.spec.symbols)
    step = 5 if data.spec.is_live else data.layout.steps_per_lap + 5
    row = data.layout.row_of(step)
    past = BarHistory(data).at(row)
    numbers = np.random.default_rng(0).random((9, n))
    market = Market(
        past.closes(100),
        data.spec.symbols,
        positions=numbers[0],
        cash=12.5,
        step=step,
        time_ns=data.time_ns(row),
        past=past,
        patterns=list(numbers[1:4]),
        news=numbers[4],
        held=lambda: numbers[5:],
        book=lambda at: ([[at, 2.0]], [[3.0, 4.0]]),
        states=["late"] + ["trading"] * (n - 1),
    )
    packed = pack_market(market, history=300, is_live=data.spec.is_live, checks_history=False)
    copy = crossed(data_for_child(data))
    seen = unpack_market(crossed(packed), copy, BarHistory(copy))._for_strategy(300, strict_window)
    expected = market._for_strategy(300, strict_window)
    for name in (each for each in dir(market) if not each.startswith("_")):
        value = read(seen, name)
        np.testing.assert_equal(value, read(expected, name), name)
        assert not (isinstance(value, np.ndarray) and value.flags.writeable), name


@pytest.mark.parametrize("result", [[1, 0], Targets([1, -1], 0.1, stop_loss=0.2, within_bar=True), Weights([0.6, 0.4])])
def test_an_answer_keeps_its_values_and_its_shared_defaults(result: Any) -> None:
    answer = checked_answer(result, ("A", "B"))
    received = unpack_answer(crossed(pack_answer(answer)))
    np.testing.assert_equal(received, answer)
    assert received.limit_prices is unset(2)
