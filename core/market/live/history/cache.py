"""Keeps an exchange's closed bars and latest listings in one SQLite file. Times are the exchange's Unix milliseconds.

Each page of bars is committed with the span of time that it covers. An interrupted download therefore loses at most
one page, and a time without a bar can be told from a time that was never requested.
"""

from __future__ import annotations

import os
import re
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final, TypeAlias

import msgspec
import numpy as np
import platformdirs
from numpy.typing import NDArray

from core.market.live.exchange_address import parse_address
from core.market.live.paging import Span
from core.market.live.source import Listing
from core.model.market.errors import MarketDataError

Row: TypeAlias = tuple[int, *tuple[float, ...]]
"""A bar's opening time, open, high, low, close and volume, as the exchange states them."""

_LOCK_WAIT_S: Final = 60.0
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS listings (symbol TEXT PRIMARY KEY, listing BLOB);
CREATE TABLE IF NOT EXISTS spans (series TEXT, first_ms INTEGER, stop_ms INTEGER);
CREATE TABLE IF NOT EXISTS bars (
    series TEXT, opening_ms INTEGER, open REAL, high REAL, low REAL, close REAL, volume REAL,
    PRIMARY KEY (series, opening_ms)
) WITHOUT ROWID;
"""
_SELECT_BARS: Final = "SELECT opening_ms, open, high, low, close, volume FROM bars WHERE series = ?"


def cache_file(exchange: str, address: str) -> Path:
    """Return the cache of an exchange, or of the server at `address` that replaces it."""
    home = os.environ.get("TRADETUI_HOME")
    folder = Path(home) if home else platformdirs.user_cache_path("tradetui")
    name = f"{exchange}-{parse_address(address).exchange}" if address else exchange
    # Files without the number hold prices that release 1.0 rounded.
    return folder / "history" / (re.sub(r"[^\w.-]", "_", name, flags=re.ASCII)[:200] + ".2.sqlite")


@contextmanager
def open_cache(file: Path, step: str) -> Iterator[BarCache]:
    """Open or create the cache. Raises MarketDataError, also if reading or writing fails within the block."""
    try:
        file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        with closing(sqlite3.connect(file, timeout=_LOCK_WAIT_S, check_same_thread=False)) as connection:
            connection.executescript(_SCHEMA)
            yield BarCache(connection, step)
    except (sqlite3.Error, msgspec.DecodeError, OSError) as error:
        remedy = "Check that its folder is writable and has space, or delete the file to download the bars again"
        raise MarketDataError(file, f"the cache of past bars cannot be used: {error}", remedy) from error


class BarCache:
    """The cached bars of one length. Several processes may use the file at once."""

    def __init__(self, connection: sqlite3.Connection, step: str) -> None:
        self._connection = connection
        self._step = step

    def listing(self, symbol: str) -> Listing | None:
        row = self._connection.execute("SELECT listing FROM listings WHERE symbol = ?", (symbol,)).fetchone()
        return None if row is None else msgspec.json.decode(row[0], type=Listing)

    def store_listings(self, listings: Sequence[Listing]) -> None:
        rows = [(each.symbol, msgspec.json.encode(each)) for each in listings]
        with self._connection:
            self._connection.executemany("REPLACE INTO listings VALUES (?, ?)", rows)

    def spans(self, symbol: str) -> list[Span]:
        """Return the spans whose bars are all cached, oldest first. They neither overlap nor touch."""
        query = "SELECT first_ms, stop_ms FROM spans WHERE series = ? ORDER BY first_ms"
        merged: list[Span] = []
        for first_ms, stop_ms in self._connection.execute(query, (self._series(symbol),)):
            if merged and first_ms <= merged[-1].stop_ms:
                merged[-1] = Span(merged[-1].first_ms, max(merged[-1].stop_ms, stop_ms))
            else:
                merged.append(Span(first_ms, stop_ms))
        return merged

    def missing(self, symbol: str, wanted: Span) -> list[Span]:
        """Return the parts of `wanted` that are not cached, oldest first."""
        parts = []
        first_ms = wanted.first_ms
        for span in self.spans(symbol):
            parts.append(Span(first_ms, min(span.first_ms, wanted.stop_ms)))
            first_ms = max(first_ms, span.stop_ms)
        parts.append(Span(first_ms, wanted.stop_ms))
        return [part for part in parts if part.length_ms > 0]

    def store(self, symbol: str, span: Span, rows: Sequence[Row]) -> None:
        """Store `rows`, which are all the bars of `span`."""
        series = self._series(symbol)
        with self._connection as connection:
            connection.executemany("REPLACE INTO bars VALUES (?, ?, ?, ?, ?, ?, ?)", [(series, *row) for row in rows])
            connection.execute("INSERT INTO spans VALUES (?, ?, ?)", (series, *span))
            merged = [(series, *each) for each in self.spans(symbol)]
            connection.execute("DELETE FROM spans WHERE series = ?", (series,))
            connection.executemany("INSERT INTO spans VALUES (?, ?, ?)", merged)

    def forget(self, symbol: str) -> None:
        with self._connection as connection:
            connection.execute("DELETE FROM spans WHERE series = ?", (self._series(symbol),))
            connection.execute("DELETE FROM bars WHERE series = ?", (self._series(symbol),))

    def newest(self, symbol: str, count: int) -> list[Row]:
        """Return up to `count` of the newest bars, the newest first."""
        query = f"{_SELECT_BARS} ORDER BY opening_ms DESC LIMIT ?"
        return self._connection.execute(query, (self._series(symbol), count)).fetchall()

    def bars(self, symbol: str, span: Span) -> NDArray[np.float64]:
        """Return the bars of `span`, oldest first: float64 [bars, 6], with the columns of `Row`."""
        query = f"{_SELECT_BARS} AND opening_ms >= ? AND opening_ms < ? ORDER BY opening_ms"
        rows = self._connection.execute(query, (self._series(symbol), *span))
        return np.fromiter(rows, (np.float64, 6))

    def _series(self, symbol: str) -> str:
        return f"{symbol} {self._step}"
