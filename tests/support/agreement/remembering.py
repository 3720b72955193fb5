"""Ordinary strategies that keep state in remembered attributes."""

from __future__ import annotations

from pathlib import Path

_HEAD = """\
import numpy as np
from tradetui import Strategy, Targets, Weights, remembered


class Mine(Strategy):
"""

COOLDOWN = """\
    locked_until = remembered({})

    def signals(self, market):
        wanted = {}
        for symbol, closes, entry in zip(market.symbols, market.closes, market.entry_prices):
            is_rising = closes[-1] > closes[-2]
            if not is_rising and closes[-1] < entry:
                self.locked_until[symbol] = market.time + 5 * (market.times[-1] - market.times[-2])
            wanted[symbol] = is_rising and market.time >= self.locked_until.get(symbol, market.time)
        return Targets(wanted, sizes=0.1, rebalance=False)
"""

RUNNING_AVERAGE = """\
    average = remembered(None)

    def signals(self, market):
        close = market.closes[:, -1]
        if self.average is None:
            self.average = close.copy()
        self.average += 0.2 * (close - self.average)
        return Weights(np.clip(0.07 + 2 * (close / self.average - 1), 0, 0.14))
"""

DRAWDOWN_GUARD = """\
    first_equity = remembered(0.0)

    def start(self, market):
        self.first_equity = market.equity

    def signals(self, market):
        allowance = np.clip(1 + 50 * (market.equity / self.first_equity - 1), 0, 1.4)
        return Targets(market.closes[:, -1] > market.closes[:, -2], sizes=0.1 * allowance, rebalance=False)
"""
"""Its new positions grow with the profit since the first session, and shrink to 0 at a loss of 2 %."""

DIARY = """\
    steps = remembered([])
    close = remembered(0.0)

    def signals(self, market):
        self.steps.append(market.step)
        self.close = market.closes[0, -1] / 3
        return np.full(len(market), len(self.steps) % 2)
"""
"""It shows whether a step was left out or counted twice, and can trade beside another strategy."""


def write_strategy(folder: Path, members: str, name: str = "mine") -> str:
    """Write a strategy whose class has this body, and return its path."""
    file = folder / f"{name}.py"
    file.write_text(_HEAD + members, encoding="utf-8")
    return str(file)
