"""Reads and validates a recording's columns with DuckDB. Errors name the file, row and column."""

from __future__ import annotations

import csv
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any, Final, NoReturn

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.files.limits import LINE_BYTES_MAX, UnpackBudget, check_columns, check_readable
from core.market.files.recognise import DUPLICATE_COLUMNS
from core.market.files.sheet import check_parquet_size
from core.market.sql import file_pattern, identifier, input_file, with_table
from core.model.market.errors import ROW_REMEDY, MarketDataError, cannot_read

FORMATS: Final = (".parquet", ".csv")
_CSV_FORMAT: Final = "delim = ',', quote = '\"', escape = '\"', null_padding = true"
_MOST_UNITS: Final = 1 << 53
"""Maximum number of ticks or lots, so that they stay exact in float64."""


class Kind(Enum):
    """How a column is read. The value is an SQL template for the quoted column name."""

    INTEGER = "TRY_CAST({} AS BIGINT)"
    FLOAT = "TRY_CAST({} AS DOUBLE)"
    TEXT = "CAST({} AS VARCHAR)"
    DATE = "epoch_ns(TRY_CAST({} AS TIMESTAMP_NS))"
    """Converts a date to the Unix time of its midnight UTC, in nanoseconds."""


_EXPECTED: Final = {
    Kind.INTEGER: "a whole number",
    Kind.FLOAT: "a number",
    Kind.TEXT: "a text",
    Kind.DATE: "a date such as 2024-12-31",
}


@dataclass(frozen=True, slots=True, eq=False)
class Table:
    """The columns of one file, in file order, with no missing values."""

    file: str
    columns: dict[str, NDArray[Any]]
    rows: NDArray[np.int64] | None = None
    """The 0-based row in the file of each table row; None if no rows were skipped or reordered."""

    def __getitem__(self, column: str) -> NDArray[Any]:
        return self.columns[column]

    def __len__(self) -> int:
        return len(next(iter(self.columns.values())))

    def refuse(self, index: int, column: str, problem: str, remedy: str) -> NoReturn:
        raise MarketDataError(self.file, problem, remedy, row=self.row(index), column=column)

    def row(self, index: int) -> int:
        """Return the 1-based file row number of the row at `index`."""
        return index + 1 if self.rows is None else int(self.rows[index]) + 1

    def check_sorted(self, column: str) -> None:
        """Raise MarketDataError if a time is earlier than the previous one. Equal times are allowed."""
        values = self[column]
        found = first_true(values[1:] < values[:-1])
        if found is not None:
            self.refuse(found + 1, column, "time goes back from the row before", "Sort the file by time")

    def check_above(self, column: str, *, zero_allowed: bool = False) -> None:
        values = self[column]
        good = np.isfinite(values) & ((values >= 0.0) if zero_allowed else (values > 0.0))
        found = first_true(~good)
        if found is not None:
            wanted = "0 or a finite number above" if zero_allowed else "a finite number above 0"
            self.refuse(found, column, f"{values[found]} is not {wanted}", ROW_REMEDY)

    def check_one_of(self, column: str, allowed: tuple[int, ...]) -> None:
        found = first_true(~np.isin(self[column], allowed))
        if found is not None:
            wanted = " or ".join(map(str, allowed))
            self.refuse(found, column, f"{self[column][found]} is not {wanted}", ROW_REMEDY)

    def check_unique(self, column: str, keys: NDArray[np.int64], what: str) -> None:
        """Raise MarketDataError if `keys` (int64 [rows]) has a duplicate. `what` names the key in the message."""
        found = first_repeat(keys)
        if found is not None:
            later, earlier = found
            problem = f"duplicate {what}, first seen in row {self.row(earlier)}"
            self.refuse(later, column, problem, "Remove one of the duplicate rows")

    def units(self, column: str, unit: float | NDArray[np.float64]) -> NDArray[np.int64]:
        """Convert a price column to ticks, or a quantity column to lots: int64 [rows].

        `unit` is a scalar or has one value per row. Raises MarketDataError for a positive value that rounds to 0, or
        for a count above 2^53.
        """
        values = self[column]
        counts = values * np.rint(1.0 / unit) if np.all(unit <= 1.0) else values / unit
        np.rint(counts, out=counts)
        found = first_true(((counts < 1.0) & (values > 0.0)) | (counts > _MOST_UNITS))
        if found is not None:
            problem = f"{values[found]} cannot be counted in units of {np.broadcast_to(unit, values.shape)[found]:g}"
            self.refuse(
                found, column, problem, "The values of this column differ too much in size; rescale or split them"
            )
        return counts.astype(np.int64)

    def lots(self, column: str, lot_size: float) -> NDArray[np.int64]:
        """Convert a quantity column to lots, int64 [rows]. A positive quantity below one lot counts as one lot."""
        values = self[column]
        some = Table(self.file, {column: np.where(values > 0.0, np.maximum(values, lot_size), values)}, self.rows)
        return some.units(column, lot_size)


def first_true(mask: NDArray[np.bool_]) -> int | None:
    if not mask.size:
        return None
    index = int(np.argmax(mask))
    return index if mask[index] else None


def first_repeat(keys: NDArray[np.int64]) -> tuple[int, int] | None:
    """Return (index of the first repeated key, index of its previous occurrence), or None if all keys differ."""
    order = np.argsort(keys, kind="stable")
    repeats = np.flatnonzero(keys[order[1:]] == keys[order[:-1]])
    if not repeats.size:
        return None
    pick = repeats[np.argmin(order[repeats + 1])]
    return int(order[pick + 1]), int(order[pick])


