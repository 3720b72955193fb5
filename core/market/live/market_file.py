"""Stores every bar of a live session, including the history before step 0, in a CSV file that `--data` can read.

The line of an unknown bar has a time and a symbol, but neither prices nor a volume.
"""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

import numpy as np
from numpy.typing import NDArray

from core.market.live.live_bars import UNKNOWN_VOLUME
from core.market.live.live_market import LiveMarket

NAME: Final = "market.csv"
_HEADER: Final = b"ts_ns,instrument,open,high,low,close,volume\n"
_LINE_BYTES_MAX: Final = 200
_BLOCK_BYTES: Final = 1 << 19
_POWERS_OF_TEN: Final = 10.0 ** np.arange(16)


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
        begin = max(0, size - _LINE_BYTES_MAX * (2 * instruments + 1))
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


@dataclass(frozen=True, slots=True, eq=False)
class StoredCloses:
    """The closes of consecutive steps in a market file."""

    prices: NDArray[np.float64]
    """float64[steps, instruments]. An unknown bar repeats the close before it."""
    unknown_steps: NDArray[np.int64]
    """For each instrument, how many of its last bars are unknown."""
    is_damaged: bool = False
    """Whether the file has further lines, which cannot be read."""


def read_closes(path: Path, market: LiveMarket, before: NDArray[np.float64], first_step: int = 0) -> StoredCloses:
    """Read the closes from `first_step` on; there are none if the file does not exist yet. Raises OSError.

    `before` has the close that stands for each instrument's unknown bars until its first known one.
    """
    instruments = len(before)
    prices = np.empty((0, instruments))
    unknown_steps = np.zeros(instruments, np.int64)
    try:
        with path.open("rb") as file:
            _seek(file, market.closing_ms(first_step) * 1_000_000)
            for block in _blocks(file, instruments):
                known_rows = np.where(np.isnan(block), 0, np.arange(1, len(block) + 1)[:, None])
                last_known = np.maximum.accumulate(known_rows)
                block = np.take_along_axis(np.vstack([before, block]), last_known, axis=0)
                before = block[-1]
                unknown_steps = np.where(last_known[-1], -last_known[-1], unknown_steps) + len(block)
                # Growing in place needs half the memory of joining the blocks.
                prices.resize((len(prices) + len(block), instruments), refcheck=False)
                prices[-len(block) :] = block
    except FileNotFoundError:
        pass
    except ValueError:
        return StoredCloses(prices, unknown_steps, is_damaged=True)
    return StoredCloses(prices, unknown_steps)


def _seek(file: BinaryIO, time_ns: int) -> None:
    """Move to the first line whose bar ends at `time_ns` or later. Raises ValueError for a line without a time."""

    def precedes_such_line(offset: int) -> bool:
        file.seek(offset)
        file.readline()
        line = file.readline()
        return not line.endswith(b"\n") or int(line.partition(b",")[0]) >= time_ns

    file.seek(bisect_left(range(file.seek(0, os.SEEK_END)), True, key=precedes_such_line))
    file.readline()


def _blocks(file: BinaryIO, instruments: int) -> Iterator[NDArray[np.float64]]:
    """Yield the closes of the following whole steps, with NaN for an unknown bar. Raises ValueError.

    A year of 20 instruments has ten million lines, and a CSV parser would spend most of its time on the other columns.
    """
    rest = b""
    while more := file.read(_BLOCK_BYTES + _LINE_BYTES_MAX * instruments):
        text = np.frombuffer(rest + more, np.uint8)
        line_ends = np.flatnonzero(text == ord("\n"))
        lines = len(line_ends) - len(line_ends) % instruments
        if not lines:
            return
        end = line_ends[lines - 1] + 1
        rest = text[end:].tobytes()
        commas = np.flatnonzero(text[:end] == ord(",")).reshape(lines, _HEADER.count(b","))
        yield _decimals(text, starts=commas[:, -2] + 1, stops=commas[:, -1]).reshape(-1, instruments)


def _decimals(text: NDArray[np.uint8], starts: NDArray[np.intp], stops: NDArray[np.intp]) -> NDArray[np.float64]:
    """Parse the numbers between `starts` and `stops`, such as `100.25`; an empty one is NaN. Raises ValueError."""
    lengths = stops - starts
    digits = np.where(lengths, 0.0, np.nan)
    places = np.zeros(len(starts), np.intp)
    for offset in range(min(int(lengths.max()), _LINE_BYTES_MAX)):
        characters = text.take(starts + offset, mode="clip")
        values = characters - np.uint8(ord("0"))
        is_inside = offset < lengths
        is_point = is_inside & (characters == ord("."))
        is_digit = is_inside & ~is_point
        if (is_digit & (values > 9)).any():
            raise ValueError("a close is not a number")
        np.copyto(digits, 10.0 * digits + values, where=is_digit)
        np.copyto(places, lengths - offset - 1, where=is_point)
    numbers: NDArray[np.float64] = digits / _POWERS_OF_TEN.take(places, mode="clip")
    return numbers
