"""Loads a panel: a table with one close for each instrument and timestamp."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.events import MarketData, PanelEvents
from core.market.files.calendars import closes_at, rows_of_steps, steps_to_play
from core.market.files.reader import Prices, chosen_symbols
from core.market.files.recognise import Kind as Form
from core.market.files.recording import Recording, finish
from core.market.files.table import Kind, Table, first_repeat, first_true, read_table
from core.market.files.times import TIMEZONE_REMEDY
from core.market.files.zones import NS_PER_DAY, may_be_clock_change
from core.market.spec import Instruments
from core.market.units import PriceRange

_BARS: Final = ("open", "high", "low", "volume")
_TICKS_MOST: Final = 1 << 50
_UNITS_NS: Final = (
    ("day", NS_PER_DAY),
    ("hour", 3_600_000_000_000),
    ("minute", 60_000_000_000),
    ("second", 1_000_000_000),
    ("millisecond", 1_000_000),
)


def load_panel(connection: duckdb.DuckDBPyConnection, path: Path, recording: Recording, time: str) -> MarketData:
    """Load a file with exactly named columns: `time` (`date` or `ts_ns`), `instrument` and `close`.

    Raises MarketDataError.
    """
    kinds = {time: Kind.DATE if time == "date" else Kind.INTEGER, "instrument": Kind.TEXT, "close": Kind.FLOAT}
    table = read_table(connection, path, kinds)
    symbols = tuple(sorted(set(table["instrument"])))
    places = {symbol: place for place, symbol in enumerate(symbols)}
    table.columns["instrument"] = np.fromiter(map(places.__getitem__, table["instrument"]), np.int32, len(table))
    prices = Prices(Form.PANEL, table, time, "instrument", "close", None, symbols, ())
    return panel_of([prices], recording, Choices())[0]


def panel_of(files: Sequence[Prices], recording: Recording, choices: Choices) -> tuple[MarketData, tuple[str, ...]]:
    """Merge unsorted price files into one recording. Also return notices of omitted data. Raises MarketDataError."""
    symbols = chosen_symbols(files, recording.source, choices)
    numbers = {symbol: place for place, symbol in enumerate(symbols)}
    tables = [_chosen(prices, symbols, numbers) for prices in files]
    table = tables[0] if len(tables) == 1 else _joined(recording.source, tables)
    price = files[0].price
    times, instrument = table["time"], table["instrument"]
    if (times[1:] < times[:-1]).any():
        steps, row_of_time = np.unique(times, return_inverse=True)
    else:
        starts = np.flatnonzero(np.diff(times, prepend=times[0] - 1))
        steps, row_of_time = times[starts], np.repeat(np.arange(len(starts)), np.diff(starts, append=len(table)))
    _check_unique(table, files[0], row_of_time * len(symbols) + instrument)
    units = _units_of(recording, symbols, table["price"], instrument)
    prices = Table(table.file, {price: table["price"]}, table.rows)
    ticks = prices.units(price, units.tick_size if units.tick_size > 0 else np.array(units.tick_sizes)[instrument])
    rows, said = np.arange(len(steps)), tuple[str, ...]()
    if len(table) < len(steps) * len(symbols):
        steps_min = recording.wanted.steps_min
        rows, said = steps_to_play(recording.source, steps, symbols, row_of_time, instrument, choices, steps_min)
    close = closes_at(rows, len(symbols), row_of_time, instrument, ticks)
    rest = None
    if _BARS[0] in table.columns:
        played, row = rows_of_steps(rows, row_of_time)
        bars = Table(table.file, {name: table[name][played] for name in _BARS})
        rest = _rest_of_bars(bars, units, row, instrument[played], close)
        if unusable := len(row) - np.count_nonzero(rest[:, :, 0]):
            said += (f"bars reduced to their close, because open, high or low is missing or impossible: {unusable}",)
    elif any(each.bars for each in files):
        said += ("only closes are read, because some of the files lack open, high or low",)
    if rest is not None:
        lacking = rest[:, :, 0] == 0
        rest[lacking, :3] = close[lacking, None]
    ts_ns, events = steps[rows].astype(np.int64), PanelEvents(close, rest)
    label, text = step_of(ts_ns)
    data = finish(recording, symbols=symbols, units=units, ts_ns=ts_ns, events=events, step_label=label, step_text=text)
    return data, said


def _rest_of_bars(
    table: Table, units: Instruments, row: NDArray[np.int64], instrument: NDArray[np.int64], close: NDArray[np.int64]
) -> NDArray[np.int64]:
    """Return the bars' fields other than the close, int64 [steps, instruments, 4].

    The fields are open, high and low in ticks (all 0 for an invalid bar), and volume in lots.
    """
    ticks, lots = np.array(units.tick_sizes)[instrument], np.array(units.lot_sizes)[instrument]
    rest = np.zeros((*close.shape, 4), np.int64)
    with np.errstate(invalid="ignore"):
        first, high, low, volume = (
            table[name] / unit for name, unit in zip(_BARS, (ticks, ticks, ticks, lots), strict=True)
        )
        last = close[row, instrument]
        # After rounding, a close may lie one tick outside its bar.
        low, high = np.minimum(np.rint(low), last), np.maximum(np.rint(high), last)
        good = (low >= 1) & (low <= np.rint(first)) & (np.rint(first) <= high) & (high < _TICKS_MOST)
        traded = np.where((volume > 0) & (volume < _TICKS_MOST), volume, 0)
    for at, values in enumerate((np.rint(first), high, low)):
        rest[row[good], instrument[good], at] = values[good]
    rest[row, instrument, 3] = traded
    return rest


def _check_unique(table: Table, prices: Prices, keys: NDArray[np.int64]) -> None:
    found = first_repeat(keys)
    if found is None:
        return
    later, earlier = found
    if prices.may_be_local and may_be_clock_change(table["time"][[later]])[0]:
        problem = f"row {table.row(earlier)} has the same time, as local times do when the clocks go back"
        table.refuse(later, prices.time, problem, TIMEZONE_REMEDY)
    if prices.instrument is not None:
        table.check_unique(prices.instrument, keys, f"({prices.time}, {prices.instrument})")
    problem = f"row {table.row(earlier)} has the same time, and no column names an instrument"
    table.refuse(later, prices.time, problem, "Add a column instrument, or remove one of the rows")


def _chosen(prices: Prices, symbols: Sequence[str], numbers: Mapping[str, int]) -> Table:
    """Return a file's `time`, `instrument` (index in `symbols`), `price` and bar columns for the chosen symbols."""
    table, rows = prices.table, prices.table.rows
    instrument = prices.numbered(numbers)
    columns: dict[str, NDArray[Any]] = {
        "time": table[prices.time],
        "instrument": instrument,
        "price": table[prices.price],
    }
    kept = np.arange(0)
    if (instrument < 0).any():
        kept = np.flatnonzero(instrument >= 0)
        columns = {name: column[kept] for name, column in columns.items()}
        rows = kept if rows is None else rows[kept]
    for name, column in zip(_BARS, prices.bars, strict=False):
        columns[name] = table[column] if len(columns["time"]) == len(table) else table[column][kept]
    if prices.bars and "volume" not in columns:
        columns["volume"] = np.zeros(len(columns["time"]))
    found = Table(table.file, columns, rows)
    wrong = first_true(~(np.isfinite(found["price"]) & (found["price"] > 0.0)))
    if wrong is not None:
        problem = f"{found['price'][wrong]} is not a finite number above 0"
        without = f"without={symbols[found['instrument'][wrong]]} in data_reading"
        remedy = f"Remove the row, or leave the instrument out with {without}"
        found.refuse(wrong, prices.price, problem, remedy)
    return found


