"""Computes the latest value of every indicator of every instrument in one compiled call, for the trading loop.

Updates are incremental, with constant work per step. Smoothed indicators continue from their last values. Those over
the last `BAND_PERIOD` steps are recomputed from the stored closes, so they round as a full computation would.
"""

from __future__ import annotations

import math
from enum import IntEnum
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from kernels.compiled import BORROWING, njit
from kernels.indicators import (
    atr,
    bollinger_bands,
    checked_closes,
    donchian_channel,
    ema,
    macd,
    momentum,
    realised_volatility,
    rsi,
    z_score,
)
from kernels.readiness import is_compiled

EMA_FAST_SPAN: Final = 12
EMA_SLOW_SPAN: Final = 26
MACD_SIGNAL_SPAN: Final = 9
RSI_PERIOD: Final = 14
ATR_PERIOD: Final = 14
BAND_PERIOD: Final = 20
"""Period, in steps, of the Bollinger bands, z-score, Donchian channel, momentum and volatility."""
BAND_WIDTH: Final = 2.0
STEPS_NEEDED: Final = EMA_SLOW_SPAN + MACD_SIGNAL_SPAN - 1
"""Steps of history needed for no column to be NaN. Smoothed columns take about 100 steps to forget their start."""


class Column(IntEnum):
    """The columns of `indicator_table`. Prices are in the unit of the closes, and volatility is per step."""

    EMA_FAST = 0
    EMA_SLOW = 1
    MACD = 2
    MACD_SIGNAL = 3
    MACD_HISTOGRAM = 4
    RSI = 5
    ATR = 6
    BOLLINGER_LOWER = 7
    BOLLINGER_MIDDLE = 8
    BOLLINGER_UPPER = 9
    Z_SCORE = 10
    DONCHIAN_LOWER = 11
    DONCHIAN_UPPER = 12
    MOMENTUM = 13
    VOLATILITY = 14


COLUMNS: Final = len(Column)


_STEPS, _FAST, _SLOW, _SIGNAL, _FAST_SUM, _SLOW_SUM, _LINE_SUM, _GAIN, _LOSS, _TRUE_RANGE = range(10)
_KEPT: Final = BAND_PERIOD + 1


class IndicatorStream(NamedTuple):
    """The state of incremental indicators. `start_indicators` creates it, and `step_indicators` updates it in place."""

    table: NDArray[np.float64]
    """[instruments, COLUMNS]: the latest indicator values; see `Column`."""
    smoothed: NDArray[np.float64]
    """[instruments, 10]: the step count, the smoothed values, and the sums that initialise them."""
    recent: NDArray[np.float64]
    """[instruments, 21]: the latest closes, newest last, padded with leading zeros."""


def start_indicators(closes: NDArray[np.float64]) -> IndicatorStream:
    """Start a stream from `closes` [instruments, steps], newest last. Raises ValueError as `indicator_table`."""
    closes = checked_closes(closes)
    n = closes.shape[0]
    stream = IndicatorStream(np.full((n, COLUMNS), np.nan), np.zeros((n, 10)), np.zeros((n, _KEPT)))
    _advance(*stream, closes)
    return stream


def step_indicators(stream: IndicatorStream, newest: NDArray[np.float64]) -> IndicatorStream:
    """Advance the indicators by one step, given each instrument's new close. Returns `stream`, changed in place.

    The result is bit-identical to `start_indicators` on all closes so far. Raises ValueError as `indicator_table`, or
    if the sizes differ; nothing is changed then.
    """
    newest = checked_closes(np.ascontiguousarray(newest)[:, None])
    if len(newest) != len(stream.table):
        raise ValueError(f"{len(newest)} new closes for {len(stream.table)} instruments")
    _advance(*stream, newest)
    return stream


