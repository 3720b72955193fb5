"""Reads a recording's columns as times in nanoseconds, instruments, prices and quantities."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from typing import Any, Final, NoReturn

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.errors import MarketDataError
from core.market.files.calendars import day
from core.market.files.limits import INSTRUMENTS_MAX, VALUE_BYTES_MAX, check_instruments
from core.market.files.recognise import (
    EARLIEST_S,
    NO_VALUE,
    Form,
    Kind,
    Unrecognised,
    bar_close,
    bar_columns,
    day_comes_first,
    has_only_days,
    instrument_name,
    is_date,
    recognise,
    unit_ns,
)
from core.market.files.sheet import Sheet, is_nested, unreadable
from core.market.files.table import Table, first_true
from core.market.files.values import (
    OFFSET_SUFFIX,
    USUAL_DATE,
    ZONE_SUFFIX,
    date_text,
    decimal_evidence,
    number,
    usual_date,
    without_zone,
    year_last_evidence,
    zone_text,
)
from core.market.files.zones import NS_PER_DAY, may_be_clock_change, offsets_ns, second_pass, zone_of_suffix
from core.market.sql import literal, with_table

SPAN_REMEDY: Final = "Read part of the rows, for example with from=2024-01-01,until=2024-02-01 in data_reading"
TIMEZONE_REMEDY: Final = "Name the time zone of the file, as with timezone=America/New_York in data_reading"
_ZONES_MAX: Final = 100
_HAS_OFFSET: Final = re.compile(OFFSET_SUFFIX)
_NS_PER_YEAR: Final = 31_557_600_000_000_000
_COUNT_BEYOND_ROWS: Final = 1_000_000
_NOTES_MOST: Final = 20
_SHEET_DAYS: Final = (29_221, 73_051)
"""The years 1980 and 2100 as spreadsheet serial day numbers."""
_SHEET_DAYS_UNTIL_1970: Final = 25_569
_UNITS: Final = {10**9: "seconds", 10**6: "milliseconds", 10**3: "microseconds", 1: "nanoseconds"}


@dataclass(frozen=True, slots=True, eq=False)
class Prices:
    """The rows read from one file. A wide table is converted to one row per price."""

    kind: Kind
    table: Table
    time: str
    """Name of the time column in `table`. `instrument`, `price` and `quantity` are also column names."""
    instrument: str | None
    """This column holds indices into `symbols`, because millions of names would take gigabytes."""
    price: str
    quantity: str | None
    symbols: tuple[str, ...]
    """The names in the instrument column, once per spelling. Without that column, a single name for all rows."""
    said: tuple[str, ...]
    """Notices for the user about anything unexpected in how the file was read."""
    bars: tuple[str, ...] = ()
    """Names of a panel's open, high, low and (if present) volume columns. Unreadable values in them are NaN."""
    may_be_local: bool = False
    """The times were read as UTC only because neither the file nor the user named a zone."""
    is_mid: bool = False
    """Whether the prices are midpoints of bid and ask."""

    def places(self, symbols: Sequence[str]) -> NDArray[np.int32]:
        """Return the index in `symbols` of each row's instrument, or -1 if it is absent."""
        return self.numbered({symbol: place for place, symbol in enumerate(symbols)})

    def numbered(self, numbers: Mapping[str, int]) -> NDArray[np.int32]:
        """Map each row's instrument to its value in `numbers`, or to -1 if it is absent."""
        own = np.array([numbers.get(symbol, -1) for symbol in self.symbols], np.int32)
        return np.full(len(self.table), own[0]) if self.instrument is None else own[self.table[self.instrument]]


def chosen_symbols(files: Sequence[Prices], source: str, choices: Choices) -> list[str]:
    """Return the files' sorted symbols, except those in `choices.without`. Raises MarketDataError if none remains."""
    found = sorted({symbol for prices in files for symbol in prices.symbols} - set(choices.without))
    check_instruments(source, len(found))
    if not found:
        raise MarketDataError(
            source,
            "the option `without=` of the setting data_reading excludes every instrument",
            "Leave out fewer instruments",
        )
    return found


def read_prices(sheet: Sheet, choices: Choices, rows_most: int = sys.maxsize) -> Prices:
    """Read a file's rows. Raises MarketDataError if they are invalid, ambiguous or more than `rows_most`."""
    try:
        form = sheet.form or recognise(sheet.names, sheet.sample, choices.price, choices.layout)
        return _Reader(sheet, form, choices).read(rows_most)
    except Unrecognised as error:
        raise MarketDataError(sheet.label, error.problem, error.remedy, column=error.column) from error
    except duckdb.OutOfMemoryException:
        raise
    except (duckdb.Error, UnicodeDecodeError) as error:
        if "quoted new lines" in str(error) and sheet.beyond is not None and "parallel" not in sheet.scan:
            # Quoted line breaks need a single-threaded scan. `replace` is safe: the scan has no name from the file.
            alone = sheet.scan.replace("null_padding", "parallel = false, null_padding")
            return read_prices(replace(sheet, scan=alone), choices, rows_most)
        raise unreadable(sheet.label, error) from error


