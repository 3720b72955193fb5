"""Kernels for the prices of one step: returns, volatility, situation vectors, the agents' votes and the forecast."""

from __future__ import annotations

import math
from typing import Any, Final

import numpy as np

from kernels.indicator_table import BAND_PERIOD, COLUMNS, Column
from kernels.step.declare import FLOAT, compiled_as, fills, helper, kernel, reads

LEAST: Final = 1e-12
"""A tiny floor for volatilities, deviations and sums of weights, which prevents division by zero."""
FEATURES: Final = 16
"""Length of a situation vector, which describes an instrument's market state for finding similar past trades."""

_ATR_TO_DEVIATION: Final = 1.2533
"""Ratio of the standard deviation to the mean absolute value of a normal variable: sqrt(pi / 2)."""
_FEATURE_MAX: Final = 3.0
"""Features are clipped to this magnitude, so that an extreme one cannot dominate a situation vector."""
_ROOT_OF_PERIOD: Final = math.sqrt(BAND_PERIOD)
_SPANS: Final = (5, 60, 250)
"""Numbers of steps over which returns are summed for entries 11 to 13 of a situation vector."""

# Plain numbers compile faster than members of an enum.
_EMA_FAST, _EMA_SLOW, _MACD, _, _HISTOGRAM, _RSI, _ATR, _LOWER, _MIDDLE, _UPPER, _Z, _LOW, _HIGH, _MOMENTUM, _RECENT = (
    map(int, Column)
)
_RETURNS: Final = reads(2, contiguous=True)
_INPUTS: Final = reads(1), reads(2), reads(1), reads(1)
"""The types of the closes, the indicator table, and the recent and long-run volatility; one row per instrument."""


def _fill_returns_in_loops(history: Any, returns: Any, squares: Any) -> None:
    for step in range(returns.shape[0]):
        for at in range(returns.shape[1]):
            change = returns[step, at] = history[at, step + 1] / history[at, step] - 1.0
            squares[at] += change * change


@compiled_as(_fill_returns_in_loops)
def _fill_returns(history: Any, returns: Any, squares: Any) -> None:
    """Fill `returns` [steps - 1, instruments] from the closes `history` [instruments, steps].

    `squares`, which must hold zeros, receives each instrument's sum of squared returns.
    """
    returns[:] = (history[:, 1:] / history[:, :-1] - 1.0).T
    squares[:] = (returns * returns).cumsum(axis=0)[-1]  # unlike `sum`, this adds in the order of the loop


def _sum_rows_in_loops(rows: Any, first: int, sums: Any) -> None:
    for row in range(first, rows.shape[0]):
        for at in range(rows.shape[1]):
            sums[at] += rows[row, at]


@compiled_as(_sum_rows_in_loops)
def _sum_rows(rows: Any, first: int, sums: Any) -> None:
    """Fill `sums`, which must hold zeros, with the column sums of `rows[first:]`."""
    sums[:] = rows[first:].cumsum(axis=0)[-1]


@kernel("market", reads(2), fills(2), fills(2, contiguous=True), fills(1), fills(1), fills(1, contiguous=True))
def read_prices(history: Any, table: Any, returns: Any, close: Any, volatility: Any, long_volatility: Any) -> None:
    """Compute each instrument's returns, last close, and recent and long-run volatility from its closes.

    `history` is [instruments, steps] and `returns` is [steps - 1, instruments]. An indicator in `table` that is NaN for
    lack of history is replaced by its neutral value, so that no agent acts on it.
    """
    steps, n = returns.shape
    for at in range(n):
        long_volatility[at] = 0.0
    _fill_returns(history, returns, long_volatility)
    for at in range(n):
        close[at] = history[at, steps]
        long_volatility[at] = max(math.sqrt(long_volatility[at] / steps), LEAST)
        for column in range(COLUMNS):
            if math.isnan(table[at, column]):
                table[at, column] = _neutral(column, close[at], long_volatility[at])
        volatility[at] = max(table[at, _RECENT], LEAST)


@helper
def _neutral(column: int, close: float, volatility: float) -> float:
    if column == _RSI:
        return 50.0
    if column == _ATR:
        return close * volatility / _ATR_TO_DEVIATION
    if column == _RECENT:
        return volatility
    return close if column <= _EMA_SLOW or (_LOWER <= column <= _HIGH and column != _Z) else 0.0


@helper
def clipped(value: float, low: float, high: float) -> float:
    return low if value < low else high if value > high else value


@helper
def channel_place(close: float, low: float, high: float) -> float:
    """Return the close's position in a price channel: -1 at `low`, +1 at `high`, and 0 if the channel has no width."""
    half = 0.5 * (high - low)
    return 0.0 if half <= 1e-9 * close else (close - 0.5 * (high + low)) / half