def indicator_table(closes: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the latest value of every indicator, with one row per instrument and one column per `Column`.

    closes: float64 [instruments, steps], newest last. Each value equals the last result of its function in
    `kernels.indicators` with this module's periods, and is NaN if the history is too short (`STEPS_NEEDED`). Raises
    ValueError on a price that is not positive and finite, or wrong dtype or rank.
    """
    if not is_compiled("indicators"):
        return _table_of_series(checked_closes(closes))
    return start_indicators(closes).table


def _table_of_series(closes: NDArray[np.float64]) -> NDArray[np.float64]:
    """Compute `indicator_table` in numpy: calculate each indicator's whole series, and keep its last value."""
    if not closes.shape[1]:
        return np.full((closes.shape[0], COLUMNS), np.nan)
    series = (
        ema(closes, EMA_FAST_SPAN),
        ema(closes, EMA_SLOW_SPAN),
        *macd(closes, EMA_FAST_SPAN, EMA_SLOW_SPAN, MACD_SIGNAL_SPAN),
        rsi(closes, RSI_PERIOD),
        atr(closes, closes, closes, ATR_PERIOD),
        *bollinger_bands(closes, BAND_PERIOD, BAND_WIDTH),
        z_score(closes, BAND_PERIOD),
        *donchian_channel(closes, BAND_PERIOD),
        momentum(closes, BAND_PERIOD),
        realised_volatility(closes, BAND_PERIOD),
    )
    return np.stack([values[:, -1] for values in series], axis=1)


@njit(cache=True, nogil=True)
def _advance(table: Any, smoothed: Any, recent: Any, closes: Any) -> None:
    """Feed `closes` [instruments, steps] into the running state, then fill the table."""
    for i in range(closes.shape[0]):
        _smooth(smoothed[i], recent[i, _KEPT - 1], closes[i])
        _keep_recent(recent[i], closes[i])
        if smoothed[i, _STEPS] > 0.0:
            table[i, :] = np.nan
            _read_smoothed(smoothed[i], table[i])
            _read_recent(int(smoothed[i, _STEPS]), recent[i], table[i])


@njit(cache=True, **BORROWING)
def _smooth(state: Any, previous: float, closes: Any) -> None:
    """Update the smoothed values with each of `closes`, which follow the close `previous`."""
    for close in closes:
        _smooth_step(state, previous, close)
        previous = close


@njit(cache=True, **BORROWING)
def _smooth_step(state: Any, previous: float, close: float) -> None:
    """Update both EMAs, MACD's signal, and Wilder's averages of gains, losses and true range with one close."""
    step = state[_STEPS]
    if step < EMA_FAST_SPAN:
        state[_FAST_SUM] += close
        state[_FAST] = state[_FAST_SUM] / EMA_FAST_SPAN
    else:
        state[_FAST] += 2.0 / (EMA_FAST_SPAN + 1.0) * (close - state[_FAST])
    if step < EMA_SLOW_SPAN:
        state[_SLOW_SUM] += close
        state[_SLOW] = state[_SLOW_SUM] / EMA_SLOW_SPAN
    else:
        state[_SLOW] += 2.0 / (EMA_SLOW_SPAN + 1.0) * (close - state[_SLOW])
    if step >= EMA_SLOW_SPAN - 1:
        line = state[_FAST] - state[_SLOW]
        if step < STEPS_NEEDED:
            state[_LINE_SUM] += line
            state[_SIGNAL] = state[_LINE_SUM] / MACD_SIGNAL_SPAN
        else:
            state[_SIGNAL] += 2.0 / (MACD_SIGNAL_SPAN + 1.0) * (line - state[_SIGNAL])
    if step > 0:
        change = close - previous
        up = max(change, 0.0)
        down = max(-change, 0.0)
        if step <= RSI_PERIOD:
            state[_GAIN] += up / RSI_PERIOD
            state[_LOSS] += down / RSI_PERIOD
        else:
            state[_GAIN] += (up - state[_GAIN]) / RSI_PERIOD
            state[_LOSS] += (down - state[_LOSS]) / RSI_PERIOD
        if step <= ATR_PERIOD:
            state[_TRUE_RANGE] += abs(change) / ATR_PERIOD
        else:
            state[_TRUE_RANGE] += (abs(change) - state[_TRUE_RANGE]) / ATR_PERIOD
    state[_STEPS] = step + 1


@njit(cache=True, **BORROWING)
def _keep_recent(recent: Any, closes: Any) -> None:
    """Append `closes` to `recent`, and drop as many of its oldest values."""
    for k in range(_KEPT):
        source = k + len(closes)
        recent[k] = recent[source] if source < _KEPT else closes[source - _KEPT]


@njit(cache=True)
def _read_smoothed(state: Any, out: Any) -> None:
    t = state[_STEPS]
    line = state[_FAST] - state[_SLOW]
    if t >= EMA_FAST_SPAN:
        out[Column.EMA_FAST] = state[_FAST]
    if t >= EMA_SLOW_SPAN:
        out[Column.EMA_SLOW] = state[_SLOW]
        out[Column.MACD] = line
    if t >= STEPS_NEEDED:
        out[Column.MACD_SIGNAL] = state[_SIGNAL]
        out[Column.MACD_HISTOGRAM] = line - state[_SIGNAL]
    if t > RSI_PERIOD:
        moved = state[_GAIN] + state[_LOSS]
        out[Column.RSI] = 50.0 if moved == 0.0 else 100.0 * state[_GAIN] / moved
    if t > ATR_PERIOD:
        out[Column.ATR] = state[_TRUE_RANGE]


@njit(cache=True)
def _read_recent(t: int, recent: Any, out: Any) -> None:
    """Fill `out` with the indicators that use the last `BAND_PERIOD` steps."""
    close = recent[BAND_PERIOD]
    if t >= BAND_PERIOD:
        mean = 0.0
        for k in range(1, _KEPT):
            mean += recent[k]
        mean /= BAND_PERIOD
        squares = 0.0
        for k in range(1, _KEPT):
            squares += (recent[k] - mean) ** 2
        deviation = math.sqrt(squares / BAND_PERIOD)
        out[Column.BOLLINGER_LOWER] = mean - BAND_WIDTH * deviation
        out[Column.BOLLINGER_MIDDLE] = mean
        out[Column.BOLLINGER_UPPER] = mean + BAND_WIDTH * deviation
        out[Column.Z_SCORE] = 0.0 if deviation <= 1e-12 * close else (close - mean) / deviation
    if t > BAND_PERIOD:
        lowest = highest = recent[BAND_PERIOD - 1]
        squares = 0.0
        for k in range(BAND_PERIOD):
            lowest = min(lowest, recent[k])
            highest = max(highest, recent[k])
            squares += math.log(recent[k + 1] / recent[k]) ** 2
        out[Column.DONCHIAN_LOWER] = lowest
        out[Column.DONCHIAN_UPPER] = highest
        out[Column.MOMENTUM] = close / recent[0] - 1.0
        out[Column.VOLATILITY] = math.sqrt(squares / BAND_PERIOD)
