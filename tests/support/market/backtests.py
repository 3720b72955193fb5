"""Price files, strategies and runs for the tests of backtests."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import ORDER_COLUMNS, BacktestOutcome, FillRule
from core.session.settings import load_settings
from core.strategy.api import Market, Strategy

FIRST_DAY = np.datetime64("2020-01-01")
ROWS = 200
HISTORY = 30

CROSS = """\
import numpy as np
from tradetui import Strategy, Targets, parameter


class Cross(Strategy):
    history = 30
    fast = parameter(5, low=1, high=30)
    slow = parameter(20, low=2)

    def signals(self, market):
        above = market.closes[:, -self.fast :].mean(axis=1) > market.closes[:, -self.slow :].mean(axis=1)
        return Targets(np.where(above, 1.0, 0.0), sizes=0.05, rebalance=False)
"""


def day(row: int) -> str:
    return str(FIRST_DAY + np.timedelta64(row, "D"))


def write_bars(path: Path, closes: Sequence[float], opens: Sequence[float] | None = None, symbol: str = "A") -> Path:
    """Write daily bars of one instrument; without `opens`, the file has only closes."""
    if opens is None:
        lines = ["date,symbol,close", *(f"{day(row)},{symbol},{close:.2f}" for row, close in enumerate(closes))]
    else:
        lines = ["date,symbol,open,high,low,close,volume"]
        for row, (first, last) in enumerate(zip(opens, closes, strict=True)):
            prices = (first, max(first, last), min(first, last), last)
            lines.append(f"{day(row)},{symbol},{','.join(f'{price:.2f}' for price in prices)},1000")
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return path


def write_walk(path: Path, rows: int = ROWS, seed: int = 1, symbol: str = "A") -> Path:
    """Write a random walk whose opens differ from the previous closes."""
    prices = 100.0 * np.exp(np.random.default_rng(seed).normal(0.0, 0.01, 2 * rows).cumsum())
    return write_bars(path, prices[1::2].tolist(), prices[::2].tolist(), symbol)


def strategy_of(signals: Callable[[Market], Any], **members: Any) -> type[Strategy]:
    return type("Tested", (Strategy,), {"history": HISTORY, "signals": lambda _, market: signals(market)} | members)


def vectorised(function: Callable[[Market], Any]) -> type[Strategy]:
    return type("Tested", (Strategy,), {"history": HISTORY, "all_signals": lambda _, market: function(market)})


def run(
    strategy: type[Strategy], data: Path | str, fill: str = "next-open", start: str = "", until: str = "", **flags: Any
) -> BacktestOutcome:
    """Backtest in whole lots, long and short, without costs, unless `flags` say otherwise."""
    usual = {"data": data, "account": "margin", "lot_sizes": 1, "venue_fee_bps": 0, "venue_spread_bps": 0}
    settings = load_settings(**usual | flags)
    backtester = Backtester(settings, FillRule(fill), strategy)
    return backtester.run(backtester.period(start, until))


def orders_of(outcome: BacktestOutcome, *columns: str) -> list[tuple[Any, ...]]:
    return [tuple(row[ORDER_COLUMNS.index(name)] for name in columns) for row in outcome.order_rows()]
