"""Loads files of individual trades, and groups the trades into one-second steps."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from dataclasses import replace
from functools import reduce
from pathlib import Path
from typing import Any, Final

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.events import MarketData, TickEvents, Trades
from core.market.files.limits import check_cells
from core.market.files.listings import missing_bars
from core.market.files.names import chosen_symbols
from core.market.files.prices import Prices
from core.market.files.recognise import Kind as Form
from core.market.files.recording import Recording, finish
from core.market.files.table import Kind, Table, read_table
from core.market.files.zones import NS_PER_DAY
from core.market.units import PriceRange
from core.model.market.spec import lot_size_for

NS_PER_SECOND: Final = 1_000_000_000


def load_ticks(connection: duckdb.DuckDBPyConnection, path: Path, recording: Recording) -> MarketData:
    """Load a file with the exactly named columns `ts_ns`, `price` and `quantity`. Raises MarketDataError."""
    table = read_table(connection, path, {"ts_ns": Kind.INTEGER, "price": Kind.FLOAT, "quantity": Kind.FLOAT})
    symbol = recording.symbol or path.stem.upper()
    prices = Prices(Form.TICKS, table, "ts_ns", None, "price", "quantity", (symbol,), ())
    return ticks_of([prices], recording, Choices(exact=True))


def ticks_of(files: Sequence[Prices], recording: Recording, choices: Choices) -> MarketData:
    """Build a recording from files of trades. It has one step for each second in which a trade occurred.

    The files may be unsorted and hold several instruments. Their tables are emptied. Raises MarketDataError.
    """
    symbols = chosen_symbols(files, recording, choices)
    found: dict[str, list[Table]] = {symbol: [] for symbol in symbols}
    for prices in files:
        own = sorted(symbol for symbol in set(prices.symbols) if symbol in found)
        for symbol, table in zip(own, _by_instrument(prices, own), strict=True):
            if len(table):
                found[symbol].append(table)
    tables = {symbol: _in_order(recording.source, found.pop(symbol)) for symbol in symbols}
    data = _played(recording, tables, keeps_all=choices.gaps == "absent")
    if choices.gaps != "absent" or len(symbols) == 1:
        return data
    listed = np.column_stack([_is_listed(table["time"], data.ts_ns) for table in tables.values()])
    causes, remarks = missing_bars(data.ts_ns, symbols, listed)
    return replace(data, causes=causes, remarks=remarks)


def _is_listed(trades_ns: NDArray[np.int64], ts_ns: NDArray[np.int64]) -> NDArray[np.bool_]:
    """Mark the steps from an instrument's first trade on, until a final silence longer than a day and any before."""
    is_gone = ts_ns[-1] - trades_ns[-1] > np.diff(trades_ns).max(initial=NS_PER_DAY)
    return np.asarray((ts_ns > trades_ns[0]) & ~(is_gone & (ts_ns > trades_ns[-1] + NS_PER_SECOND)))


def _by_instrument(prices: Prices, symbols: Sequence[str]) -> list[Table]:
    """Split a file's trades by symbol. This empties `prices.table`, because two copies may not fit in memory."""
    table, quantity = prices.table, prices.quantity
    assert quantity is not None
    names = {"time": prices.time, "price": prices.price, "quantity": quantity}
    columns, rows = {name: table.columns.pop(column) for name, column in names.items()}, table.rows
    ends = np.array([0, len(columns["time"])])
    if len(symbols) > 1 or list(prices.symbols) != list(symbols):
        places = prices.places(symbols)
        order = np.argsort(places, kind="stable")
        for name in columns:
            columns[name] = columns[name][order]
        rows = order if rows is None else rows[order]
        ends = np.cumsum(np.bincount(places + 1, minlength=len(symbols) + 1))
    found = []
    for start, stop in itertools.pairwise(ends.tolist()):
        some = {name: column[start:stop] for name, column in columns.items()}
        part = Table(table.file, some, None if rows is None else rows[start:stop])
        part.check_above("price")
        part.check_above("quantity", zero_allowed=True)
        found.append(part)
    return found


def _in_order(source: str, tables: list[Table]) -> Table:
    """Merge the tables and sort by time. Ties keep their file order, which is reversed if the file is newest first."""
    table = tables[0]
    if len(tables) > 1:
        table = Table(source, {name: np.concatenate([part[name] for part in tables]) for name in table.columns})
    times = table["time"]
    if not (times[1:] < times[:-1]).any():
        return table
    order: Any = slice(None, None, -1) if (times[1:] <= times[:-1]).all() else np.argsort(times, kind="stable")
    return Table(table.file, {name: np.ascontiguousarray(column[order]) for name, column in table.columns.items()})


def _played(recording: Recording, tables: dict[str, Table], *, keeps_all: bool) -> MarketData:
    several = list(tables.values())
    units = recording.units(
        list(tables),
        lambda: reduce(PriceRange.with_other, (PriceRange.of(table["price"]) for table in several)),
        lambda: [PriceRange.of(table["price"]) for table in several],
        lambda: [lot_size_for(table["quantity"]) for table in several],
    )
    if len(several) == 1:
        seconds, ends = seconds_with_events(several[0]["time"])
        every = [ends]
    else:
        # The first second by which every instrument has a price.
        first = max(int(table["time"][0]) for table in several) // NS_PER_SECOND
        seconds = np.unique(np.concatenate([np.unique(table["time"] // NS_PER_SECOND) for table in several]))
        seconds = seconds if keeps_all else seconds[seconds >= first]
        remedy = "Leave out rarely traded instruments with without= in data_reading, or give bars instead of trades"
        check_cells(recording.source, len(seconds), len(several), sum(map(len, several)), remedy)
        every = [np.searchsorted(table["time"], (seconds + 1) * NS_PER_SECOND).astype(np.int64) for table in several]
    trades = tuple(
        _in_units(table, tick, lot, ends)
        for table, ends, tick, lot in zip(several, every, units.tick_sizes, units.lot_sizes, strict=True)
    )
    return finish(
        recording,
        symbols=list(tables),
        units=units,
        ts_ns=(seconds + 1) * NS_PER_SECOND,
        events=TickEvents(trades),
        step_label="second",
        step_text="1 second",
    )


def _in_units(table: Table, tick: float, lot: float, ends: NDArray[np.int64]) -> Trades:
    """Convert trades to ticks and lots. The price column is freed once converted, to limit peak memory."""
    price = table.units("price", tick)
    del table.columns["price"]
    return Trades(price, table.lots("quantity", lot), ends, table["time"])


def seconds_with_events(ts_ns: NDArray[np.int64]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the seconds that have events, and the cumulative number of events at the end of each.

    `ts_ns` is int64 [events], sorted. Both results are int64 [seconds].
    """
    second = ts_ns // NS_PER_SECOND
    last = np.flatnonzero(np.diff(second, append=second[-1] + 1))
    return second[last], last + 1
