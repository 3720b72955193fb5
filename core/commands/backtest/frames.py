"""Saves a pandas or Polars DataFrame for the file reader, so that it gets the same layouts and checks as a file."""

from __future__ import annotations

import re
from contextlib import suppress
from numbers import Number
from pathlib import Path
from typing import Any, Final, NamedTuple

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.files.recognise import is_date
from core.market.sql import connect, identifier, literal, output_file
from core.session.settings import ConfigError

_SAMPLE_ROWS: Final = 200
_NUMBER_AS_TEXT: Final = re.compile(r"[\W\d]*\d[\W\d]*")
_NAMED_ZONE: Final = re.compile(r"UTC|\w+/[\w/+-]+")


class _Column(NamedTuple):
    name: str
    values: NDArray[Any]
    zone: str = ""
    """The time zone of a column of times, whose `values` are then in UTC."""


def save_frame(frame: Any, folder: Path) -> Path:
    """Write `frame` into `folder` as Parquet, and return the file. Raises ConfigError for any other object.

    A frame that needs parsing, as for prices like `$1,234.50`, is written as CSV instead.
    """
    is_polars = hasattr(frame, "write_csv")
    if not (is_polars or hasattr(frame, "to_csv")):
        raise ConfigError(f"data must be a path or a pandas or Polars DataFrame, not a {type(frame).__name__} object")
    if is_polars:
        columns = list(map(_polars_column, frame.get_columns()))
    else:
        frame = _with_names(frame)
        columns = _pandas_columns(frame)
    if _is_typed(columns):
        with suppress(duckdb.Error):  # a type that DuckDB does not know
            return _write_parquet(columns, folder / "data.parquet")
    file = folder / "data.csv"
    if is_polars:
        frame.write_csv(file)
    else:
        frame.to_csv(file, index=frame.index.names != [None])
    return file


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


def _write_parquet(columns: list[_Column], file: Path) -> Path:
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
    # The reader finds the zone where pandas notes it.
    zone = next((each.zone for each in columns if each.zone), "")
    notes = literal(f'{{"timezone": "{zone}"}}')
    options = f"FORMAT parquet, COMPRESSION uncompressed, DICTIONARY_SIZE_LIMIT 0, KV_METADATA {{pandas: {notes}}}"
    with connect(writes=[file], config={"threads": 1}) as connection:
        connection.register("frame", arrays)
        connection.execute(f"COPY (SELECT {', '.join(selected)} FROM frame) TO {output_file(file)} ({options})")
    return file