def is_exact_panel(sheet: Sheet, time: str) -> bool:
    """Return whether the first rows have the exact panel format that can be read in parts."""
    try:
        form = sheet.form or recognise(sheet.names, sheet.sample)
    except Unrecognised:
        return {"instrument", "close"} & set(sheet.names) != set()
    columns = [sheet.names[place] for place in (form.time, form.instrument, *form.prices) if place is not None]
    if columns != [time, "instrument", "close"] or form.clock is not None or sheet.separator not in ("", ","):
        return False
    texts = [text for row in sheet.sample if form.time < len(row) and (text := row[form.time])]
    if time == "date":
        return sheet.types[form.time] != "VARCHAR" or all(len(text) == 10 and text[4] == "-" for text in texts)
    numbers = [int(text) for text in texts if text.isdecimal()]
    return len(numbers) == len(texts) and (not numbers or unit_ns(min(numbers), max(numbers)) in (1, None))


class _Reader:
    def __init__(self, sheet: Sheet, form: Form, choices: Choices) -> None:
        self._sheet = sheet
        self._form = form
        self._choices = choices
        self._said: list[str] = []

    def read(self, rows_most: int) -> Prices:
        self._check_lengths()
        self._skip_empty_adjusted()
        form, names = self._form, self._sheet.names
        self._said += filter(None, [form.notice])
        time = self._time()
        self._keep_span(time)
        self._check_rows(rows_most // len(form.prices))
        places = [place for place in (form.instrument, *form.prices, form.ask, form.quantity) if place is not None]
        # Try the common format first: it is the fastest to parse, and most files use no other.
        columns = self._columns(time[0], places, None)
        gaps = _has_gaps(columns)
        comma: bool | None = None
        if self._sheet.is_text and (gaps or self._sheet.separator not in ",{"):
            comma = self._has_decimal_comma
            if gaps or comma:
                columns = self._columns(time[1], places, comma)
        self._check_no_value_beyond()
        masks = [np.ma.getmaskarray(column) for column in columns]
        rows = None
        if (idle := self._idle(columns, masks, places)).any():
            rows = np.flatnonzero(~idle)
            columns, masks = [column[rows] for column in columns], [mask[rows] for mask in masks]
        self._check_some(len(columns[0]))
        for place, mask in zip((form.time, *places), masks, strict=True):
            found = first_true(mask)
            if found is not None and (form.kind is not Kind.WIDE or place == form.time):
                self._refuse_value(found, rows, place)
        if form.kind is Kind.WIDE and gaps:
            self._check_empty([place for place, mask in zip(places, masks[1:], strict=True) if mask.any()])
        plain = [np.ma.getdata(column) for column in columns]
        plain[0] = self._in_utc(self._in_ns(plain[0], rows), None if form.instrument is None else plain[1], rows)
        if self._has_zones and (outside := self._outside_span(plain[0])).any():
            rows = np.flatnonzero(~outside) if rows is None else rows[~outside]
            plain, masks = [column[~outside] for column in plain], [mask[~outside] for mask in masks]
            self._check_some(len(rows))
        if form.kind is Kind.WIDE:
            return self._melted(plain, masks, rows)
        named = {names[place]: column for place, column in zip((form.time, *places), plain, strict=True)}
        return self._long(Table(self._sheet.label, named, rows), comma)

    def _long(self, table: Table, comma: bool | None) -> Prices:
        form, names, rows = self._form, self._sheet.names, table.rows
        price = names[form.prices[0]]
        if form.aside:
            self._said.append(f"prices are {price}, not {' or '.join(names[place] for place in form.aside)}")
        if form.ask is not None:
            table.columns[price] = (table[price] + table.columns.pop(names[form.ask])) / 2
            self._said.append(
                f"there are no trades: prices are the middle of {price} and {names[form.ask]}, volume is 0"
            )
        if self._choices.unit != 1.0:
            table.columns[price] = self._scaled(table[price])
        bars = self._rest_of_bars(table[price], rows, comma) if form.kind is Kind.PANEL else {}
        table.columns.update(bars)
        instrument = None if form.instrument is None else names[form.instrument]
        quantity = None if form.quantity is None else names[form.quantity]
        if quantity is not None and (empty := np.count_nonzero(table[quantity] == 0)):
            self._said.append(f"trades of quantity 0, which set the price and add no volume: {empty}")
        if form.kind is Kind.QUOTES:
            quantity = f"quantity at {price}"
            table.columns[quantity] = np.zeros(len(table))
        symbols = () if instrument is None else self._instruments[0]
        return Prices(
            *(form.kind, table, names[form.time], instrument, price, quantity, symbols, tuple(self._said)),
            bars=tuple(bars),
            may_be_local=self._may_be_local,
            is_mid=form.ask is not None,
        )

    def _rest_of_bars(
        self, prices: NDArray[np.float64], rows: NDArray[np.int64] | None, comma: bool | None
    ) -> dict[str, NDArray[np.float64]]:
        """Return open, high, low and any volume by column name, with the prices on the same scale as `prices`."""
        names, chosen = self._sheet.names, self._form.prices[0]
        places, close = bar_columns(names, chosen), bar_close(names, chosen)
        if close is None or not places:
            return {}
        fetched = self._fetch([self._value(place, comma) for place in places + (close,) * (close != chosen)])
        columns = [np.ma.filled(each.astype(np.float64), np.nan) for each in fetched]
        if rows is not None:
            columns = [each[rows] for each in columns]
        if close != chosen:
            with np.errstate(all="ignore"):
                factor = prices / columns.pop()
                columns[:3] = [each * factor for each in columns[:3]]
            self._said.append("open, high and low are adjusted by the same factor")
        elif self._choices.unit != 1.0:
            columns[:3] = map(self._scaled, columns[:3])
        return {names[place]: column for place, column in zip(places, columns, strict=True)}

    def _check_some(self, rows: int) -> None:
        if not rows:
            has_span = self._choices.start or self._choices.stop
            problem = "; ".join(["there are no rows", *self._said])
            raise MarketDataError(
                self._sheet.label,
                problem,
                "Choose another span" if has_span else "Give a market data file that has rows",
            )

    def _check_lengths(self) -> None:
        """Refuse nested or overlong Parquet values: a repeated text is stored once, so it can expand to gigabytes."""
        form, sheet = self._form, self._sheet
        if sheet.is_text:
            return
        used = (form.time, form.clock, form.instrument, form.ask, form.quantity, *form.prices, *form.aside)
        bars = (*bar_columns(sheet.names, form.prices[0]), bar_close(sheet.names, form.prices[0]))
        places = [place for place in (*used, *bars) if place is not None]
        for place in places:
            if is_nested(sheet.types[place]):
                raise Unrecognised(
                    "the column holds lists or records instead of single values",
                    "Give one value per row",
                    sheet.names[place],
                )
        for place in places:
            length = {"VARCHAR": "strlen", "JSON": "strlen", "BLOB": "octet_length"}.get(sheet.types[place])
            test = f"{length}({sheet.identifiers[place]}) > {VALUE_BYTES_MAX}"
            if length and sheet.query(f"SELECT 1 FROM {{}} WHERE {test} LIMIT 1").fetchall():
                raise _too_long(sheet.names[place])

    def _skip_empty_adjusted(self) -> None:
        """Use the unadjusted closes if the column of adjusted closes is entirely empty."""
        form, sheet = self._form, self._sheet
        if (
            not form.aside
            or self._choices.price
            or any(text.lower() not in NO_VALUE for text in self._texts(form.prices[0]))
        ):
            return
        has_value = _has_value(sheet.identifiers[form.prices[0]])
        if not sheet.query(f"SELECT 1 FROM {{}} WHERE {has_value} LIMIT 1").fetchall():
            self._said.append(f"the column {sheet.names[form.prices[0]]} is empty, so prices are not adjusted")
            self._form = replace(form, prices=form.aside[:1], aside=())

    def _keep_span(self, time: tuple[str, str]) -> None:
        start, stop = self._choices.start, self._choices.stop
        if start is None and stop is None:
            return
        column = time[0] if time[0] == time[1] else f"coalesce({time[0]}, {time[1]})"
        found = self._sheet.query(f"SELECT {column} FROM {{}} WHERE {column} IS NOT NULL LIMIT 1").fetchone()
        unit = (unit_ns(found[0], found[0]) if found else None) or 1
        tests, label = [], self._sheet.label
        for word, sign, bound in (("from", ">=", start), ("until", "<", stop)):
            if bound is not None:
                # Local times get a day's margin here, and are filtered exactly after conversion to UTC.
                margin = (NS_PER_DAY if sign == "<" else -NS_PER_DAY) if self._has_zones else 0
                tests.append(f"{column} {sign} {(_ns(bound) + margin) // unit}")
                label += f" {word} {bound:%Y-%m-%d %H:%M:%S}".removesuffix(" 00:00:00")
        # Keep rows without a time: they are later refused, or recognised as notes.
        scan = f"(SELECT * FROM {self._sheet.scan} WHERE ({' AND '.join(tests)}) IS NOT FALSE)"
        self._sheet = replace(self._sheet, scan=scan, label=label)

    def _outside_span(self, times: NDArray[np.int64]) -> NDArray[np.bool_]:
        outside = np.zeros(len(times), np.bool_)
        if self._choices.start is not None:
            outside |= times < _ns(self._choices.start)
        if self._choices.stop is not None:
            outside |= times >= _ns(self._choices.stop)
        return outside

    def _check_rows(self, most: int) -> None:
        # Counting is slow, so skip it for a small file: a row with a price takes at least four bytes.
        if self._sheet.is_text and self._sheet.size_bytes <= 4 * most:
            return
        stop = min(max(most, 0) + _COUNT_BEYOND_ROWS, sys.maxsize)
        counted = self._sheet.query(f"SELECT count(*) FROM (SELECT 1 FROM {{}} LIMIT {stop})").fetchall()[0][0]
        if counted > most:
            count = f"{'at least ' if counted == stop else ''}{counted:,}"
            problem = f"{count} rows are too many: this machine has memory for {most:,}"
            raise MarketDataError(self._sheet.label, problem, SPAN_REMEDY)

    def _idle(
        self, columns: Sequence[Any], masks: Sequence[NDArray[np.bool_]], places: Sequence[int]
    ) -> NDArray[np.bool_]:
        """Mark the rows to skip: blank rows, trailing notes, and panel or quote rows without a price."""
        idle = np.zeros(len(columns[0]), np.bool_)
        if masks[0].any():
            idle |= np.logical_and.reduce(masks) | self._is_note(masks[0])
        form = self._form
        if form.kind in (Kind.PANEL, Kind.QUOTES):
            prices = [place for place in (form.prices[0], form.ask) if place is not None]
            priceless = np.zeros_like(idle)
            for at in (1 + places.index(place) for place in prices):
                values = np.ma.getdata(columns[at])
                # A quote of 0 means that this side of the book is empty.
                priceless |= masks[at] | np.isnan(values) | ((values == 0) & (form.ask is not None))
            priceless &= ~idle
            if priceless.any():
                self._check_empty(prices)
                self._said.append(
                    f"rows without {'a price' if form.ask is None else 'a bid or an ask'}: {priceless.sum()}"
                )
                idle |= priceless
        return idle

    def _is_note(self, timeless: NDArray[np.bool_]) -> NDArray[np.bool_]:
        """Mark the notes below the last data row, such as `Total` or a source."""
        notes = np.zeros(len(timeless), np.bool_)
        first = len(timeless) - int(np.argmin(timeless[::-1]))
        if timeless.all() or len(timeless) - first > _NOTES_MOST:
            return notes
        column = self._sheet.identifiers[self._form.time]
        found = self._sheet.query(f"SELECT CAST({column} AS VARCHAR) FROM {{}} OFFSET {first}").fetchall()
        for row, (text,) in enumerate(found, first):
            if text and not any(map(str.isdigit, text)):
                notes[row] = True
                self._said.append(f"row {row + 1}, {text!r}, is left out")
        return notes

    def _scaled(self, prices: NDArray[np.float64]) -> NDArray[np.float64]:
        unit = self._choices.unit
        # 1199750000000 / 10^9 is exactly 1199.75, but 1199750000000 * 1e-9 is not.
        return prices / round(1.0 / unit) if unit < 1.0 else prices * unit

    def _melted(
        self, columns: list[NDArray[Any]], masks: list[NDArray[np.bool_]], rows: NDArray[np.int64] | None
    ) -> Prices:
        """Convert a wide table to rows of time, instrument and price, skipping empty cells."""
        times, closes = columns[0], np.column_stack(columns[1:])
        there = ~np.column_stack(masks[1:]) & ~np.isnan(closes)
        named = there.any(axis=0)
        there, closes = there[:, named], closes[:, named]
        step, place = np.nonzero(there)
        symbols = tuple(instrument_name(self._sheet.names[place]) for place in np.array(self._form.prices)[named])
        if len(set(symbols)) < len(symbols):
            raise Unrecognised("two columns have the same name", "Rename or remove one of the duplicate columns")
        self._check_letters(symbols)
        time = self._sheet.names[self._form.time]
        found = {time: times[step], "instrument": place, "close": self._scaled(closes[there])}
        table = Table(self._sheet.label, found, step if rows is None else rows[step])
        return Prices(
            Kind.WIDE,
            table,
            time,
            "instrument",
            "close",
            None,
            symbols,
            tuple(self._said),
            may_be_local=self._may_be_local,
        )

    def _columns(self, time: str, places: Sequence[int], comma: bool | None) -> list[Any]:
        """Fetch the times and the values at `places`, as masked arrays."""
        if self._form.kind is not Kind.WIDE:
            return self._fetch([time, *(self._value(place, comma) for place in places)])
        cells = self._fetch([_number("cell", comma)], self._cells(places))[0].reshape(-1, len(places))
        return [*self._fetch([time]), *cells.T]

    def _cells(self, places: Sequence[int]) -> str:
        """Return SQL for a table with one row (`place`, `cell`) per value in the columns `places`, in row-major order.

        DuckDB plans one expression per column in quadratic time, which takes minutes for thousands of instruments.
        """
        kind = "VARCHAR" if any(self._sheet.types[place] == "VARCHAR" for place in places) else "DOUBLE"
        cells = ", ".join(
            column if self._sheet.types[place] == kind else f"TRY_CAST(TRY_CAST({column} AS DOUBLE) AS {kind})"
            for place in places
            for column in [self._sheet.identifiers[place]]
        )
        return f"(SELECT unnest({list(places)}) AS place, unnest([{cells}]) AS cell FROM {{}})"

    def _fetch(self, expressions: Sequence[str], table: str = "{}") -> list[Any]:
        if not expressions:
            return []
        selected = ", ".join(f"{expression} AS v{place}" for place, expression in enumerate(expressions))
        sql, sheet = f"SELECT {selected} FROM {table}", self._sheet
        try:
            found = sheet.query(sql).fetchnumpy()
        except duckdb.ConversionException:
            if not sheet.is_text:
                raise
            # DuckDB 2 casts while it splits rows, and fails where TRY_CAST should give NULL; trim() prevents that.
            trimmed = ", ".join(f"trim({column}) AS {column}" for column in sheet.identifiers)
            found = sheet.query(with_table(sql, f"(SELECT {trimmed} FROM {{}})")).fetchnumpy()
        return [found[f"v{place}"] for place in range(len(expressions))]

    @cached_property
    def _instruments(self) -> tuple[tuple[str, ...], str]:
        """The sorted names in the instrument column, and SQL for the index of each row's name among them."""
        assert self._form.instrument is not None
        text = f"trim(CAST({self._sheet.identifiers[self._form.instrument]} AS VARCHAR))"
        distinct = f"SELECT DISTINCT left({text}, {VALUE_BYTES_MAX + 1}) FROM {{}} LIMIT {2 * INSTRUMENTS_MAX}"
        names = sorted(name for (name,) in self._sheet.query(distinct).fetchall() if name and instrument_name(name))
        check_instruments(self._sheet.label, len(names))
        self._check_letters(names)
        return tuple(map(instrument_name, names)), _code(text, names)

    def _value(self, place: int, comma: bool | None) -> str:
        """Return SQL for the instrument index or the number in column `place`. See `_number` for `comma`."""
        if place == self._form.instrument:
            return self._instruments[1]
        return _number(self._sheet.identifiers[place], comma if self._sheet.types[place] == "VARCHAR" else None)

    @cached_property
    def _time_text(self) -> str:
        """SQL for the time as it is written in the file."""
        places = (place for place in (self._form.time, self._form.clock) if place is not None)
        texts = [f"CAST({self._sheet.identifiers[place]} AS VARCHAR)" for place in places]
        return texts[0] if len(texts) == 1 else f"concat({texts[0]}, ' ', {texts[1]})"

    @cached_property
    def _is_wall_clock(self) -> bool:
        """Whether the times are wall-clock times, as opposed to absolute timestamps or plain dates."""
        form, texts = self._form, self._texts(self._form.time)
        if self._sheet.types[form.time].startswith("TIMESTAMP WITH"):
            return False
        if form.clock is not None:
            return True
        if not any(map(is_date, texts)):
            return self._has_sheet_days and any(float(text) % 1 for text in texts if re.fullmatch(r"\d+\.\d+", text))
        return self._names_zones or not has_only_days(texts)

    @cached_property
    def _has_sheet_days(self) -> bool:
        first = _first_number(self._texts(self._form.time))
        return _SHEET_DAYS[0] <= first < _SHEET_DAYS[1] and self._sheet.names[self._form.time] != "ts_ns"

    @cached_property
    def _names_zones(self) -> bool:
        place = self._form.time if self._form.clock is None else self._form.clock
        found = (re.search(ZONE_SUFFIX, text[-100:]) for text in self._texts(place))
        return any(match and match[1] != "GMT" for match in found)

    @cached_property
    def _has_zones(self) -> bool:
        return self._is_wall_clock and (self._names_zones or self._choices.timezone is not None)

    @cached_property
    def _may_be_local(self) -> bool:
        return (
            self._is_wall_clock
            and not self._has_zones
            and not any(map(_HAS_OFFSET.search, self._texts(self._form.time)))
        )

    def _in_utc(
        self, times: NDArray[np.int64], instrument: NDArray[Any] | None, rows: NDArray[np.int64] | None
    ) -> NDArray[np.int64]:
        """Convert the times to UTC if the file or the user names a time zone."""
        if not self._has_zones:
            if self._choices.timezone is not None:
                self._said.append("timezone= is ignored: the times are plain dates or absolute times")
            elif self._may_be_local and self._form.kind in (Kind.TICKS, Kind.QUOTES):
                self._report_clock_change(times)
            return times
        text = zone_text(self._time_text)
        found = self._sheet.query(f"SELECT DISTINCT {text} FROM {{}} LIMIT {_ZONES_MAX + 1}").fetchall()
        if len(found) > _ZONES_MAX:
            raise Unrecognised(f"the timestamps name more than {_ZONES_MAX} time zones", "Write the timestamps in UTC")
        suffixes = sorted(suffix for (suffix,) in found)
        codes = np.ma.getdata(self._fetch([_code(text, suffixes)])[0])
        codes = codes if rows is None else codes[rows]
        table = Table(self._sheet.label, {}, rows)
        name, utc = self._sheet.names[self._form.time], times.copy()
        newest_first = np.count_nonzero(times[1:] < times[:-1]) > np.count_nonzero(times[1:] > times[:-1])
        for code, suffix in enumerate(suffixes):
            at = np.flatnonzero(codes == code)[:: -1 if newest_first else 1]
            zone = zone_of_suffix(suffix, suffixes) or (None if "/" in suffix else self._choices.timezone)
            if not len(at) or suffix == "UTC":
                continue
            if zone is None:
                problem = f"the time zone {suffix} is unknown or ambiguous" if suffix else "this time names no zone"
                table.refuse(int(at.min()), name, problem, "Correct it" if "/" in suffix else TIMEZONE_REMEDY)
            local = times[at]
            before, after = (offsets_ns(local, zone, fold) for fold in (0, 1))
            if (skipped := first_true(before < after)) is not None:
                problem = f"this time does not exist in {zone}, where the clocks went forward then"
                table.refuse(int(at[skipped]), name, problem, "Check that the file is in this time zone")
            self._said.append(f"times {f'in {suffix} ' if suffix else ''}are converted from {zone}")
            if len(repeated := np.flatnonzero(before > after)):
                owner = np.zeros(len(repeated)) if instrument is None else instrument[at[repeated]]
                bars = self._form.kind in (Kind.PANEL, Kind.WIDE)
                later = repeated[second_pass(local[repeated], owner.astype(np.int64), bars=bars)]
                before[later] = after[later]
                self._said.append(f"times in an hour that repeats are told apart by the order of rows: {len(repeated)}")
            utc[at] = local - before
        return utc

    def _report_clock_change(self, times: NDArray[np.int64]) -> None:
        """Add a notice if the times look like a clock change: sorting would silently interleave the repeated hour."""
        back = np.flatnonzero(times[1:] < times[:-1])
        if 2 * len(back) < len(times):
            back = back[may_be_clock_change(times[back]) & (times[back] - times[back + 1] <= NS_PER_DAY // 24)]
            if len(back):
                when = day(times[back[0]])
                self._said.append(
                    f"time steps back on {when}, as local time does; timezone= in data_reading converts it"
                )

    def _time(self) -> tuple[str, str]:
        """Return two SQL expressions for the time: a fast one for the common format, and a general one."""
        place, clock = self._form.time, self._form.clock
        column, kind = self._sheet.identifiers[place], self._sheet.types[place]
        if kind.startswith("TIMESTAMP WITH TIME ZONE"):
            return (f"epoch_us({column}) * 1000",) * 2
        if kind.startswith(("TIMESTAMP", "DATE")) and clock is None:
            return (f"epoch_ns(CAST({column} AS TIMESTAMP_NS))",) * 2
        texts = self._texts(place)
        if clock is None and not any(map(is_date, texts)):
            return (self._number_of_time(column, texts),) * 2
        text = without_zone(self._time_text) if self._has_zones else self._time_text
        every = date_text(text, self._shape(texts, text))
        usual = clock is None and all(re.fullmatch(USUAL_DATE, value) for value in texts)
        return usual_date(column) if usual else every, every

    def _number_of_time(self, column: str, texts: Sequence[str]) -> str:
        """Return SQL that parses a Unix time, or a spreadsheet's count of days since 1900."""
        first, name = _first_number(texts), self._sheet.names[self._form.time]
        if self._has_sheet_days:
            self._said.append(f"the column {name} holds days since 1900")
            days = f"TRY_CAST({column} AS DOUBLE) - {_SHEET_DAYS_UNTIL_1970}"
            return f"TRY_CAST(round(({days}) * 86400000) AS BIGINT) * 1000000"
        unit = unit_ns(first, first)
        if unit is not None and any("." in text.removesuffix(".0") for text in texts):
            return f"TRY_CAST(TRY_CAST({column} AS DECIMAL(28, 9)) * {unit} AS BIGINT)"
        return f"TRY_CAST({column} AS BIGINT)"

    def _texts(self, place: int) -> list[str]:
        return [text.strip() for row in self._sheet.sample if place < len(row) and (text := row[place])]

    def _shape(self, texts: Sequence[str], text: str) -> str:
        """Return the date format as a `shape` for `date_text`. Raises MarketDataError if it is ambiguous."""
        date = next(filter(is_date, texts), texts[0] if texts else "0000") or "0000"
        if date[:5].isdecimal():
            return "together"
        if date[:4].isdecimal():
            return "year-first"
        if date[0].isalpha() or re.match(r"\d+[- ][A-Za-z]", date):
            return "name-first" if date[0].isalpha() else "day-name"
        found = self._sheet.query(f"SELECT {year_last_evidence(text)} FROM {{}}").fetchone()
        assert found is not None
        first = day_comes_first(found[0] or 0, found[1] or 0, found[2], self._choices.dates)
        if first is None:
            place = self._form.time
            raise MarketDataError(
                self._sheet.label,
                f"{date!r} could be day-first or month-first, and no other date in the file shows which",
                "Set data_reading to dates=day-first or dates=month-first",
                row=1,
                column=self._sheet.names[place],
            )
        return "day-first" if first else "month-first"

    @cached_property
    def _has_decimal_comma(self) -> bool:
        """Whether the decimal mark is a comma. Raises MarketDataError if numbers like 1,234 leave that ambiguous."""
        if self._choices.decimal:
            return self._choices.decimal == "comma"
        form = self._form
        cells = self._cells([place for place in (*form.prices, form.ask, form.quantity) if place is not None])
        # A semicolon-separated file usually has a decimal comma, so a point may be a thousands separator.
        marks = ".," if self._sheet.separator == ";" else ","
        if (
            marks == ","
            and not self._sheet.query(f"SELECT 1 FROM {cells} WHERE contains(cell, ',') LIMIT 1").fetchall()
        ):
            return False
        evidence = f"SELECT place, {decimal_evidence('cell', marks)} FROM {cells} GROUP BY place ORDER BY place"
        found = self._sheet.query(evidence).fetchall()
        commas, points = sum(row[1] for row in found), sum(row[2] for row in found)
        doubtful = next((row for row in found if row[3]), None)
        if bool(commas) != bool(points) or doubtful is None:
            return bool(commas > points)
        raise MarketDataError(
            self._sheet.label,
            f"{doubtful[4]!r} could contain a decimal mark or a thousands separator, and no number in the file "
            "settles which",
            "Set data_reading to decimal=comma or decimal=point",
            column=self._sheet.names[doubtful[0]],
        )

    def _in_ns(self, times: NDArray[np.int64], rows: NDArray[np.int64] | None) -> NDArray[np.int64]:
        """Convert Unix times to nanoseconds, inferring their unit from their magnitude."""
        place = self._form.time
        name, kind = self._sheet.names[place], self._sheet.types[place]
        lowest, highest = int(times.min()), int(times.max())
        unit = unit_ns(lowest, highest)
        if unit == 1 or kind.startswith(("TIMESTAMP", "DATE")):
            return times
        if self._form.clock is not None or any(map(is_date, self._texts(place))):
            return times
        if unit is not None:
            if name == "ts_ns":
                self._said.append(f"the column ts_ns holds {_UNITS[unit]}")
            return times * unit
        middle = int(np.median(times))
        usual = unit_ns(middle, middle)
        if name == "ts_ns" and usual != 1:
            return times  # the column's name states the unit
        if usual is not None and _begins_earlier(times, EARLIEST_S * 10**9 // usual, _NS_PER_YEAR // usual):
            return times * usual
        extremes = int(times.argmin()), int(times.argmax())
        wrong = next((row for row in extremes if unit_ns(middle, int(times[row])) is None), extremes[0])
        as_others = f" in {_UNITS[usual]}, as the others are" if usual else ""
        problem = f"{times[wrong]} is not a time between 1980 and 2100{as_others}"
        row = Table(self._sheet.label, {}, rows).row(wrong)
        raise MarketDataError(self._sheet.label, problem, "Correct or remove the invalid row", row=row, column=name)

    def _check_empty(self, places: Sequence[int]) -> None:
        """Raise MarketDataError if a cell holds text that is neither a number nor a marker for a missing price."""
        if not places:
            return
        value = _number("cell", self._has_decimal_comma if self._sheet.is_text else None)
        wrong = self._fetch(
            [f"CASE WHEN {value} IS NULL THEN {_has_value('cell')} ELSE false END"], self._cells(places)
        )
        found = first_true(np.asarray(wrong[0], np.bool_))
        if found is not None:
            self._refuse_value(found // len(places), None, places[found % len(places)])

    def _check_letters(self, names: Iterable[str]) -> None:
        column = None if self._form.instrument is None else self._sheet.names[self._form.instrument]
        for name in names:
            if len(name) > VALUE_BYTES_MAX:
                raise _too_long(column)
            if not self._sheet.letters_known and not name.isascii():
                problem = f"{name!r} may be another name: the file is in an old code page, not in UTF-8"
                raise Unrecognised(problem, "Save the file as UTF-8", column)
            if any(ord(letter) < ord(" ") for letter in name):
                raise Unrecognised(f"the instrument name {name!r} has a control character", "Correct it", column)

    def _refuse_value(self, index: int, rows: NDArray[np.int64] | None, place: int) -> NoReturn:
        row = index if rows is None else int(rows[index])
        found = self._sheet.query(
            f"SELECT CAST({self._sheet.identifiers[place]} AS VARCHAR) FROM {{}} LIMIT 1 OFFSET {row}"
        ).fetchone()
        if found is None or found[0] is None or not str(found[0]).strip():
            problem = "the value is missing"
        else:
            wanted = "a date such as 2024-12-31" if place == self._form.time else "a number"
            problem = f"{found[0]!r:.100} is not {wanted}"
        name = self._sheet.names[place]
        raise MarketDataError(self._sheet.label, problem, "Correct or remove the invalid row", row=row + 1, column=name)

    def _check_no_value_beyond(self) -> None:
        """Refuse a row with an extra separator, as in an unquoted 1,234.50, which would shift its values."""
        beyond = self._sheet.beyond
        if beyond is None:
            return
        count = self._sheet.query(f"SELECT count(*) FROM {{}} WHERE {beyond} <> ''").fetchone()
        if not count or not count[0]:
            return
        values = self._sheet.query(f"SELECT coalesce({beyond}, '') <> '' AS beyond FROM {{}}").fetchnumpy()["beyond"]
        found = first_true(np.asarray(values, dtype=np.bool_))
        if found is not None:
            problem = f"the row has more values than the header's {len(self._sheet.names)} columns"
            raise MarketDataError(self._sheet.label, problem, "Correct or remove the invalid row", row=found + 1)


def _begins_earlier(times: NDArray[np.int64], bound: int, year: int) -> bool:
    """Return whether some times precede `bound` and lie within a year of the later times, so are not outliers."""
    early = times < bound
    return bool(early.any() and times[~early].min() - times[early].max() < year)


def _has_gaps(columns: Sequence[Any]) -> bool:
    return any(np.ma.getmaskarray(column).any() for column in columns)


def _ns(time: datetime) -> int:
    return round(time.timestamp() * 10**6) * 1000


def _first_number(texts: Sequence[str]) -> float:
    try:
        return float(texts[0]) if texts else 0.0
    except ValueError:
        return 0.0


def _too_long(column: str | None) -> Unrecognised:
    return Unrecognised(f"a value is longer than the limit of {VALUE_BYTES_MAX:,} characters", "Correct it", column)


def _code(text: str, names: Sequence[str]) -> str:
    """Return SQL for the index of `text` in `names`."""
    return (
        f"enum_code(TRY_CAST({text} AS ENUM({', '.join(map(literal, names))})))" if names else "CAST(NULL AS INTEGER)"
    )


def _has_value(column: str) -> str:
    return f"lower(trim(coalesce(CAST({column} AS VARCHAR), ''))) NOT IN ({', '.join(map(literal, NO_VALUE))})"


def _number(column: str, comma: bool | None) -> str:
    """Return SQL that parses a number. NaN and infinity are parsed here and refused later.

    `comma` is whether the decimal mark is a comma; None accepts only SQL's own number syntax.
    """
    plain = f"TRY_CAST({column} AS DOUBLE)"
    if comma is None:
        return plain
    special = f"CASE WHEN lower(trim({column})) IN ('nan', 'inf', '-inf') THEN TRY_CAST(trim({column}) AS DOUBLE) END"
    spelled = f"{number(column, comma=comma)}, {special}"
    return f"coalesce({spelled})" if comma else f"coalesce({plain}, {spelled})"
