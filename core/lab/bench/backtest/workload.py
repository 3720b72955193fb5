"""The strategies and the generated minute bars that the backtest benchmark trades."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import duckdb
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from core.session.settings import Settings
from core.strategy.api import Market, Strategy, Targets

FAST: Final = 20
SLOW: Final = 60
SIZE: Final = 0.04
"""Fraction of equity per position: small enough that 20 instruments need no credit."""


class RebalancedCross(Strategy):
    """A moving-average cross with default sizing: positions follow volatility and are adjusted at every bar."""

    def signals(self, market: Market) -> Any:
        fast = market.closes[:, -FAST:].mean(axis=1)
        slow = market.closes[:, -SLOW:].mean(axis=1)
        return np.where(fast > slow, 1.0, -1.0)


class Cross(RebalancedCross):
    """A moving-average cross as backtesting.py trades it: one order at each change of sign."""

    def signals(self, market: Market) -> Any:
        return Targets(super().signals(market), sizes=SIZE, rebalance=False)


class VectorisedCross(Strategy):
    """`Cross` in the vectorised form."""

    def all_signals(self, market: Market) -> Any:
        fast, slow = (moving_average(market.closes, bars) for bars in (FAST, SLOW))
        return Targets(np.where(fast > slow, 1.0, -1.0), sizes=SIZE, rebalance=False)


def moving_average(closes: NDArray[np.float64], bars: int) -> NDArray[np.float64]:
    """Return the mean of the last `bars` values along the last axis; NaN while there are fewer."""
    means = np.full(closes.shape, np.nan)
    means[..., bars - 1 :] = sliding_window_view(closes, bars, axis=-1).mean(axis=-1)
    return means


def settings_for(file: Path) -> Settings:
    """Return settings without fees or spread, because these would use up the account over years of minute bars."""
    return Settings(data=str(file), account="margin", lot_sizes="1", venue_fee_bps=0.0, venue_spread_bps=0.0)


def write_minute_bars(file: Path, bars: int, instruments: int = 1, seed: int = 1) -> None:
    """Write a random walk in cents for each instrument as Parquet, with open, high, low, close and volume."""
    random = np.random.default_rng(seed)
    moves = random.normal(0.0, 4e-4, (instruments, bars, 2))
    prices: NDArray[np.float64] = np.round(100.0 * np.exp(moves.reshape(instruments, -1).cumsum(axis=1)), 2)
    columns = {"row": np.arange(instruments * bars), "open": prices[:, ::2].ravel(), "close": prices[:, 1::2].ravel()}
    with duckdb.connect() as connection:
        connection.execute("SET enable_progress_bar = false")
        connection.register("walk", columns)
        connection.sql(
            f"SELECT TIMESTAMP '2015-01-01' + to_minutes(row % {bars}) AS time, 'S' || row // {bars} AS symbol, open,"
            " greatest(open, close) AS high, least(open, close) AS low, close, 1000 AS volume FROM walk"
        ).write_parquet(str(file))
