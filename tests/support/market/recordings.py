"""Small recordings that the market tests write to disk: deterministic, and valid until a test spoils a cell."""

from __future__ import annotations

import csv
import datetime
import math
import random
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb
import pytest

from core.market.load import load_market
from core.model.market.errors import MarketDataError
from tests.support.paths import REPOSITORY

CAPTURE_DIRECTORY = REPOSITORY.parent / "shared" / "data" / "tests-only"
CAPTURE_SOURCES = ("generated", "recorded") if CAPTURE_DIRECTORY.is_dir() else ("generated",)
"""The recorded Binance capture is not in the repository, so tests use it only where it is present."""
_SIDES = ((0, -1), (1, 1))
"""Bid and ask: the side's code in a depth file, and its direction from the mid price."""
START_NS = 1_700_000_000_000_000_000
SECOND_NS = 1_000_000_000


@dataclass
class Sheet:
    """One file before it is written."""

    header: list[str]
    rows: list[list[Any]]

    def column(self, name: str) -> int:
        return self.header.index(name)

    def set(self, row: int, column: str, value: Any) -> None:
        """`row` is 1-based, as in the messages."""
        self.rows[row - 1][self.column(column)] = value

    def drop(self, column: str) -> None:
        index = self.column(column)
        self.header = [name for name in self.header if name != column]
        self.rows = [row[:index] + row[index + 1 :] for row in self.rows]

    def write(self, path: Path) -> Path:
        text = path.with_suffix(".csv")
        with text.open("w", newline="", encoding="utf-8") as file:
            writer = csv.writer(file)
            writer.writerow(self.header)
            writer.writerows(self.rows)
        if path.suffix == ".parquet":
            duckdb.sql(f"SELECT * FROM read_csv('{text}', header = true)").write_parquet(str(path))
            text.unlink()
        return path


def panel(steps: int = 200, symbols: tuple[str, ...] = ("AAA", "BBB", "CCC")) -> Sheet:
    day = datetime.date(2020, 1, 1)
    rows: list[list[Any]] = []
    for step in range(steps):
        date = (day + datetime.timedelta(days=step)).isoformat()
        for index, symbol in enumerate(symbols):
            rows.append([date, symbol, round(50 + 10 * index + 5 * math.sin(step / 7 + index) + 0.01 * step, 2)])
    return Sheet(["date", "instrument", "close"], rows)


def closes(steps: int = 200, **instruments: tuple[float, int]) -> Sheet:
    """A first price, and its decimals, by instrument."""
    start = datetime.date(2020, 1, 1)
    days = [(start + datetime.timedelta(days=step)).isoformat() for step in range(steps)]
    rows = [
        [day, name, f"{first * (1 + 0.2 * math.sin(step / 5)):.{places}f}"]
        for step, day in enumerate(days)
        for name, (first, places) in instruments.items()
    ]
    return Sheet(["date", "instrument", "close"], rows)


def ticks(seconds: int = 200) -> Sheet:
    """One to four trades in each second, two of them at one stamp; every tenth second is without any."""
    rows: list[list[Any]] = []
    for second in range(seconds):
        if second % 10 == 9:
            continue
        for trade in range(1 + second % 4):
            stamp = START_NS + second * SECOND_NS + max(0, trade - 1) * 1_000
            price = 100 + round(4 * 5 * math.sin(second / 9 + trade)) / 4
            rows.append([stamp, price, 1 + (second + trade) % 5])
    return Sheet(["ts_ns", "price", "quantity"], rows)


def _mid(second: int, phase: float) -> int:
    return 10_000 + round(40 * math.sin(second / 11 + phase))


def _levels(second: int, phase: float) -> dict[tuple[int, int], int]:
    """(side, price in cents) to hundredths of a unit: five levels a side around the mid."""
    mid = _mid(second, phase)
    book = {}
    for distance in range(1, 6):
        book[(0, mid - distance)] = 100 + distance + second % 3
        book[(1, mid + distance)] = 200 + distance + second % 5
    return book


