"""The pattern library: windows of the past, and the return that followed each.

Library and trading never share a row: the library takes the first 40 % of a recording, the feed plays the rest.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.layout import HISTORY
from core.market.live.live_market import HISTORY_ROWS
from core.model.text.formats import format_time
from core.session.settings import Settings
from core.strategy.patterns.library_file import read_arrays

PATTERNS: Final = 1_000

PATTERN_STEPS: Final = 64

PRUNED_FROM: Final = 10
"""The pruned search is used from this many library patterns per requested neighbour. With windows of 8 to 128 steps it
took 0.3 to 1.0 times as long as the batch kernel from this size on, and up to 1.2 times as long below it."""

UNDATED: Final = "patterns of unknown dates: possible look-ahead bias"

HINDSIGHT: Final = "patterns from the traded period or later: look-ahead bias"

_SEED: Final = 64


@dataclass(frozen=True, slots=True, eq=False)
class PatternLibrary:
    """`count` price windows and their forward returns, in read-only arrays."""

    patterns: NDArray[np.float32]
    """The price windows, [count, steps], each z-normalised."""
    forward_return: NDArray[np.float64]
    """The simple return over the `horizon` steps that followed each window."""
    instrument: NDArray[np.int64]
    """Each window's instrument, as an index into `MarketSpec.instruments`."""
    end_row: NDArray[np.int64]
    """The row of the recording that holds each window's last close."""
    horizon: int
    symbols: tuple[str, ...] = ()
    """Symbols of the recording that the library was mined from."""
    span_ns: tuple[int, int] | None = None
    """Unix times of the first and last row that a mined library was built from; None if unknown."""

    def __len__(self) -> int:
        return len(self.end_row)


def build_library(
    data: MarketData, count: int = PATTERNS, length: int = PATTERN_STEPS, horizon: int = 1, seed: int = _SEED
) -> PatternLibrary:
    """Build a library of windows spread evenly over the instruments and the first 40 % of the data.

    Each window begins after its instrument's listing, and its forward return ends inside that part.

    Every instrument that has such windows gives the same number, equally spaced; any remainder goes to the first
    instruments. `seed` only offsets each instrument's grid, so that their dates differ. A recording with fewer than
    `count` distinct windows gives all it has. Raises ValueError if it has none, or if `count`, `length` or `horizon` is
    below 1.
    """
    # Imported late, so that checking the settings and data does not load numba.
    from kernels.dtw import z_normalise

    if min(count, length, horizon) < 1:
        raise ValueError(
            f"the pattern library's count {count}, length {length} and horizon {horizon} must be at least 1"
        )
    rows = data.layout.library_rows
    if data.spec.is_live:  # A backtest of the market has the same library, however long the strategy's `history` is.
        rows = min(rows, HISTORY_ROWS - HISTORY)
    if rows < length + horizon:
        raise ValueError(
            f"no pattern fits into the market data: the library is built from the first 40 % of the recording, {rows} "
            f"rows, but a window of {length} steps plus a return horizon of {horizon} needs {length + horizon} rows. "
            "Make the window or the horizon shorter, or give a longer recording"
        )
    closes = data.closes(0, rows)
    instrument, end_row = _choose(count, data.listing_rows() + length - 1, stop=rows - horizon, seed=seed)
    steps = np.arange(-length + 1, 1)
    windows = closes[instrument[:, None], end_row[:, None] + steps]
    library = PatternLibrary(
        patterns=z_normalise(windows),
        forward_return=closes[instrument, end_row + horizon] / closes[instrument, end_row] - 1.0,
        instrument=instrument,
        end_row=end_row,
        horizon=horizon,
    )
    for array in (library.patterns, library.forward_return, library.instrument, library.end_row):
        array.setflags(write=False)
    return library


def mined_library(path: Path, length: int) -> PatternLibrary:
    """Load a library that `tradetui mine` wrote. Its patterns must be `length` steps long, with a horizon of 1.

    Raises ValueError with the cause and the remedy if the file cannot be used.
    """
    arrays = read_arrays(path)
    patterns, horizon = arrays["patterns"], int(arrays["horizon"].item())
    if patterns.shape[1] != length or horizon != 1:
        raise ValueError(
            f"{path} has patterns of {patterns.shape[1]} steps with a return horizon of {horizon}; trading needs "
            f"{length} steps (window_steps) and a horizon of 1: mine with --window {length} --horizon 1, or set "
            "window_steps"
        )
    for array in arrays.values():
        array.setflags(write=False)
    return PatternLibrary(
        patterns=patterns,
        forward_return=arrays["forward_return"].astype(np.float64),
        instrument=arrays["instrument"],
        end_row=arrays["end_row"],
        horizon=horizon,
        symbols=tuple(arrays["symbols"].tolist()) if "symbols" in arrays else (),
        span_ns=tuple(arrays["span_ns"].tolist()) if "span_ns" in arrays else None,
    )


