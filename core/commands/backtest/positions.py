"""Rebuilds the positions of a finished backtest from its filled orders."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.outcome import ORDER_DTYPE, BacktestOutcome


class Positions:
    """The successive positions in one instrument. Each array has one value per filled order, after that order."""

    def __init__(self, outcome: BacktestOutcome, instrument: int) -> None:
        start, orders = np.zeros(1, ORDER_DTYPE), outcome.orders
        start["step"], start["side"] = -1, 1
        start["filled_lots"], start["value_quanta"] = outcome.holdings.get(instrument, (0, 0))
        self.fills = np.append(start, orders[(orders["instrument"] == instrument) & (orders["filled_lots"] > 0)])
        """The filled orders, after a purchase at step -1 for the starting holding, which may be empty."""
        lots, sides = self.fills["filled_lots"], self.fills["side"]
        self.lots = np.cumsum(sides * lots)
        before = self.lots - sides * lots
        self._opened = lots - np.clip(-sides * before, 0, lots)
        is_new = np.sign(before) != np.sign(self.lots)
        self.numbers = np.cumsum(is_new & (self.lots != 0))
        """The number of the latest position, from 1."""

    def entry_ticks(self) -> NDArray[np.float64]:
        """Return the average entry price of the lots still held, first in, first out; 0 when flat."""
        lots = np.append(0.0, self._opened).cumsum()
        prices = self.fills["value_quanta"] / np.maximum(self.fills["filled_lots"], 1)
        cost = np.append(0.0, self._opened * prices).cumsum()
        held = np.abs(self.lots)
        return np.asarray((cost[1:] - np.interp(lots[1:] - held, lots, cost)) / np.maximum(held, 1))