def column_names(connection: duckdb.DuckDBPyConnection, path: Path) -> list[str]:
    return list(open_source(connection, path).columns)


def read_table(connection: duckdb.DuckDBPyConnection, path: Path, kinds: dict[str, Kind]) -> Table:
    """Read the named columns of a Parquet or CSV file, in file order.

    Raises MarketDataError for a missing column, an unreadable file, no rows, a row with more values than columns, or a
    value that is missing or has the wrong type.
    """
    source = open_source(connection, path)
    selected = ", ".join(f"{sql} AS {identifier(name)}" for name, sql in source.expressions(kinds).items())
    table = Table(str(path), dict(source.query(f"SELECT {selected} FROM {{}}").fetchnumpy()))
    if not len(table):
        raise MarketDataError(path, "the file has no rows", "Give a market data file that has rows")
    if source.beyond is not None:
        _check_no_value_beyond(source, source.beyond)
    for name, kind in kinds.items():
        found = first_true(np.ma.getmaskarray(table[name]))
        if found is not None:
            text = source.query(f"SELECT {source.columns[name]} FROM {{}} LIMIT 1 OFFSET {found}").fetchone()
            value = (
                "the value is missing" if text is None or text[0] is None else f"{text[0]!r} is not {_EXPECTED[kind]}"
            )
            table.refuse(found, name, value, ROW_REMEDY)
    return Table(table.file, {name: np.ma.getdata(values) for name, values in table.columns.items()})


@dataclass(frozen=True, slots=True)
class Source:
    """A file that can be queried with SQL; created by `open_source`."""

    connection: duckdb.DuckDBPyConnection
    path: Path
    scan: str
    columns: dict[str, str]
    beyond: str | None
    """Identifier of an extra column that catches CSV values beyond the header's columns."""

    def expressions(self, kinds: dict[str, Kind]) -> dict[str, str]:
        """Return the SQL that reads each named column. Raises MarketDataError for a missing column."""
        for name in kinds:
            if name not in self.columns:
                problem = f"the column is missing; the file has {', '.join(self.columns)}"
                remedy = "Add the missing column to the file, or rename an existing one"
                raise MarketDataError(self.path, problem, remedy, column=name)
        return {name: kind.value.format(self.columns[name]) for name, kind in kinds.items()}

    def query(self, sql: str, *, literal: bool = False) -> duckdb.DuckDBPyConnection:
        """Run `sql` with {} standing for the file. Raises MarketDataError.

        If `literal` is set, the path is quoted into the SQL text, for statements that accept no parameters.
        """
        if not literal:
            return _query(self.connection, self.path, with_table(sql, self.scan))
        scan = self.scan.replace("?", input_file(self.path), 1)  # safe: the scan contains no column name
        return _query(self.connection, self.path, with_table(sql, scan), with_path=False)


def open_source(connection: duckdb.DuckDBPyConnection, path: Path) -> Source:
    """Open a file for SQL queries. Raises MarketDataError unless it is a readable Parquet or CSV file."""
    if path.suffix.lower() not in FORMATS:
        raise MarketDataError(path, "the file is neither .parquet nor .csv", "Convert it")
    check_readable(path)
    if path.suffix.lower() == ".parquet":
        described = _query(connection, path, "SELECT * FROM read_parquet(?) LIMIT 0").description or ()
        names = [str(row[0]) for row in described]
        check_columns(path, len(names))
        check_parquet_size(connection, path, UnpackBudget(path.stat().st_size))
        return Source(connection, path, "read_parquet(?)", {name: identifier(name) for name in names}, None)
    # Declare the columns by position, because SQL names are case-insensitive, and as text, because a wrongly guessed
    # type would fail without naming the row.
    names = _csv_header(path)
    check_columns(path, len(names))
    identifiers = [f"c{index}" for index in range(len(names) + 1)]
    struct = ", ".join(f"{column}: 'VARCHAR'" for column in identifiers)
    scan = f"read_csv(?, columns = {{{struct}}}, auto_detect = false, header = true, {_CSV_FORMAT})"
    columns = dict(zip(names, identifiers, strict=False))
    if len(columns) < len(names):
        twice = next(name for index, name in enumerate(names) if name in names[:index])
        raise MarketDataError(path, *DUPLICATE_COLUMNS, column=twice)
    return Source(connection, path, scan, columns, beyond=identifiers[-1])


def _csv_header(path: Path) -> list[str]:
    try:
        with path.open(encoding="utf-8-sig", newline="") as file:
            return next(csv.reader(iter(lambda: file.readline(LINE_BYTES_MAX), "")), [])
    except (UnicodeDecodeError, csv.Error) as error:
        raise cannot_read(path, error, "Give a CSV in UTF-8") from error


def _check_no_value_beyond(source: Source, beyond: str) -> None:
    """Refuse a row with an extra comma, as in an unquoted 1,234.50, which would shift values between columns."""
    places = source.query(f"SELECT {beyond} IS NOT NULL AS beyond FROM {{}}").fetchnumpy()["beyond"]
    found = first_true(np.asarray(places, dtype=np.bool_))
    if found is not None:
        problem = f"the row has more values than the header's {len(source.columns)} columns"
        raise MarketDataError(source.path, problem, ROW_REMEDY, row=found + 1)


def _query(
    connection: duckdb.DuckDBPyConnection, path: Path, sql: str, *, with_path: bool = True
) -> duckdb.DuckDBPyConnection:
    try:
        return connection.execute(sql, [file_pattern(path)] if with_path else [])
    except (duckdb.Error, UnicodeDecodeError) as error:
        raise cannot_read(path, str(error).splitlines()[0]) from error
