"""Trades the moving-average cross in backtesting.py, for the benchmark and for the tests that compare the orders."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from core.backtest.outcome import FillRule
from core.bench.backtest.workload import FAST, SLOW
from core.market.events import MarketData
from core.strategy.user.history import BarHistory


@dataclass(frozen=True, slots=True)
class PeerResult:
    orders: list[tuple[int, int]]
    """The step and signed quantity of each order."""
    final_equity: float
    statistics: Any
    """The return value of `Backtest.run`."""


def frames_of(data: MarketData, first: int) -> list[Any]:
    """Return a DataFrame for each instrument, on which backtesting.py trades from row `first` to the last row.

    backtesting.py fills an order while it processes the following bar, so a flat bar at the last close is appended.
    """
    pandas: Any = importlib.import_module("pandas")
    rows = len(data.ts_ns)
    bars = BarHistory(data).until(rows - 1, rows - first + SLOW)
    times = data.ts_ns[first - SLOW :]
    index = pandas.to_datetime(np.append(times, 2 * times[-1] - times[-2]))
    prices = dict(zip(("Open", "High", "Low", "Close"), bars, strict=False))
    return [
        pandas.DataFrame({name: np.append(values[at], close) for name, values in prices.items()}, index=index)
        for at, close in enumerate(bars.close[:, -1])
    ]


def run_peer(
    frame: Any, quantity: Callable[[float, float], int], fill: FillRule, cash: float, fee_bps: float = 0.0
) -> PeerResult:
    """Run the moving-average strategy in backtesting.py on one instrument's DataFrame from `frames_of`.

    `quantity(equity, close)` returns the size of a position.
    """
    library: Any = importlib.import_module("backtesting")
    orders: list[tuple[int, int]] = []
    last_step = len(frame) - SLOW - 2

    class PeerCross(library.Strategy):  # type: ignore[misc]
        side, step = 0, -1

        def init(self) -> None:
            self.fast, self.slow = (self.I(_moving_average, self.data.Close, bars) for bars in (FAST, SLOW))

        def next(self) -> None:
            step = self.step = self.step + 1
            side = 0 if step >= last_step else 1 if self.fast[-1] > self.slow[-1] else -1
            if side != self.side:
                self.side = side
                change = side * quantity(self.equity, self.data.Close[-1]) - self.position.size
                orders.append((step, change))
                (self.buy if change > 0 else self.sell)(size=abs(change))

    statistics = library.Backtest(
        frame, PeerCross, cash=cash, commission=fee_bps / 1e4, margin=0.25, trade_on_close=fill is FillRule.CLOSE
    ).run()
    return PeerResult(orders, float(statistics["Equity Final [$]"]), statistics)


def _moving_average(closes: NDArray[np.float64], bars: int) -> NDArray[np.float64]:
    return np.append(np.full(bars - 1, np.nan), sliding_window_view(np.asarray(closes), bars).mean(axis=1))
