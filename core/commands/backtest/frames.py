"""Gives a pandas or Polars DataFrame to the file reader, so that it gets the same layouts and checks as a file."""

from __future__ import annotations

import re
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from numbers import Number
from pathlib import Path
from typing import Any, Final, NamedTuple

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.files.recognise import is_date
from core.market.files.sheet import Sheet, typed_sheet
from core.market.sql import connect, identifier
from core.session.settings import ConfigError

FRAME_LABEL: Final = "the DataFrame"
_SAMPLE_ROWS: Final = 200
_NUMBER_AS_TEXT: Final = re.compile(r"[\W\d]*\d[\W\d]*")
_NAMED_ZONE: Final = re.compile(r"UTC|\w+/[\w/+-]+")


class _Column(NamedTuple):
    name: str
    values: NDArray[Any]
    zone: str = ""
    """The time zone of a column of times, whose `values` are then in UTC."""


@contextmanager
def opened_frame(frame: Any) -> Iterator[Sheet | Path]:
    """Yield `frame` as a source for `load_market`. Raises ConfigError for any other object.

    A frame that needs parsing, as for prices like `$1,234.50`, is written to a temporary CSV file.
    """
    is_polars = hasattr(frame, "write_csv")
    if not (is_polars or hasattr(frame, "to_csv")):
        raise ConfigError(f"data must be a path or a pandas or Polars DataFrame, not a {type(frame).__name__} object")
    if is_polars:
        columns = list(map(_polars_column, frame.get_columns()))
    else:
        frame = _with_names(frame)
        columns = _pandas_columns(frame)
    connection = _connection(threading.get_ident())
    if _is_typed(columns) and _create_table(connection, columns):
        try:
            zone = next((each.zone for each in columns if each.zone), "")
            yield typed_sheet(connection, FRAME_LABEL, "frame", zone=zone)
        finally:
            connection.execute("DROP TABLE frame")
        return
    with tempfile.TemporaryDirectory(prefix="tradetui-backtest-") as folder:
        file = Path(folder).resolve() / "data.csv"
        if is_polars:
            frame.write_csv(file)
        else:
            frame.to_csv(file, index=frame.index.names != [None])
        yield file


@lru_cache(maxsize=1)  # Opening a database takes longer than reading most frames.
def _connection(thread_id: int) -> duckdb.DuckDBPyConnection:
    """Return an empty database for one thread. It starts no threads, so the process can still fork."""
    return connect(config={"threads": 1})


def _with_names(frame: Any) -> Any:
    """Return a pandas DataFrame whose index has names, unless it holds only row numbers, which are not data."""
    if frame.ndim == 1:
        frame = frame.to_frame("close")
    index = frame.index
    if index.nlevels == 1 and index.name is None and index.dtype.kind in "iu":
        return frame
    levels = [index.get_level_values(at) for at in range(index.nlevels)]
    return frame.rename_axis(index=[_level_name(level, len(levels)) for level in levels])


def _level_name(level: Any, levels: int) -> Any:
    """Return a name for a level of a pandas index. `pandas.concat({"A": a, "B": b})` leaves the levels unnamed."""
    if level.name is not None:
        return level.name
    return "date" if levels == 1 or level.inferred_type in ("datetime64", "datetime", "date", "period") else "symbol"


def _pandas_columns(frame: Any) -> list[_Column]:
    names = frame.index.names
    levels = [(name, frame.index.get_level_values(at).to_series()) for at, name in enumerate(names) if name is not None]
    return [_pandas_column(str(name), series) for name, series in (*levels, *frame.items())]


def _pandas_column(name: str, series: Any) -> _Column:
    if (zone := getattr(series.dtype, "tz", None)) is not None:
        return _Column(name, series.dt.tz_convert(None).to_numpy(), str(zone))
    if isinstance(series.dtype, np.dtype) and not series.dtype.hasobject:
        return _Column(name, series.to_numpy())
    if series.dtype.kind in "biuf":  # a type with pandas' own marker for a missing value
        return _Column(name, series.to_numpy(np.float64, na_value=np.nan) if series.hasnans else np.asarray(series))
    return _Column(name, series.to_numpy(object, na_value=None))


def _polars_column(series: Any) -> _Column:
    return _Column(series.name, series.to_numpy(), getattr(series.dtype, "time_zone", None) or "")


def _is_typed(columns: list[_Column]) -> bool:
    """Return whether the columns' names are distinct, their zones have names, and all numbers have a numeric type."""
    names = {each.name.lower() for each in columns}
    if not columns or len(names - {""}) < len(columns):  # DuckDB would rename such columns.
        return False
    for _, values, zone in columns:
        if zone and not _NAMED_ZONE.fullmatch(zone):
            return False
        sample = values[:_SAMPLE_ROWS].tolist() if values.dtype.hasobject else []
        for value in sample:
            is_number = isinstance(value, str) and _NUMBER_AS_TEXT.fullmatch(value) and not is_date(value)
            if is_number or isinstance(value, Number) or getattr(value, "tzinfo", None):
                return False
    return True


def _create_table(connection: duckdb.DuckDBPyConnection, columns: list[_Column]) -> bool:
    """Copy the columns to the table `frame`. Return False if DuckDB does not know one of their types."""
    arrays = {}
    selected = []
    for at, (name, values, zone) in enumerate(columns):
        column = f"c{at}"
        arrays[column] = np.ascontiguousarray(values.astype("datetime64[ns]") if values.dtype.kind == "M" else values)
        if zone:
            column = f"make_timestamptz(epoch_us({column}))"
        elif values.dtype == np.float32:  # 100.1 must not become 100.09999847.
            column = f"{column}::VARCHAR::DOUBLE"
        selected.append(f"{column} AS {identifier(name)}")
    try:
        connection.register("arrays", arrays)
        connection.execute(f"CREATE OR REPLACE TABLE frame AS SELECT {', '.join(selected)} FROM arrays")
    except duckdb.Error:
        return False
    finally:
        connection.unregister("arrays")
    return True
