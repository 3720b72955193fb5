"""Backtests with stops within the bar equal a plain reference, do not look ahead, and do not depend on skipping."""

from __future__ import annotations

import math
from fractions import Fraction
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.model.closed_trades import reason_word
from core.strategy.api import Market, Targets, Weights
from tests.support.market.backtests import FIRST_DAY, HISTORY, day, run, strategy_of, vectorised
from tests.support.market.ohlc import write_ohlc
from tests.support.tiers import sized

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("fill", ["close", "next-open"]),
    pytest.mark.parametrize("seed", range(sized(3, full=100))),
]
ROWS = 200


def random_bars(random: np.random.Generator) -> list[Any]:
    """Return bars with gaps between them; about a tenth are lone closes."""
    paths = (100 * np.exp(random.normal(0, 0.005, 4 * ROWS).cumsum())).round(2).reshape(ROWS, 4).tolist()
    return [[path[-1]] * 4 if random.random() < 0.1 else [path[0], max(path), min(path), path[-1]] for path in paths]


def random_runs(random: np.random.Generator, values: list[Any], instruments: int) -> Any:
    """Return [instruments, ROWS] of `values`, each repeated for a few bars."""
    return random.choice(values, (instruments, ROWS)).repeat(random.integers(1, 12, ROWS), axis=1)[:, :ROWS]


class Reference:
    """One position, traded bar by bar in exact arithmetic and without the product's code. Prices are in ticks."""

    def __init__(self, stop_loss: Fraction, trailing_stop: Fraction) -> None:
        self.trades: list[tuple[int, int, int, str]] = []
        self.sides: list[int] = []
        """The position's side at each close."""
        self._stop_loss = stop_loss
        self._trailing_stop = trailing_stop
        self._side = 0
        self._entry = 0
        self._best = 0
        self._stopped_side = 0

    def trade(self, bars: list[list[int]], signals: list[int], fill: str) -> None:
        signal = 0
        for step, (first, high, low, close) in enumerate(bars):
            self._stop(step, first, signal, is_gap=True)
            self._follow(step, first, signal)
            self._stop(step, low if self._side > 0 else high, signal, is_gap=False)
            self.sides.append(self._side)
            self._best = max(self._best, close) if self._side > 0 else min(self._best, close)
            signal = signals[step]
            if signal != self._stopped_side:
                self._stopped_side = 0
            if step == len(bars) - 1:
                self._move(step, close, 0, "final close")
            elif fill == "close":
                self._follow(step, close, signal)

    def _follow(self, step: int, price: int, signal: int) -> None:
        if not self._stopped_side:
            self._move(step, price, signal, "signal")

    def _stop(self, step: int, price: int, signal: int, *, is_gap: bool) -> None:
        side = self._side
        fixed = math.floor(self._entry * (side - self._stop_loss))
        trailing = math.floor(self._best * (side - self._trailing_stop))
        level = max(fixed, trailing)
        if not side or side * price > level:
            return
        self._move(step, price if is_gap else side * level, 0, "trailing stop" if trailing > fixed else "stop loss")
        if signal == side:
            self._stopped_side = side

    def _move(self, step: int, price: int, side: int, reason: str) -> None:
        if side != self._side:
            self.trades.append((step, 1 if side > self._side else -1, price, reason))
            self._side = side
            self._entry = price
            self._best = price


def test_the_trades_are_those_of_the_reference(tmp_path: Path, fill: str, seed: int) -> None:
    random = np.random.default_rng(seed)
    bars = random_bars(random)
    signals = random_runs(random, [-1, 0, 1], 1)[0].tolist()
    stop_loss, trailing_stop = (Fraction(int(each), 1_000) for each in random.integers(2, 20, 2))
    seen = {}

    def decide(market: Market) -> Targets:
        seen[market.step] = np.sign(market.positions[0])
        distances = {"stop_loss": float(stop_loss), "trailing_stop": float(trailing_stop)}
        return Targets([signals[market.step]], sizes=0.01, rebalance=False, within_bar=True, **distances)

    outcome = run(strategy_of(decide), write_ohlc(tmp_path / "a.csv", A=bars), fill)
    reference = Reference(stop_loss, trailing_stop)
    ticks = np.rint(np.divide(bars[HISTORY:], outcome.data.spec.tick_sizes[0])).astype(int)
    reference.trade(ticks.tolist(), signals, fill)
    rows = outcome.orders[["fill_step", "side", "value_quanta", "filled_lots", "reason"]].tolist()
    assert [(step, side, value / lots, reason_word(why)) for step, side, value, lots, why in rows] == reference.trades
    assert list(seen.values()) == reference.sides
    assert outcome.stop_prices


@pytest.mark.ci_cases("close-0", "next-open-1")
def test_neither_skipping_nor_later_bars_change_a_trade(tmp_path: Path, fill: str, seed: int) -> None:
    random = np.random.default_rng(seed)
    bars = {symbol: random_bars(random) for symbol in "AB"}
    bars["B"][100:104] = [None] * 4
    account = random.choice(["spot", "margin"]).item()
    flags = {"account": account, "venue_spread_bps": 5, "venue_depth_notional": random.choice([8e3, 1e6]).item()}
    signals = random_runs(random, [0, 0.5, 1] if account == "spot" else [-1, 0, 1], 2)
    within_bar = random_runs(random, [True, True, False], 2)
    seen: list[bytes] = []

    def all_signals(market: Market) -> Targets | Weights:
        rows = (market.times - FIRST_DAY) // np.timedelta64(1, "D")
        stops = {"stop_loss": 0.01, "take_profit": 0.03, "trailing_stop": 0.015, "within_bar": within_bar[:, rows]}
        if seed % 3 == 2:
            return Weights(0.05 * signals[:, rows], **stops)
        return Targets(signals[:, rows], sizes=0.05, rebalance=seed % 3 == 1, **stops)

    at_once = vectorised(all_signals)

    def decide(market: Market) -> Any:
        seen.append(np.append([market.positions, market.best_prices], market.cash).tobytes())
        return at_once().signals(market)

    data = write_ohlc(tmp_path / "a.csv", **bars)
    expected = run(strategy_of(decide, needs=("book",)), data, fill, **flags)  # `needs` turns skipping off.
    assert expected.stop_prices
    for strategy in (strategy_of(decide), at_once):
        outcome = run(strategy, data, fill, **flags)
        assert outcome.orders.tolist() == expected.orders.tolist()
        assert outcome.curve.equity.tolist() == expected.curve.equity.tolist()
        assert outcome.changes == expected.changes
    steps = ROWS - HISTORY
    assert seen[:steps] == seen[steps:]

    # Ending just before a stop's bar hides that bar, and nothing before it may change.
    last = int(expected.orders["step"][max(expected.stop_prices)])
    shorter = run(strategy_of(decide), data, fill, until=day(HISTORY + last), **flags)
    assert seen[2 * steps :] == seen[: last + 1]
    assert shorter.curve.equity[: last + 1].tolist() == expected.curve.equity[: last + 1].tolist()
