"""Converts a price table that is larger than memory into a memory-mapped array of closes by instrument.

DuckDB sorts the recording by instrument and time within a memory limit, spilling to disk. The instruments are then
validated, rounded to ticks and written one at a time. The values equal those from `core.market.load.load_market`.
"""

from __future__ import annotations

import hashlib
import json
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import reduce
from pathlib import Path
from typing import Any, Final

import duckdb
import numpy as np
from numpy.typing import NDArray

from core.market.files.limits import check_instruments
from core.market.files.table import Kind, Source, Table, first_true, open_source
from core.market.layout import STEPS_LEAST, layout_of
from core.market.sql import connect, input_file, output_file
from core.market.units import PriceRange, tick_sizes_for
from core.model.market.errors import ROW_REMEDY, MarketDataError
from core.model.market.spec import scaled

SORT_BYTES_MAX: Final = 256_000_000
"""Memory limit of the sort; the excess spills to disk."""
CLOSES: Final = "closes.npy"
_ABOUT: Final = "about.json"


@dataclass(frozen=True, slots=True, eq=False)
class Partitions:
    """The closing prices from which the pattern library is built, stored on disk. They are a recording's first rows."""

    closes: NDArray[np.float64]
    """Closes in the quote currency, [instruments, rows]; memory-mapped and read-only."""
    digest: str
    """Truncated SHA-256 of the shape and the closes; equal on all machines that have the same recording."""
    symbols: tuple[str, ...]
    span_ns: tuple[int, int]
    """Unix time of the first and of the last row."""


def write_partitions(
    closes: NDArray[np.float64], symbols: Sequence[str], span_ns: tuple[int, int], folder: Path
) -> None:
    """Write in-memory closes, [instruments, rows], as partitions into an empty folder. Raises OSError."""
    out = _new_file(folder, *closes.shape)
    out[:] = closes
    _finish(out, symbols, span_ns, folder)


def open_partitions(folder: Path) -> Partitions:
    """Open the output of `write_partitions` or `partition_panel`. Raises OSError or ValueError if it is invalid."""
    about = json.loads((folder / _ABOUT).read_text(encoding="utf-8"))
    first_ns, last_ns = about["span_ns"]
    closes = np.load(folder / CLOSES, mmap_mode="r")
    return Partitions(closes, str(about["digest"]), tuple(about["symbols"]), (int(first_ns), int(last_ns)))


def partition_panel(path: Path, time: str, folder: Path) -> None:
    """Read the price table at `path`, and write the closes that the pattern library needs to the empty `folder`.

    The closes are grouped by instrument. `time` names the time column, and the rows may be in any order. Raises
    MarketDataError for invalid data, like `load_market`, or OSError.
    """
    config = {"memory_limit": f"{SORT_BYTES_MAX // 1_000_000}MB", "preserve_insertion_order": False, "threads": 1}
    with (
        tempfile.TemporaryDirectory(dir=folder) as spill,
        connect(reads=[path], scratch=Path(spill), config=config) as connection,
    ):
        panel = _Panel(open_source(connection, path), time, Path(spill) / "sorted.parquet")
        _write(panel, folder)