def _joined(source: str, tables: Sequence[Table]) -> Table:
    """Concatenate the tables, keeping the columns that all of them have. Row numbers then run across all files."""
    shared = [name for name in tables[0].columns if all(name in table.columns for table in tables)]
    return Table(source, {name: np.concatenate([table[name] for table in tables]) for name in shared})


def _units_of(
    recording: Recording, symbols: Sequence[str], prices: NDArray[np.float64], instrument: NDArray[np.int64]
) -> Instruments:
    """Choose tick and lot sizes. `instrument` holds the instrument index of each item of `prices`."""

    def each() -> list[PriceRange]:
        order = np.argsort(instrument, kind="stable")
        ends = np.cumsum(np.bincount(instrument, minlength=len(symbols)))
        return [PriceRange.of(part) for part in np.split(prices[order], ends[:-1])]

    return recording.units(symbols, lambda: PriceRange.of(prices), each)


def step_of(ts_ns: NDArray[np.int64]) -> tuple[str, str]:
    """Return the median interval between rows as (unit name, description), such as ("minute", "5 minutes")."""
    gap = int(np.median(np.diff(ts_ns))) if len(ts_ns) > 1 else NS_PER_DAY
    label, unit = next(((label, unit) for label, unit in _UNITS_NS if gap >= unit), _UNITS_NS[-1])
    count = max(1, round(gap / unit))
    return label, f"{count} {label}{'' if count == 1 else 's'}"
