"""Binance-style captures: trades, best quotes and depth of one or more symbols, played as one-second steps.

Depth follows the exchange's rule for a local book (Binance Spot API, "How to manage a local order book correctly"):
updates up to a snapshot's update id are dropped, later ones are applied, also those received before the snapshot.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import reduce
from pathlib import Path
from typing import Final

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData, TickEvents, Trades
from core.market.files.capture_depth import FIRST_UPDATE_ID, depth_events
from core.market.files.limits import check_cells
from core.market.files.recording import Recording, finish
from core.market.files.table import Kind, Table, column_names, first_true, read_table
from core.market.files.ticks import NS_PER_SECOND
from core.market.units import PriceRange
from core.model.market.errors import MarketDataError
from core.model.market.spec import lot_size_for

_NAME: Final = re.compile(
    r"(?:(?P<venue>[a-z0-9]+)_)?(?P<symbol>[a-z0-9]+)_(?P<part>trades|quotes|depth)", re.IGNORECASE
)
_COLUMNS: Final = {
    "trades": {"ts_ns": Kind.INTEGER, "id": Kind.INTEGER, "px": Kind.FLOAT, "qty": Kind.FLOAT},
    "quotes": {
        "ts_ns": Kind.INTEGER,
        "u": Kind.INTEGER,
        "bid": Kind.FLOAT,
        "bid_qty": Kind.FLOAT,
        "ask": Kind.FLOAT,
        "ask_qty": Kind.FLOAT,
    },
    "depth": {
        "ts_ns": Kind.INTEGER,
        "u": Kind.INTEGER,
        "side": Kind.INTEGER,
        "px": Kind.FLOAT,
        "qty": Kind.FLOAT,
        "snap": Kind.INTEGER,
    },
}


@dataclass(frozen=True, slots=True, eq=False)
class _Parts:
    trades: Table
    quotes: Table | None
    depth: Table | None


def capture_part(path: Path) -> tuple[str, str] | None:
    """Return the symbol and part in a file name like `spot_btcusdt_trades.parquet`, or None for any other name."""
    match = _NAME.fullmatch(path.stem)
    return (match["symbol"].upper(), match["part"].lower()) if match else None


def load_capture(connection: duckdb.DuckDBPyConnection, files: list[Path], recording: Recording) -> MarketData:
    """Load a capture (recorded exchange streams): each symbol's trades, plus quotes and depth for all or none.

    There is one step per second, from the first second by which every symbol has traded to the last second with a
    trade. Raises MarketDataError.
    """
    found = _read_parts(connection, files, recording.source)
    parts = {symbol: found[symbol] for symbol in recording.wanted.in_row_order(found)}
    tables = [part.trades for part in parts.values()]

    def ranges() -> list[PriceRange]:
        return [PriceRange.of(np.concatenate(_prices(part))) for part in parts.values()]

    units = recording.units(
        list(parts),
        lambda: reduce(PriceRange.with_other, ranges()),
        ranges,
        lambda: [lot_size_for(_quantities(part)) for part in parts.values()],
    )
    sizes = list(zip(units.tick_sizes, units.lot_sizes, strict=True))
    first = max(int(table["ts_ns"][0]) for table in tables) // NS_PER_SECOND
    last = max(int(table["ts_ns"][-1]) for table in tables) // NS_PER_SECOND
    rows = sum(len(table) for part in parts.values() for table in (part.trades, part.quotes, part.depth) if table)
    remedy = "A capture is played second by second: check the first and last ts_ns, or split it at its long pauses"
    check_cells(recording.source, last - first + 1, len(parts), rows, remedy)
    ts_ns = np.arange(first + 1, last + 2, dtype=np.int64) * NS_PER_SECOND

    trades = tuple(
        Trades(table.units("px", tick), table.lots("qty", lot), _ends(table["ts_ns"], ts_ns), table["ts_ns"])
        for table, (tick, lot) in zip(tables, sizes, strict=True)
    )
    depth = tuple(
        depth_events(part.depth, tick, lot, ts_ns)
        for part, (tick, lot) in zip(parts.values(), sizes, strict=True)
        if part.depth is not None
    )
    return finish(
        recording,
        symbols=list(parts),
        units=units,
        ts_ns=ts_ns,
        events=TickEvents(trades, depth),
        step_label="second",
        step_text="1 second",
    )


def _read_parts(connection: duckdb.DuckDBPyConnection, files: list[Path], source: str) -> dict[str, _Parts]:
    found: dict[str, dict[str, Path]] = {}
    for path in sorted(files):
        named = capture_part(path)
        if named is None:
            problem = "the file is not part of the capture (recorded trades, quotes and depth) in its directory"
            raise MarketDataError(
                path, problem, "Rename the file like spot_btcusdt_trades.parquet, or move it elsewhere"
            )
        symbol, part = named
        if part in found.setdefault(symbol, {}):
            problem = f"{symbol} has two {part} files, the other is {found[symbol][part].name}"
            raise MarketDataError(path, problem, "Keep only one of the two duplicate files")
        found[symbol][part] = path
    for part in ("trades", "quotes", "depth"):
        without = [symbol for symbol, paths in found.items() if part not in paths]
        if without and (part == "trades" or len(without) < len(found)):
            problem = f"there is no {part} file for {', '.join(without)}"
            rule = "Every symbol needs trades" if part == "trades" else f"Give {part} for every symbol or for none"
            raise MarketDataError(source, problem, rule)
    return {symbol: _read_symbol(connection, paths) for symbol, paths in sorted(found.items())}


def _read_symbol(connection: duckdb.DuckDBPyConnection, paths: dict[str, Path]) -> _Parts:
    tables: dict[str, Table] = {}
    for part, path in paths.items():
        has_first_id = part == "depth" and FIRST_UPDATE_ID in column_names(connection, path)
        optional = {FIRST_UPDATE_ID: Kind.INTEGER} if has_first_id else {}
        tables[part] = read_table(connection, path, _COLUMNS[part] | optional)
    for table in tables.values():
        table.check_sorted("ts_ns")
    trades, quotes, depth = tables["trades"], tables.get("quotes"), tables.get("depth")
    trades.check_above("px")
    trades.check_above("qty", zero_allowed=True)
    trades.check_unique("id", trades["id"], "trade id")
    if quotes is not None:
        for column in ("bid", "ask"):
            quotes.check_above(column)
        for column in ("bid_qty", "ask_qty"):
            quotes.check_above(column, zero_allowed=True)
        _check_rising(quotes)
        crossed = first_true(quotes["bid"] >= quotes["ask"])
        if crossed is not None:
            problem = f"the book is crossed: bid {quotes['bid'][crossed]} is not below ask {quotes['ask'][crossed]}"
            quotes.refuse(crossed, "bid", problem, "Correct the row or remove it")
    if depth is not None:
        depth.check_above("px")
        depth.check_above("qty", zero_allowed=True)
        depth.check_one_of("side", (0, 1))
        depth.check_one_of("snap", (0, 1))
    return _Parts(trades, quotes, depth)


def _check_rising(quotes: Table) -> None:
    quotes.check_unique("u", quotes["u"], "update id")
    found = first_true(quotes["u"][1:] < quotes["u"][:-1])
    if found is not None:
        quotes.refuse(found + 1, "u", "the update id goes back from the row before", "Sort the file as it was received")


def _prices(part: _Parts) -> list[NDArray[np.float64]]:
    columns = [part.trades["px"]]
    if part.quotes is not None:
        columns += [part.quotes["bid"], part.quotes["ask"]]
    if part.depth is not None:
        columns.append(part.depth["px"])
    return columns


def _quantities(part: _Parts) -> NDArray[np.float64]:
    return np.concatenate([table["qty"] for table in (part.trades, part.depth) if table is not None])


def _ends(event_ts_ns: NDArray[np.int64], row_ts_ns: NDArray[np.int64]) -> NDArray[np.int64]:
    """Count the events strictly before the end of each row, int64 [rows]. Both inputs are sorted int64 arrays."""
    return np.searchsorted(event_ts_ns, row_ts_ns, side="left").astype(np.int64)
