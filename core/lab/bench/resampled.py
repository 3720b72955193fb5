"""Generates markets and pattern libraries larger than the bundled data, by seeded resampling of its returns.

Blocks of consecutive days are drawn with wrap-around (Politis and Romano 1992), which preserves short-term dependence.
The output is only for measuring speed and says nothing about markets; results on it are labelled as resampled.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.market import sql
from core.market.load import load_market
from core.session.settings import load_settings
from kernels.dtw import z_normalise

BLOCK_STEPS = 20
SOURCE = "us-stocks"
STEPS = 2_000
"""Steps in a resampled market: enough for the pattern library's 40 %, the history, and all that a benchmark trades."""
SEED = 1
_CHUNK = 50_000


def _log_returns() -> NDArray[np.float64]:
    """Return the log returns of the bundled market, with a row per instrument and a column per step."""
    data = load_market(SOURCE)
    return np.diff(np.log(data.closes(0, data.layout.steps_total)), axis=1)


def _drawn(returns: NDArray[np.float64], rows: int, steps: int, random: np.random.Generator) -> NDArray[np.float64]:
    """Resample `returns` in blocks of consecutive steps into shape (rows, steps). Each row uses a random instrument."""
    blocks = -(-steps // BLOCK_STEPS)
    instrument = random.integers(0, len(returns), size=rows)
    starts = random.integers(0, returns.shape[1], size=(rows, blocks, 1))
    index = ((starts + np.arange(BLOCK_STEPS)) % returns.shape[1]).reshape(rows, -1)[:, :steps]
    return np.asarray(returns[instrument[:, None], index])


def with_resampled(settings: Mapping[str, Any], folder: Path, instruments: int, patterns: int) -> dict[str, Any]:
    """Write a resampled market and pattern library to `folder`, and return `settings` with their paths.

    The market is skipped if `instruments` is 0, and the library if `patterns` is 0.
    """
    values = dict(settings)
    if instruments:
        values["data"] = str(folder / "resampled.parquet")
        write_market(Path(values["data"]), instruments, SEED)
    if patterns:
        values["patterns"] = str(folder / "resampled.npz")
        write_library(Path(values["patterns"]), patterns, load_settings(**settings).window_steps, SEED)
    return values


def write_market(path: Path, instruments: int, seed: int) -> None:
    """Write 2,000 days of closes for `instruments` instruments as a Parquet file for `--data`."""
    returns = _drawn(_log_returns(), instruments, STEPS, np.random.default_rng(seed))
    # Limit moves to a factor of 100, beyond which a price would exceed the range of integer ticks.
    level = np.clip(np.cumsum(returns, axis=1), -np.log(100.0), np.log(100.0))
    close = np.round(100.0 * np.exp(level), 4)
    days = np.repeat(np.arange(STEPS), instruments)
    names = np.array([f"R{number:03d}" for number in range(instruments)], object)
    columns = {"day": days, "instrument": np.tile(names, STEPS), "close": np.ascontiguousarray(close.T).ravel()}
    with sql.connect(writes=[path]) as connection:
        connection.register("columns", columns)
        connection.execute(
            "COPY (SELECT DATE '2000-01-03' + CAST(day AS INTEGER) AS date, instrument, close FROM columns"
            f" ORDER BY day, instrument) TO {sql.output_file(path)} (FORMAT parquet)"
        )


def write_library(path: Path, patterns: int, length: int, seed: int) -> None:
    """Write `patterns` windows of `length` steps, each with a forward return, in the format of `tradetui mine`."""
    returns, random = _log_returns(), np.random.default_rng(seed)
    windows = np.empty((patterns, length), np.float32)
    following = np.empty(patterns)
    for first in range(0, patterns, _CHUNK):
        rows = min(_CHUNK, patterns - first)
        drawn = _drawn(returns, rows, length, random)
        path_level = np.cumsum(drawn, axis=1)
        windows[first : first + rows] = z_normalise(np.exp(path_level - path_level[:, :1]))
        following[first : first + rows] = np.expm1(_drawn(returns, rows, 1, random)[:, 0])
    np.savez(
        path,
        patterns=windows,
        forward_return=following,
        instrument=np.arange(patterns, dtype=np.int64) % len(returns),
        end_row=np.arange(patterns, dtype=np.int64),
        horizon=np.int64(1),
    )
