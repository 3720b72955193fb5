"""Loads a panel: a table with one close for each instrument and timestamp."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import compress
from pathlib import Path
from typing import Any, Final, NoReturn

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.events import MarketData, PanelEvents
from core.market.files.bars import BARS, check_opens, check_ranges, complete_bars
from core.market.files.calendars import closes_at, named, rows_of_steps, steps_to_play
from core.market.files.days import match_days
from core.market.files.jumps import Histories
from core.market.files.limits import own_columns_max
from core.market.files.listings import missing_bars, units_by_listing
from core.market.files.names import chosen_symbols
from core.market.files.own_columns import unadjusted_prices
from core.market.files.prices import Prices
from core.market.files.recognise import SPLITS, plain_name
from core.market.files.recognise import Kind as Form
from core.market.files.recording import Recording, finish
from core.market.files.table import Kind, Table, first_repeat, first_true, read_table
from core.market.files.times import TIMEZONE_REMEDY
from core.market.files.zones import NS_PER_DAY, may_be_clock_change
from core.market.units import PriceRange
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instruments

_OWN: Final = "own "
"""Prefix that keeps the user's own columns apart from the others in a `Table`."""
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
    return panel_of([prices], recording, Choices(exact=True))[0]


def panel_of(files: Sequence[Prices], recording: Recording, choices: Choices) -> tuple[MarketData, tuple[str, ...]]:
    """Merge unsorted price files into one recording. Also return notices of omitted data. Raises MarketDataError."""
    symbols, left_out = _symbols_with_prices(files, recording, choices)
    numbers = {symbol: place for place, symbol in enumerate(symbols)}
    names = list(dict.fromkeys(name for prices in files for name in prices.own))
    own = names[: own_columns_max(sum(len(prices.table) for prices in files))]
    tables = [_chosen(prices, symbols, numbers, own) for prices in files]
    may_refuse = recording.wanted.may_refuse and not choices.exact
    if may_refuse and not choices.bars:
        for file, part in zip(files, tables, strict=True):
            check_ranges(part, file, symbols)
            check_opens(part, file)
    has_opens = any("open" in prices.bars for prices in files)
    keeps_late = choices.gaps == "absent"
    if not choices.as_version_7:
        left_out += complete_bars(tables)
    elif keeps_late:
        _add_bars_to_late_files(tables)
    table = tables[0] if len(tables) == 1 else _joined(recording.source, tables)
    has_end_times = choices.times == "end" if choices.times else plain_name(files[0].time) == "ts_ns"
    if not (choices.exact or choices.as_version_8):
        left_out += match_days(table, symbols, choices, has_end_times=has_end_times)
    price = files[0].price
    times, instrument = table["time"], table["instrument"]
    longer = _longer_bars_ns(table) if recording.wanted.for_trading else {}
    shift_ns = _shift_ns(files[0], table, choices, longer) if recording.wanted.for_trading or choices.times else 0
    if shift_ns and longer:
        times = times + np.array([longer.get(at, shift_ns) - shift_ns for at in range(len(symbols))])[instrument]
    steps, row_of_time = _steps_of(times)
    keys = instrument.astype(np.int64) * len(steps) + row_of_time
    order = np.argsort(keys, kind="stable")
    if not np.diff(keys[order]).all():
        _refuse_repeat(tables, files, keys, symbols)
    adjustments = () if choices.exact else _adjust(table, Histories(table, symbols, order), choices, may_refuse)
    first_listed = instrument[row_of_time == 0].tolist() if keeps_late else range(len(symbols))
    units, unit_notices = _units_of(recording, symbols, table["price"], instrument, first_listed)
    prices = Table(table.file, {price: table["price"]}, table.rows)
    ticks = prices.units(price, units.tick_size if units.tick_size > 0 else np.array(units.tick_sizes)[instrument])
    rows, said = np.arange(len(steps)), tuple[str, ...]()
    if len(table) < len(steps) * len(symbols):
        steps_min = recording.wanted.steps_min
        rows, said = steps_to_play(recording.source, steps, symbols, row_of_time, instrument, choices, steps_min)
    close = closes_at(rows, len(symbols), row_of_time, instrument, ticks)
    rest = None
    volumes = None
    played, row = rows_of_steps(rows, row_of_time)
    said += adjustments
    if BARS[0] in table.columns:
        bars = Table(table.file, {name: table[name][played] for name in BARS})
        rest = _rest_of_bars(bars, units, row, instrument[played], close, widens_to_opens=not choices.as_version_7)
        volumes = np.zeros(close.shape)
        volumes[row, instrument[played]] = np.nan_to_num(bars["volume"], posinf=0.0)
        if unusable := len(row) - np.count_nonzero(rest[:, :, 0]):
            said += (f"bars reduced to their close, because open, high or low is missing or impossible: {unusable}",)
    elif any(each.bars for each in files):
        said += ("only closes are read, because some of the files lack open, high or low",)
    if rest is not None:
        lacking = rest[:, :, 0] == 0
        rest[lacking, :3] = close[lacking, None]
    ts_ns, events = (
        steps[rows].astype(np.int64),
        PanelEvents(close, rest, lacks_opens=rest is not None and not has_opens, volumes=volumes),
    )
    label, text = step_of(ts_ns)
    causes = None
    if choices.gaps == "absent" and len(row) < close.size:
        has_bar = np.zeros(close.shape, np.bool_)
        has_bar[row, instrument] = True
        causes, notices = missing_bars(ts_ns, symbols, has_bar)
        said += notices + unit_notices
    columns = {name: np.full(close.shape, np.nan) for name in own[: own_columns_max(close.size)]}
    for name, column in columns.items():
        column[row, instrument[played]] = table[_OWN + name][played]
    if len(columns) < len(names):
        said += (f"ignored columns, beyond the limit of {len(columns)}: {', '.join(names[len(columns) :])}",)
    said += _time_notices([symbols[at] for at in longer], shift_ns, choices)
    ts_ns += shift_ns
    data = finish(recording, symbols=symbols, units=units, ts_ns=ts_ns, events=events, step_label=label, step_text=text)
    data = replace(data, columns=columns, causes=causes, shift_ns=shift_ns, has_end_times=has_end_times)
    return data, left_out + said


