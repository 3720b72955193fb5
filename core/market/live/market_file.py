"""Stores every bar of a live session, including the history before step 0, in a CSV file that `--data` can read.

The line of an unknown bar has a time and a symbol, but neither prices nor a volume.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import BinaryIO, Final

import numpy as np
from numpy.typing import NDArray

from core.market.live.live_bars import UNKNOWN_VOLUME
from core.market.live.live_market import LiveMarket

NAME: Final = "market.csv"
_HEADER: Final = b"ts_ns,instrument,open,high,low,close,volume\n"


class MarketFile:
    """Writes a live market's bars to a CSV file, one whole step at a time.

    If a killed process left a partly written step, that step is removed when the file is opened.
    """

    def __init__(self, path: Path, market: LiveMarket, history: NDArray[np.int64]) -> None:
        """Resume the file, or start a new one with `history` (int64 [rows, instruments, OHLCV]). Raises OSError."""
        self._market = market
        self._file: BinaryIO = path.open("r+b" if path.exists() else "w+b")
        self._places = [len(f"{size:.12f}".rstrip("0").partition(".")[2]) for size in market.traded.tick_sizes]
        resumed = self._resume()
        self.next_step = -len(history) if resumed is None else resumed
        """The first step that is not in the file."""
        if resumed is None:
            self._file.seek(0)
            self._file.truncate()
            self._file.write(_HEADER)
            for row in history:
                self.append(row)

    def _resume(self) -> int | None:
        """Truncate the file after its last complete step, and return the next step; None if no step is complete."""
        instruments = len(self._market.traded.symbols)
        size = self._file.seek(0, os.SEEK_END)
        begin = max(0, size - 200 * (2 * instruments + 1))
        self._file.seek(begin)
        tail = self._file.read()
        lines = tail[: tail.rfind(b"\n") + 1].splitlines(keepends=True)
        while lines and b"," in lines[-1] and lines[-1] != _HEADER:
            last = lines[-1].partition(b",")[0]
            step = [line for line in lines if line.startswith(last + b",")]
            if len(step) == instruments:
                self._file.seek(begin + sum(map(len, lines)))
                self._file.truncate()
                return self._market.step_at(int(last) // 1_000_000 - 1) + 1
            lines = lines[: -len(step)]
        return None

    def append(self, bars: NDArray[np.int64]) -> None:
        """Append the next step's bars, int64 [instruments, OHLCV]. Raises OSError."""
        traded, ends_ns = self._market.traded, self._market.closing_ms(self.next_step) * 1_000_000
        lines = []
        for at, (symbol, bar) in enumerate(zip(traded.symbols, bars.tolist(), strict=True)):
            if bar[4] == UNKNOWN_VOLUME:
                lines.append(f"{ends_ns},{symbol},,,,,\n")
                continue
            prices = ",".join(f"{ticks * traded.tick_sizes[at]:.{self._places[at]}f}" for ticks in bar[:4])
            lines.append(f"{ends_ns},{symbol},{prices},{bar[4] * traded.lot_sizes[at]:.12g}\n")
        self._file.write("".join(lines).encode())
        self.next_step += 1

    def flush(self) -> None:
        self._file.flush()

    def close(self) -> None:
        self._file.close()


def read_steps(path: Path, market: LiveMarket) -> NDArray[np.int64]:
    """Read the bars from step 0 onward, int64 [steps, instruments, OHLCV]; empty if the file does not exist yet.

    An unknown bar repeats the last known close, with `UNKNOWN_VOLUME`.
    """
    instruments = len(market.traded.symbols)
    if not path.is_file():
        return np.zeros((0, instruments, 5), np.int64)
    with path.open(encoding="utf-8") as file:
        lines = (line.replace(",,,,,", ",0,0,0,0,-1") for line in file)
        rows = np.loadtxt(lines, delimiter=",", skiprows=1, usecols=(0, 2, 3, 4, 5, 6), ndmin=2)
    rows = rows[: len(rows) // instruments * instruments].reshape(-1, instruments, 6)
    unknown = rows[:, :, 5] < 0
    for at in np.flatnonzero(unknown.any(axis=0)):
        last_known = np.maximum.accumulate(np.where(unknown[:, at], 0, np.arange(len(rows))))
        rows[unknown[:, at], at, 1:5] = rows[last_known[unknown[:, at]], at, 4, None]
    is_traded = rows[:, 0, 0] > market.start_ms * 1e6
    rows, unknown = rows[is_traded], unknown[is_traded]
    prices = rows[:, :, 1:5] / np.array(market.traded.tick_sizes)[None, :, None]
    lots = rows[:, :, 5:] / np.array(market.traded.lot_sizes)[None, :, None]
    steps: NDArray[np.int64] = np.rint(np.concatenate([prices, lots], axis=2)).astype(np.int64)
    steps[unknown, 4] = UNKNOWN_VOLUME
    return steps