def capture(phase: float = 0.0, seconds: int = 200) -> dict[str, Sheet]:
    """Trades, quotes and depth of one symbol. One update is older than the snapshot, one newer came before it."""
    trades = Sheet(["ts_ns", "id", "px", "qty", "buyer_maker"], [])
    quotes = Sheet(["ts_ns", "u", "bid", "bid_qty", "ask", "ask_qty"], [])
    depth = Sheet(["ts_ns", "u", "side", "px", "qty", "snap"], [])
    book = _levels(0, phase)
    stale_price = min(price for side, price in book if side == 0)
    depth.rows.append([START_NS, 900, 0, stale_price / 100, 77.0, 0])
    far_bid, far_ask = 9_000, 11_000
    depth.rows += [[START_NS + 10, 1001, 0, far_bid / 100, 1.5, 0], [START_NS + 10, 1001, 1, far_ask / 100, 2.5, 0]]
    depth.rows += [
        [START_NS + 20, 1000, side, price / 100, lots / 100, 1] for (side, price), lots in sorted(book.items())
    ]
    for second in range(seconds):
        stamp = START_NS + second * SECOND_NS + 1_000
        if second:
            following = _levels(second, phase)
            changed = {cell: following.get(cell, 0) for cell in {*book, *following}}
            depth.rows += [
                [stamp, 1001 + second, side, price / 100, lots / 100, 0]
                for (side, price), lots in sorted(changed.items())
                if book.get((side, price), 0) != lots
            ]
            book = following
        mid = _mid(second, phase)
        bid_lots, ask_lots = book[(0, mid - 1)], book[(1, mid + 1)]
        quotes.rows.append([stamp, 1001 + second, (mid - 1) / 100, bid_lots / 100, (mid + 1) / 100, ask_lots / 100])
        if second % 3 != 2:
            for trade in range(2):
                price = (mid - 1 + 2 * trade) / 100
                trades.rows.append([stamp + 5 + trade, 5_000 + 2 * second + trade, price, 0.25, trade == 0])
    return {"trades": trades, "quotes": quotes, "depth": depth}


def write_capture(directory: Path, symbols: dict[str, dict[str, Sheet]], suffix: str = ".parquet") -> Path:
    directory.mkdir(exist_ok=True)
    for symbol, sheets in symbols.items():
        for part, sheet in sheets.items():
            sheet.write(directory / f"spot_{symbol}_{part}{suffix}")
    return directory


def busy_capture(seed: int, seconds: int = 651) -> dict[str, Sheet]:
    """Generate one symbol with a 600-level book, ten updates per second and a snapshot that arrives late."""
    rng = random.Random(seed)
    trades = Sheet(["ts_ns", "id", "px", "qty", "buyer_maker"], [])
    quotes = Sheet(["ts_ns", "u", "bid", "bid_qty", "ask", "ask_qty"], [])
    depth = Sheet(["ts_ns", "u", "side", "px", "qty", "snap"], [])
    mid = 100_000
    book = {(side, mid + sign * away): rng.randint(1, 999) for side, sign in _SIDES for away in range(1, 601)}
    snapshot: list[list[Any]] = []
    for update in range(10 * seconds):
        stamp, update_id = START_NS + update * SECOND_NS // 10 + 1_000, 1_000 + update
        mid += rng.randint(-1, 1)
        changed = {}
        for side, sign in _SIDES:
            if book.get((side, mid)):
                changed[side, mid] = 0
            changed[side, mid + sign] = rng.randint(1, 999)
            changed[side, mid + sign * rng.randint(2, 600)] = rng.choice((0, rng.randint(1, 999)))
        book.update(changed)
        depth.rows += [[stamp, update_id, side, cents / 100, lots / 100, 0] for (side, cents), lots in changed.items()]
        if update == 2:
            snapshot = [[update_id, side, cents / 100, lots / 100, 1] for (side, cents), lots in book.items() if lots]
        if update == 5:
            depth.rows += [[stamp + 1, *row] for row in snapshot]
        bid, ask = mid - 1, mid + 1
        quotes.rows.append([stamp, update_id, bid / 100, book[0, bid] / 100, ask / 100, book[1, ask] / 100])
        if update % 3 == 0:
            price = rng.choice((bid, ask))
            trades.rows.append([stamp + 5, update // 3, price / 100, rng.randint(1, 99) / 100, price == bid])
    return {"trades": trades, "quotes": quotes, "depth": depth}


def long_capture(source: str, directories: pytest.TempPathFactory) -> Path:
    """Return a 651-second capture of BTCUSDT and ETHUSDT from one of `CAPTURE_SOURCES`. Do not modify it."""
    if source == "recorded":
        return CAPTURE_DIRECTORY
    directory = directories.getbasetemp() / "long_capture"
    if not directory.exists():
        symbols = {"btcusdt": busy_capture(1), "ethusdt": busy_capture(2)}
        write_capture(directories.mktemp("capture"), symbols).rename(directory)
    return directory


def refused(path: Path, row: int | None, column: str | None, *words: str, file: Path | None = None) -> MarketDataError:
    with pytest.raises(MarketDataError) as caught:
        load_market(path)
    error, text = caught.value, str(caught.value)
    assert (error.file, error.row, error.column) == (str(file or path), row, column), text
    assert (file or path).name in text
    assert row is None or f"row {row}," in text or f"row {row}:" in text
    assert column is None or f"column {column}" in text
    assert error.remedy in text
    for word in words:
        assert word in text
    return error
