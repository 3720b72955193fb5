"""Trades the moving-average cross in backtesting.py and vectorbt, for the benchmark and for tests."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.outcome import FillRule
from core.lab.bench.backtest.workload import FAST, SIZE, SLOW, moving_average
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
    frame: Any,
    quantity: Callable[[float, float], int],
    fill: FillRule,
    cash: float,
    fee_bps: float = 0.0,
    *,
    at_each_bar: bool = False,
) -> PeerResult:
    """Run the moving-average strategy in backtesting.py on one instrument's DataFrame from `frames_of`.

    `quantity(equity, close)` returns the size of a position. The averages are computed beforehand, like those of
    `VectorisedCross`, or `at_each_bar`, like those of `Cross`.
    """
    library: Any = importlib.import_module("backtesting")
    orders: list[tuple[int, int]] = []
    last_step = len(frame) - SLOW - 2

    class PeerCross(library.Strategy):  # type: ignore[misc]
        side = 0
        step = -1

        def init(self) -> None:
            if not at_each_bar:
                self.fast, self.slow = (self.I(moving_average, self.data.Close, bars) for bars in (FAST, SLOW))

        def next(self) -> None:
            if at_each_bar:
                closes = self.data.Close
                if len(closes) <= SLOW:  # Without indicators, backtesting.py waits for no history.
                    return
                is_above = closes[-FAST:].mean() > closes[-SLOW:].mean()
            else:
                is_above = self.fast[-1] > self.slow[-1]
            step = self.step = self.step + 1
            side = 0 if step >= last_step else 1 if is_above else -1
            if side != self.side:
                self.side = side
                change = side * quantity(self.equity, self.data.Close[-1]) - self.position.size
                orders.append((step, change))
                (self.buy if change > 0 else self.sell)(size=abs(change))

    statistics = library.Backtest(
        frame, PeerCross, cash=cash, commission=fee_bps / 1e4, margin=0.25, trade_on_close=fill is FillRule.CLOSE
    ).run()
    return PeerResult(orders, float(statistics["Equity Final [$]"]), statistics)


def run_vectorbt(opens: NDArray[np.float64], closes: NDArray[np.float64], cash: float) -> list[list[int]]:
    """Trade the cross in vectorbt at the next open, with one account; return the steps of each instrument's orders.
    The prices are float64[instruments, bars], and start `SLOW` bars before step 0."""
    library: Any = importlib.import_module("vectorbt")
    sides = np.where(moving_average(closes, FAST) > moving_average(closes, SLOW), 1.0, -1.0).T[SLOW:]
    sides[-1] = 0.0
    sizes = np.where(np.diff(sides, axis=0, prepend=0.0), SIZE * sides, np.nan)
    prices = np.vstack([opens.T[SLOW + 1 :], closes.T[-1:]])
    portfolio = library.Portfolio.from_orders(
        closes.T[SLOW:], sizes, "targetpercent", price=prices, init_cash=cash, cash_sharing=True, group_by=True
    )
    portfolio.value()  # the equity curve, which the other backtests also compute
    orders = portfolio.order_records
    return [orders["idx"][orders["col"] == at].tolist() for at in range(len(closes))]