def _steps_of(times: NDArray[Any]) -> tuple[NDArray[Any], NDArray[np.intp]]:
    """Return the distinct times in order, and the index of each of `times` among them."""
    if (times[1:] < times[:-1]).any():
        return np.unique(times, return_inverse=True)
    starts = np.flatnonzero(np.diff(times, prepend=times[0] - 1))
    return times[starts], np.repeat(np.arange(len(starts)), np.diff(starts, append=len(times)))


def _time_notices(longer: Sequence[str], shift_ns: int, choices: Choices) -> tuple[str, ...]:
    """Return the notices on how times were read. `longer` names the instruments that have longer bars than the rest."""
    notices = []
    if longer:
        outcome = (
            "each is stamped with its own end" if shift_ns else "if times mark their start, closes appear too early"
        )
        notices.append(f"the bars of {named(longer)} are longer than the others; {outcome}")
    if shift_ns and not choices.times:
        notices.append(
            "each time is taken as a bar's start and moved to its end, as on a live market (times=end keeps it)"
        )
    return tuple(notices)


def _symbols_with_prices(
    files: Sequence[Prices], recording: Recording, choices: Choices
) -> tuple[list[str], tuple[str, ...]]:
    """Return the chosen symbols that have a price, and a notice of the others, such as failed downloads."""
    priced: set[str] = set()
    for prices in files:
        if prices.instrument is None:
            priced.update(prices.symbols)
        else:
            priced.update(compress(prices.symbols, np.bincount(prices.table[prices.instrument])))
    chosen = chosen_symbols(files, recording, choices)
    symbols = [symbol for symbol in chosen if symbol in priced]
    empty = [symbol for symbol in chosen if symbol not in priced]
    if not symbols:
        raise MarketDataError(recording.source, f"there are no prices of {named(empty)}", "Leave out fewer instruments")
    return symbols, (f"left out, because they have no prices: {named(empty)}",) if empty else ()


def _shift_ns(prices: Prices, table: Table, choices: Choices, longer: Mapping[int, int]) -> int:
    """Return the length of a bar if the file's times mark the start of each, as those of most vendors do; else 0."""
    name = plain_name(prices.time)
    is_start = name == "open_time" or (bool(prices.bars.keys() - {"volume"}) and name != "ts_ns")
    counts = np.bincount(table["instrument"])
    counts[list(longer)] = 0
    ts_ns = np.sort(table["time"][table["instrument"] == counts.argmax()])
    if len(ts_ns) < 2 or not (choices.times == "start" if choices.times else is_start):
        return 0
    gaps, counts = np.unique(np.diff(ts_ns), return_counts=True)
    length_ns = int(gaps[counts.argmax()])
    # Daily bars keep their date, except those of exchanges that never close, which are also traded live.
    is_exchange = (prices.has_unix_times or name == "open_time") and counts.max() > 0.9 * counts.sum()
    return length_ns if choices.times or length_ns < NS_PER_DAY or (length_ns == NS_PER_DAY and is_exchange) else 0