def hindsight(library: PatternLibrary, data: MarketData) -> str:
    """Return a look-ahead warning for a mined library, or "" if all its data precedes the traded period.

    Raises ValueError if the library overlaps the traded period and shares an instrument with it.
    """
    if library.span_ns is None:
        return UNDATED
    first_ns, last_ns = library.span_ns
    if last_ns < data.time_ns(data.layout.first_trading_row):
        return ""
    shared = [symbol for symbol in data.spec.symbols if symbol in library.symbols]
    if not shared or first_ns > data.ts_ns[-1]:
        return HINDSIGHT
    dates = [format_time(ns) for ns in (first_ns, last_ns)]
    raise ValueError(
        f"the patterns were mined from {dates[0]} to {dates[1]}, which overlaps the period traded in"
        f" {data.spec.name}, and both include {shared[0]}: that is look-ahead bias. Mine the recording"
        " that is traded (only its first 40 % is read), or one that ends before the traded period begins"
    )


def check_window(settings: Settings, data: MarketData) -> None:
    """Raise ValueError if the setting `window_steps` exceeds the history that the feed keeps."""
    most = data.layout.history_rows
    if settings.window_steps > most:
        raise ValueError(
            f"the setting window_steps = {settings.window_steps} is too long for {data.spec.name}: the feed keeps"
            f" {most} of its {data.layout.steps_total} steps as history. Set window_steps to {most} or"
            " less, or give a longer recording"
        )


def library_of(settings: Settings, data: MarketData) -> PatternLibrary:
    """Load or build the pattern library that `settings` select. Raises ValueError if it does not fit the data."""
    check_window(settings, data)
    if settings.patterns:
        return mined_library(Path(settings.patterns), settings.window_steps)
    return build_library(data, count=settings.pattern_count, length=settings.window_steps)


def _choose(count: int, firsts: NDArray[np.int64], stop: int, seed: int) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the instrument and the last row of each window; the last rows lie in [firsts[instrument], stop)."""
    usable = np.flatnonzero(firsts < stop)
    instruments = len(usable)
    phases = np.random.default_rng(seed).random(instruments)
    chosen = []
    for index, phase in enumerate(phases):
        first = int(firsts[usable[index]])
        available = stop - first
        quota = min(available, count // instruments + (index < count % instruments))
        # The spacing is at least one row, so no window is chosen twice.
        offsets = ((np.arange(quota) + phase) * available / quota).astype(np.int64) if quota else np.arange(0)
        chosen.append(np.column_stack((np.full(quota, usable[index]), first + offsets)))
    table = np.concatenate(chosen).astype(np.int64)
    return np.ascontiguousarray(table[:, 0]), np.ascontiguousarray(table[:, 1])


# The forecast: what followed the most similar patterns, weighted by DTW distance.


NEIGHBOURS: Final = 32
"""Number of nearest patterns used for a forecast."""
_PRIOR_NEIGHBOURS: Final = 8.0
"""Effective number of neighbours at which the confidence is halved."""


@dataclass(frozen=True, slots=True)
class PatternForecast:
    """The return forecast from pattern matching for n instruments. Every field is float64[n]."""

    expected_return: NDArray[np.float64]
    """Weighted mean of the neighbours' forward returns, as a fraction."""
    deviation: NDArray[np.float64]
    """Weighted standard deviation of the neighbours' forward returns."""
    confidence: NDArray[np.float64]
    """Confidence from 0 to 1, which grows with the ratio of `expected_return` to its standard error."""


def forecast_from_neighbours(
    indices: NDArray[np.int64], distances: NDArray[np.float32], forward_return: NDArray[np.float64]
) -> PatternForecast:
    """Forecast from the k nearest patterns: `indices`, int64[n, k], and `distances`, float32[n, k], in any order.

    This is a Nadaraya-Watson estimate with a Gaussian kernel. Its width is the neighbours' mean distance, so the
    weights do not depend on the unit of distance. A non-finite distance (a candidate that a lower bound ruled out) has
    weight 0.
    """
    import kernels.step.market  # imported late, so that starting a swarm does not load numba

    if distances.ndim != 2 or distances.shape != indices.shape:
        raise ValueError(f"`distances` {distances.shape} and `indices` {indices.shape} must have the same 2-D shape")
    n, k = distances.shape
    followed, found = np.asarray(forward_return.take(indices), np.float64), np.empty((3, n))
    kernels.step.market.forecast(distances.astype(np.float64), followed, _PRIOR_NEIGHBOURS, np.empty(k), found)
    return PatternForecast(found[0], found[1], found[2])