class _Panel:
    """Sorts a price table by instrument and time into a temporary file, then reads one instrument at a time."""

    def __init__(self, source: Source, time: str, sorted_file: Path) -> None:
        self.path = source.path
        self._connection = source.connection
        kinds = {time: Kind.DATE if time == "date" else Kind.INTEGER, "instrument": Kind.TEXT, "close": Kind.FLOAT}
        columns = source.expressions(kinds).values()
        named = ", ".join(f"{sql} AS {name}" for sql, name in zip(columns, ("t", "instrument", "close"), strict=True))
        if source.beyond is not None:
            found = source.query(f"SELECT count(*) FROM {{}} WHERE {source.beyond} IS NOT NULL").fetchone()
            if found and found[0]:
                problem = f"{found[0]} rows have more values than the header has columns"
                raise MarketDataError(self.path, problem, "Correct them")
        source.query(f"CREATE TEMP VIEW panel AS SELECT {named} FROM {{}}", literal=True)
        self._run(f"COPY (SELECT * FROM panel ORDER BY instrument, t) TO {output_file(sorted_file)} (FORMAT parquet)")
        self._sorted = f"read_parquet({input_file(sorted_file)})"
        self._check_values(time)
        names = self._run(f"SELECT DISTINCT instrument FROM {self._sorted} ORDER BY instrument").fetchall()
        check_instruments(str(self.path), len(names))
        self.symbols: tuple[str, ...] = tuple(name for (name,) in names)
        self._times = ""

    def _run(self, sql: str, *values: object) -> duckdb.DuckDBPyConnection:
        try:
            return self._connection.execute(sql, list(values))
        except duckdb.Error as error:
            said = " ".join(str(error).split())[:300]
            remedy = "Correct the file, or free some disk space"
            raise MarketDataError(self.path, f"the data cannot be read or sorted: {said}", remedy) from error

    def _check_values(self, time: str) -> None:
        for name, column in ((time, "t"), ("instrument", "instrument"), ("close", "close")):
            missing = self._run(f"SELECT count(*) FROM {self._sorted} WHERE {column} IS NULL").fetchone()
            if missing and missing[0]:
                problem = f"{missing[0]} values are missing or have the wrong type"
                raise MarketDataError(self.path, problem, "Correct or remove the invalid rows", column=name)
        bad = self._run(
            f"SELECT instrument, t, close FROM {self._sorted} WHERE NOT (close > 0 AND isfinite(close)) LIMIT 1"
        ).fetchone()
        if bad:
            problem = f"{bad[2]} of {bad[0]} at {bad[1]} is not a finite number above 0"
            raise MarketDataError(self.path, problem, ROW_REMEDY, column="close")

    def keep_shared_times(self) -> None:
        """Make `each` yield only the timestamps that all instruments have, since trading replays only those."""
        shared = f"SELECT t FROM {self._sorted} GROUP BY t HAVING count(*) = {len(self.symbols)}"
        self._run(f"CREATE TEMP TABLE shared AS {shared}")
        self._times = "AND t IN (FROM shared)"

    def each(self) -> Iterator[tuple[str, NDArray[np.int64], NDArray[np.float64]]]:
        """Yield each instrument's name, sorted timestamps and closes, in order of name."""
        for name in self.symbols:
            sql = f"SELECT t, close FROM {self._sorted} WHERE instrument = ? {self._times} ORDER BY t"
            columns: dict[str, Any] = self._run(sql, name).fetchnumpy()
            yield name, np.asarray(columns["t"], np.int64), np.asarray(columns["close"], np.float64)


def _write(panel: _Panel, folder: Path) -> None:
    if not panel.symbols:
        raise MarketDataError(panel.path, "there are no rows", "Give a market data file that has rows")
    ranges: list[PriceRange] = []
    times, complete = np.empty(0, np.int64), True
    for name, t, closes in panel.each():
        twice = first_true(t[1:] == t[:-1])
        if twice is not None:
            problem = f"instrument {name} has two rows with the timestamp {t[twice]}"
            raise MarketDataError(panel.path, problem, "Remove one of the duplicate rows")
        complete &= not ranges or np.array_equal(t, times)
        times = t
        ranges.append(PriceRange.of(closes))
    if not complete:
        panel.keep_shared_times()
        _, times, _ = next(panel.each())
    if len(times) < STEPS_LEAST:
        problem = f"{len(times)} steps are too few: the pattern library and the warm-up need {STEPS_LEAST}"
        raise MarketDataError(panel.path, problem, "Give a longer recording")
    ticks = tick_sizes_for(reduce(PriceRange.with_other, ranges), lambda: ranges, len(ranges))
    rows = layout_of(len(times)).library_rows
    out = _new_file(folder, len(panel.symbols), rows)
    for place, (_, _, closes) in enumerate(panel.each()):
        counts = Table(str(panel.path), {"close": closes}).units("close", ticks[place])
        out[place] = scaled(counts[:rows], ticks[place])
    _finish(out, panel.symbols, (int(times[0]), int(times[rows - 1])), folder)


def _new_file(folder: Path, instruments: int, rows: int) -> Any:
    return np.lib.format.open_memmap(folder / CLOSES, mode="w+", dtype=np.float64, shape=(instruments, rows))


def _finish(out: Any, symbols: Sequence[str], span_ns: tuple[int, int], folder: Path) -> None:
    digest = hashlib.sha256(repr(out.shape).encode())
    for row in out:
        digest.update(np.ascontiguousarray(row).tobytes())
    out.flush()
    about = {"digest": digest.hexdigest()[:32], "symbols": list(symbols), "span_ns": list(span_ns)}
    (folder / _ABOUT).write_text(json.dumps(about), encoding="utf-8")