@kernel("market", *_INPUTS, _RETURNS, fills(2, contiguous=True), fills(2, np.float32))
def describe(close: Any, table: Any, volatility: Any, long: Any, returns: Any, features: Any, situations: Any) -> None:
    """Fill each instrument's row of `situations` with a unit vector that describes its market state.

    `features` [FEATURES, instruments] is scratch space and must hold zeros.
    """
    steps, n = returns.shape
    for k in range(len(_SPANS)):
        span = min(_SPANS[k], steps)
        _sum_rows(returns, steps - span, features[11 + k])
        for at in range(n):
            features[11 + k, at] /= long[at] * math.sqrt(span)
    trends = storms = 0.0
    for at in range(n):
        price, recent = close[at], volatility[at]
        atr = max(table[at, _ATR], LEAST * price)
        trend, storm = table[at, _MOMENTUM] / (recent * _ROOT_OF_PERIOD), math.log(recent / long[at])
        trends, storms = trends + trend, storms + storm
        features[0, at] = table[at, _Z] / 1.3
        features[1, at] = (table[at, _RSI] - 50.0) / 15.0
        features[2, at] = trend
        features[3, at] = table[at, _MACD] / atr
        features[4, at] = 3.0 * table[at, _HISTOGRAM] / atr
        features[5, at] = channel_place(price, table[at, _LOW], table[at, _HIGH]) / 0.7
        features[6, at] = (price / table[at, _EMA_FAST] - 1.0) / (2.0 * recent)
        features[7, at] = (price / table[at, _EMA_SLOW] - 1.0) / (3.0 * recent)
        features[8, at] = 3.0 * storm
        features[9, at] = (table[at, _UPPER] - table[at, _LOWER]) / price / (4.0 * recent) - 1.5
        features[10, at] = returns[steps - 1, at] / recent
    for at in range(n):
        features[14, at], features[15, at] = trends / n, 3.0 * (storms / n)  # the whole market
        squares = 0.0
        for k in range(FEATURES):
            value = features[k, at] = clipped(features[k, at], -_FEATURE_MAX, _FEATURE_MAX)
            squares += value * value
        length = max(math.sqrt(squares), 1e-9)
        for k in range(FEATURES):
            situations[at, k] = features[k, at] / length


@helper
def _beyond(value: float, threshold: float) -> float:
    """Return the signed part of `value` that lies outside ±`threshold`."""
    return value - clipped(value, -threshold, threshold)


@kernel("market", *_INPUTS, FLOAT, fills(2))
def vote_on_prices(close: Any, table: Any, volatility: Any, long: Any, still: float, votes: Any) -> None:
    """Fill columns 1 to 4 of `votes` [instruments, agents]: momentum, mean reversion, breakout and volatility.

    Instruments whose long-run volatility is at most `still` are skipped. `core.strategy.agents` describes each signal.
    """
    for at in range(len(close)):
        if long[at] <= still:
            continue
        trend = table[at, _MOMENTUM] / (volatility[at] * _ROOT_OF_PERIOD)
        line = table[at, _MACD] / max(table[at, _ATR], LEAST * close[at])
        votes[at, 1] = 0.5 * math.tanh(trend) + 0.5 * math.tanh(line)
        extreme = (table[at, _RSI] - 50.0) / 25.0
        votes[at, 2] = -0.6 * math.tanh(_beyond(table[at, _Z], 1.0)) - 0.4 * math.tanh(extreme)
        place = channel_place(close[at], table[at, _LOW], table[at, _HIGH])
        votes[at, 3] = clipped(_beyond(place, 0.5) * 2.0, -1.0, 1.0)
        votes[at, 4] = math.tanh(-1.5 * math.log(volatility[at] / long[at])) if volatility[at] > LEAST else 0.0


@kernel("market", reads(2), reads(2), FLOAT, fills(1), fills(2))
def forecast(distances: Any, followed: Any, prior: float, weights: Any, found: Any) -> None:
    """Forecast each instrument's return from the returns that `followed` its k nearest patterns.

    `distances` and `followed` are [instruments, k], and nearer patterns weigh more. The three rows of `found` receive
    the weighted mean, deviation and confidence. `weights` [k] is scratch space.
    """
    n, k = distances.shape
    for at in range(n):
        finite, total = 0, 0.0
        for j in range(k):
            if math.isfinite(distances[at, j]):
                finite, total = finite + 1, total + distances[at, j]
        width, total = max(total / max(finite, 1), LEAST), 0.0
        for j in range(k):
            scaled = distances[at, j] / width
            weights[j] = math.exp(-0.5 * (scaled * scaled)) if math.isfinite(scaled) else 0.0
            total += weights[j]
        mean = variance = squares = 0.0
        for j in range(k):
            weights[j] /= max(total, 1e-300)
            mean += weights[j] * followed[at, j]
        for j in range(k):
            away = followed[at, j] - mean
            variance += weights[j] * (away * away)
            squares += weights[j] * weights[j]
        effective, deviation = 1.0 / max(squares, LEAST), math.sqrt(variance)
        stands_out = abs(mean) / max(abs(mean) + deviation / math.sqrt(effective), LEAST)
        found[0, at], found[1, at], found[2, at] = mean, deviation, stands_out * effective / (effective + prior)