def _longer_bars_ns(table: Table) -> dict[int, int]:
    """Return the bar length of each instrument whose bars are regular, and at least twice as long as another's."""
    counts, lengths = np.bincount(table["instrument"]), {}
    if len(counts) < 2:
        return {}
    for at, times in enumerate(np.split(table["time"][table["instrument"].argsort(kind="stable")], counts.cumsum())):
        gaps = np.diff(np.sort(times))
        if len(gaps) > 2:
            lengths[at] = int(gaps.min()), int(np.median(gaps))
    shortest = min((usual for _, usual in lengths.values()), default=0)
    return {at: usual for at, (least, usual) in lengths.items() if least >= 2 * shortest > 0 and usual < 1.2 * least}


def _adjust(table: Table, histories: Histories, choices: Choices, may_refuse: bool) -> tuple[str, ...]:
    """Adjust the table's bars for splits, and return notices. Raises MarketDataError for an unexplained jump."""
    own = {name.removeprefix(_OWN): column for name, column in table.columns.items() if name.startswith(_OWN)}
    raw_prices = table["price"]
    notices = []
    split_column = next((name for name in own if plain_name(name) in SPLITS), None)
    if split_column and (adjusted := histories.adjust_for_listed_splits(own[split_column])):
        notices.append(f"earlier prices and volumes are adjusted for the splits in {split_column}: {named(adjusted)}")
    notices += histories.settle_jumps(choices.jumps, may_refuse=may_refuse)
    if table["price"] is not raw_prices:
        notices += unadjusted_prices(own, raw_prices, table["price"])
    return tuple(notices)


def _rest_of_bars(
    table: Table,
    units: Instruments,
    row: NDArray[np.int64],
    instrument: NDArray[np.int64],
    close: NDArray[np.int64],
    *,
    widens_to_opens: bool,
) -> NDArray[np.int64]:
    """Return the bars' fields other than the close, int64 [steps, instruments, 4].

    The fields are open, high and low in ticks (all 0 for an invalid bar), and volume in lots.
    """
    ticks = np.array(units.tick_sizes)[instrument]
    cells = row * close.shape[1] + instrument
    last = close.ravel()[cells]
    bars = np.zeros((len(cells), 4), np.int64)
    with np.errstate(invalid="ignore"):
        first, high, low = (np.rint(table[name] / ticks) for name in BARS[:3])
        # An open or close may lie outside its bar through rounding, with `bars=widen`, or in a stored session.
        if widens_to_opens:
            np.minimum(low, first, out=low)
            np.maximum(high, first, out=high, where=high > 0)
        np.minimum(low, last, out=low)
        np.maximum(high, last, out=high)
        good = (low >= 1) & (low <= first) & (first <= high) & (high < _TICKS_MOST)
        for at, values in enumerate((first, high, low)):
            np.copyto(bars[:, at], values, casting="unsafe", where=good)
        volume = table["volume"] / np.array(units.lot_sizes)[instrument]
        np.copyto(bars[:, 3], volume, casting="unsafe", where=(volume > 0) & (volume < _TICKS_MOST))
    is_in_order = len(cells) == close.size and (cells[1:] > cells[:-1]).all()
    if is_in_order:
        return bars.reshape(*close.shape, 4)
    rest = np.zeros((close.size, 4), np.int64)
    rest[cells] = bars
    return rest.reshape(*close.shape, 4)


def _refuse_repeat(
    tables: Sequence[Table], files: Sequence[Prices], keys: NDArray[np.int64], symbols: Sequence[str]
) -> NoReturn:
    """Refuse the first row that repeats an instrument and time. `keys` identify those in the joined `tables`."""
    found = first_repeat(keys)
    assert found is not None
    starts = np.cumsum([0, *map(len, tables)])
    at, other = map(int, np.searchsorted(starts, found, side="right") - 1)
    table = tables[at]
    prices = files[at]
    later = int(found[0] - starts[at])
    earlier = int(found[1] - starts[other])
    if at != other:
        symbol = symbols[table["instrument"][later]]
        problem = f"{Path(tables[other].file).name} also has a price of {symbol} at this time"
        table.refuse(later, prices.time, problem, "Remove the rows in which the files overlap from one of them")
    if prices.may_be_local and may_be_clock_change(table["time"][[later]])[0]:
        problem = f"row {table.row(earlier)} has the same time, as local times do when the clocks go back"
        table.refuse(later, prices.time, problem, TIMEZONE_REMEDY)
    if prices.instrument is not None:
        table.check_unique(
            prices.instrument, keys[starts[at] : starts[at + 1]], f"({prices.time}, {prices.instrument})"
        )
    problem = f"row {table.row(earlier)} has the same time, and no column names an instrument"
    table.refuse(later, prices.time, problem, "Add a column instrument, or remove one of the rows")


def _chosen(prices: Prices, symbols: Sequence[str], numbers: Mapping[str, int], own: Sequence[str]) -> Table:
    """Return a file's `time`, `instrument` (index in `symbols`), `price`, bar and `own` columns for `symbols`."""
    table, rows = prices.table, prices.table.rows
    instrument = prices.numbered(numbers)
    columns: dict[str, NDArray[Any]] = {
        "time": table[prices.time],
        "instrument": instrument,
        "price": table[prices.price],
    }
    columns |= {name: table[column] for name, column in prices.bars.items()}
    columns |= {_OWN + name: prices.own.get(name, np.full(len(table), np.nan)) for name in own}
    if (instrument < 0).any():
        kept = np.flatnonzero(instrument >= 0)
        columns = {name: column[kept] for name, column in columns.items()}
        rows = kept if rows is None else rows[kept]
    if {"open", "high", "low"} <= columns.keys() and "volume" not in columns:
        columns["volume"] = np.zeros(len(columns["time"]))
    found = Table(table.file, columns, rows)
    wrong = first_true(~(np.isfinite(found["price"]) & (found["price"] > 0.0)))
    if wrong is not None:
        problem = f"{found['price'][wrong]} is not a finite number above 0"
        symbol = symbols[found["instrument"][wrong]]
        remedy = f"Remove the row, or leave the instrument out with without={symbol} in data_reading"
        found.refuse(wrong, symbol if prices.kind is Form.WIDE else prices.price, problem, remedy)
    return found


def _add_bars_to_late_files(tables: Sequence[Table]) -> None:
    """Give empty bars to the files of closes that begin later, so that the earlier files keep their own bars."""
    starts_ns = [table["time"].min() for table in tables if len(table) and BARS[0] in table.columns]
    first_ns = min(starts_ns, default=np.iinfo(np.int64).max)
    for table in tables:
        if starts_ns and BARS[0] not in table.columns and (table["time"] > first_ns).all():
            table.columns.update(dict.fromkeys(BARS, np.full(len(table), np.nan)))


def _joined(source: str, tables: Sequence[Table]) -> Table:
    """Concatenate the tables, keeping the columns that all of them have. Row numbers then run across all files."""
    shared = [name for name in tables[0].columns if all(name in table.columns for table in tables)]
    return Table(source, {name: np.concatenate([table[name] for table in tables]) for name in shared})


def _units_of(
    recording: Recording,
    symbols: Sequence[str],
    prices: NDArray[np.float64],
    instrument: NDArray[np.int64],
    first_listed: Sequence[int],
) -> tuple[Instruments, tuple[str, ...]]:
    """Choose tick and lot sizes, and return them with notices for the user.

    `instrument` holds the instrument index of each item of `prices`. `first_listed` have a price at the first step.
    """

    def each() -> list[PriceRange]:
        order = np.argsort(instrument, kind="stable")
        ends = np.cumsum(np.bincount(instrument, minlength=len(symbols)))
        return [PriceRange.of(part) for part in np.split(prices[order], ends[:-1])]

    units = recording.units(symbols, lambda: PriceRange.of(prices), each)
    wanted = recording.wanted
    if len(first_listed) == len(symbols) or not wanted.fine_ticks or wanted.traded or wanted.together:
        return units, ()
    if (separate := units_by_listing(recording, symbols, each(), first_listed)) is not None:
        return separate, ()
    return units, ("an instrument that is listed late needs finer ticks or lots, which can change those of the others",)


def step_of(ts_ns: NDArray[np.int64]) -> tuple[str, str]:
    """Return the median interval between rows as (unit name, description), such as ("minute", "5 minutes")."""
    gap = int(np.median(np.diff(ts_ns))) if len(ts_ns) > 1 else NS_PER_DAY
    label, unit = next(((label, unit) for label, unit in _UNITS_NS if gap >= unit), _UNITS_NS[-1])
    count = max(1, round(gap / unit))
    return label, f"{count} {label}{'' if count == 1 else 's'}"
