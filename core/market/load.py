"""Loads a bundled recording by name, or the user's own by path, and validates all of it before any is used."""

from __future__ import annotations

import hashlib
import re
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import duckdb

from core.market.choices import EXACT, NOTHING_WANTED, Choices, Wanted, parse_choices
from core.market.events import MarketData
from core.market.files.calendars import named
from core.market.files.capture import capture_part, load_capture
from core.market.files.folder import check_skipped, files_in, with_parts_joined
from core.market.files.levels import with_column_levels
from core.market.files.limits import UnpackBudget
from core.market.files.panel import load_panel, panel_of
from core.market.files.prices import Prices
from core.market.files.reader import SPAN_REMEDY, is_exact_panel, read_prices
from core.market.files.recognise import SPLITS, is_other_instrument, plain_name
from core.market.files.recording import Recording
from core.market.files.sheet import FEATHER, Sheet, open_sheet, stem
from core.market.files.summary import paragraph, remarks
from core.market.files.table import FORMATS, column_names
from core.market.files.ticks import load_ticks, ticks_of
from core.market.files.wide import check_wide
from core.market.shipped import SHIPPED_MARKETS
from core.market.sql import connect
from core.model.cores import usable_memory_bytes
from core.model.market.errors import DamagedMarketDataError, MarketDataError
from core.model.market.spec import Instruments

DATA_DIRECTORY: Final = Path(__file__).parent / "data"
_BYTES_A_ROW: Final = 360
"""Memory needed per row if a swarm starts without forking: six processes read the recording at once, 60 bytes each."""
_PACKAGE: Final = "package"
_TABLE_FILE: Final = Path("data")
"""A table in memory has no name, so it is named as this file would be."""
_SHIPPED: Final[dict[str, tuple[str, Recording]]] = {
    "us-stocks": (
        "us_stocks_daily.parquet",
        Recording("us-stocks", _PACKAGE, tick_size=0.0001, lot_size=1.0, annualisation=252.0),
    ),
    "futures-ticks": (
        "futures_ticks.parquet",
        Recording("futures-ticks", _PACKAGE, tick_size=0.25, lot_size=1.0, symbol="ES"),
    ),
}


def load_market(
    source: str | Path | Sheet, traded: Instruments | None = None, reading: str = "", wanted: Wanted = NOTHING_WANTED
) -> MarketData:
    """Load a bundled market by name (`us-stocks`, `futures-ticks`), or the user's own by path or as a table.

    `traded` holds the instruments and units that a session has stored; if None, they are derived from the data.
    `reading` is the `data_reading` setting (see `core.market.choices`); `wanted` is `Settings.wanted_units`.

    A path names a file or a folder with timestamped prices (one file, or one per instrument), trades, or a capture's
    trades, quotes and depth, in files named like `spot_btcusdt_trades.parquet`. `core.market.files.recognise`
    identifies the columns.

    Raises MarketDataError for invalid data, naming the file, row and column, or if the data's symbols differ from
    `traded`.
    """
    as_released = wanted.as_released or (traded is not None and not wanted.for_trading)
    as_version_7 = wanted.as_version_7 or as_released
    if wanted.for_trading and reading.strip() != EXACT:
        reading = f"gaps=absent,{reading}"
    choices = replace(
        parse_choices(reading, as_version_8=wanted.as_version_8 or as_version_7),
        as_version_7=as_version_7,
        as_released=as_released,
        bars_need_close=wanted.bars_need_close,
    )
    wanted = replace(wanted, traded=traded, together=wanted.together or choices.exact)
    label = source.label if isinstance(source, Sheet) else source
    try:
        data = _load(source, wanted, choices)
    except (MemoryError, duckdb.OutOfMemoryException) as error:
        raise MarketDataError(label, "there is not enough memory for the market data's rows", SPAN_REMEDY) from error
    if traded is not None and data.spec.symbols != traded.symbols:
        problem = f"the market data holds {named(data.spec.symbols)}, the session trades {named(traded.symbols)}"
        raise MarketDataError(label, problem, "Restore the data that the session was created with")
    return data


def _load(source: str | Path | Sheet, wanted: Wanted, choices: Choices) -> MarketData:
    if isinstance(source, Sheet):
        recording = Recording(_TABLE_FILE.stem, source.label, wanted=wanted)
        prices = read_prices(source, choices, _rows_that_fit())
        return _assembled([prices], [_TABLE_FILE], recording, choices)
    if isinstance(source, str) and source in _SHIPPED:
        file, recording = _SHIPPED[source]
        verify_checksum(DATA_DIRECTORY / file)
        with connect(reads=[DATA_DIRECTORY / file]) as connection:
            return _load_file(connection, DATA_DIRECTORY / file, replace(recording, wanted=wanted))
    path, files = _files_of(source, choices)
    recording = Recording(stem(path) if path.is_file() else path.resolve().name, str(path), wanted=wanted)
    with (
        tempfile.TemporaryDirectory(prefix="tradetui-data-") as scratch,
        connect(reads=files, scratch=Path(scratch)) as connection,
    ):
        if _is_capture(connection, files, Path(scratch)):
            return load_capture(connection, files, replace(recording, wanted=replace(wanted, fine_ticks=False)))
        if choices.exact:
            return _load_file(connection, _only(path, files), recording)
        return _load_recognised(connection, files, recording, choices, Path(scratch))


def _rows_that_fit() -> int:
    return usable_memory_bytes() // _BYTES_A_ROW


def _load_recognised(
    connection: duckdb.DuckDBPyConnection, files: list[Path], recording: Recording, choices: Choices, scratch: Path
) -> MarketData:
    traded = recording.wanted.traded
    # No row limit for an existing session: it may be reopened on a machine with less memory, and by a single process.
    rows_most = _rows_that_fit() if traded is None else sys.maxsize
    budget = UnpackBudget(sum(file.stat().st_size for file in files), stored=traded is not None)
    if choices.as_released and traded and not choices.layout and set(traded.symbols) <= set(map(_symbol_of, files)):
        # Earlier releases read a wide table with the ticker C as one instrument, named after the file.
        choices = replace(choices, layout="long")
    if traded is None:
        _refuse_mixed_downloads(files)
    source = Path(recording.source)
    skipped = check_skipped(source, files, choices) if recording.wanted.may_refuse and source.is_dir() else ()
    # Earlier releases read each column of a Parquet table with two column levels as an instrument.
    has_levels = traded is None or not traded.symbols[0].startswith("('")
    read: list[Prices] = []
    for file in files:
        with tempfile.TemporaryDirectory(dir=scratch) as copies:
            sheet = open_sheet(connection, file, Path(copies), budget)
            sheet = with_column_levels(sheet, choices) if has_levels and choices.as_released else sheet
            prices = read_prices(sheet, choices, rows_most, is_stored=traded is not None)
        read.append(prices)
        rows_most -= len(prices.table)
    return _assembled(read, files, recording, choices, skipped)


def _assembled(
    read: list[Prices], files: list[Path], recording: Recording, choices: Choices, skipped: Sequence[str] = ()
) -> MarketData:
    """Check the rows that were `read` from `files`, and merge them. `skipped` has the notices of unread files."""
    may_refuse = recording.wanted.may_refuse
    if len(files) > 1 and all(len(each.symbols) <= 1 for each in read):
        # Each file names its instrument; a column such as `Security` may say `Common Stock` in all of them.
        read = [replace(each, instrument=None) if is_other_instrument(each.instrument) else each for each in read]
    for at, (file, prices) in enumerate(zip(files, read, strict=True)):
        if may_refuse:
            check_wide(prices, choices, is_only_file=len(files) == 1)
        if prices.instrument is None:
            read[at] = replace(prices, symbols=(stem(file).upper() if prices.time == "ts_ns" else _symbol_of(file),))
        if (prices.quantity is None) != (read[0].quantity is None):
            problem = f"the file holds a {prices.kind.value}, but {files[0].name} holds a {read[0].kind.value}"
            raise MarketDataError(file, problem, "Give the path of a single market data file")
    read = with_parts_joined(Path(recording.source), read, choices, may_refuse=may_refuse)
    if read[0].quantity is not None:
        data = ticks_of(read, recording, choices)
        said = data.remarks
    else:
        data, said = panel_of(read, recording, choices)
    said = (*skipped, *said)
    return replace(data, understood=paragraph(data, read, said), remarks=remarks(data, read, said))


def _refuse_mixed_downloads(files: list[Path]) -> None:
    """Refuse several series of one pair. freqtrade puts all timeframes, mark prices and funding rates in one folder."""
    seen: dict[str, Path] = {}
    for file in files:
        found = re.fullmatch(r"([A-Z0-9]+(?:_[A-Z0-9]+)+)-(\d+[a-zA-Z]+|trades)(-[a-z_]+)?", stem(file))
        if found and (other := seen.setdefault(found[1], file)) != file:
            problem = f"{other.name} and {file.name} are different series of one pair"
            remedy = f"Give one of these files, or leave one out with without={file.name} in data_reading"
            raise MarketDataError(file.parent, problem, remedy)


def _symbol_of(file: Path) -> str:
    """Return the symbol in a file's name, without the suffixes that Binance's archives and freqtrade add."""
    name = stem(file)
    archived = re.fullmatch(r"([A-Z0-9]+)-(\d+[a-zA-Z]+|trades|aggTrades)-\d{4}-\d{2}(-\d{2})?", name)
    if archived is None and {".json", FEATHER} & set(file.suffixes):
        archived = re.fullmatch(r"([A-Z0-9]+(?:_[A-Z0-9]+)+)-(\d+[a-zA-Z]+|trades)(-futures)?", name)
    return archived[1] if archived else name.upper()


def market_files(source: str | Path) -> list[Path]:
    return _files_of(source, Choices())[1]


def panel_file(connection: duckdb.DuckDBPyConnection, source: str | Path) -> tuple[Path, str] | None:
    """Return the file and the name of its time column if `source` is one plain table of closes; otherwise None.

    Raises MarketDataError like `load_market`.
    """
    files = market_files(source)
    if len(files) > 1 or files[0].suffix.lower() not in FORMATS:
        return None
    with tempfile.TemporaryDirectory(prefix="tradetui-data-") as scratch:
        if _is_capture(connection, files, Path(scratch)):
            return None
        sheet = open_sheet(connection, files[0], Path(scratch))
    time = _time_column(set(sheet.names))
    if (
        sheet.file != files[0]
        or any(plain_name(name) in SPLITS for name in sheet.names)
        or not is_exact_panel(sheet, time)
        or column_names(connection, files[0]) != list(sheet.names)
    ):
        return None
    return files[0], time


def _files_of(source: str | Path, choices: Choices) -> tuple[Path, list[Path]]:
    path = Path(source).expanduser()
    if not path.exists():
        problem = "no file, directory or bundled data set has this name"
        raise MarketDataError(
            path, problem, f"Give the path of market data, or one of the bundled data sets {', '.join(SHIPPED_MARKETS)}"
        )
    return path, [path] if path.is_file() else files_in(path, choices)


def _is_capture(connection: duckdb.DuckDBPyConnection, files: list[Path], scratch: Path) -> bool:
    """Return whether the files are recorded exchange streams: named like `es_trades.csv`, but without a `price` column.

    Files of quotes alone do not count.
    """
    parts = {file: named[1] for file in files if (named := capture_part(file))}
    if not parts or (len(parts) == len(files) and set(parts.values()) == {"quotes"}):
        return False
    return "price" not in map(plain_name, open_sheet(connection, next(iter(parts)), scratch).names)


def _only(path: Path, files: list[Path]) -> Path:
    if len(files) > 1:
        named = ", ".join(file.name for file in files[:5])
        problem = f"the directory has {len(files)} files and none is part of a capture: {named}"
        raise MarketDataError(path, problem, "Give the path of a single market data file")
    return files[0]


def _time_column(columns: set[str]) -> str:
    return "ts_ns" if "ts_ns" in columns and "date" not in columns else "date"


def verify_checksum(path: Path) -> None:
    """Raise MarketDataError unless the file's SHA-256 matches its entry in the `SHA256SUMS` of the same folder."""
    sums = path.parent / "SHA256SUMS"
    remedy = "The installation is damaged; install tradetui again"
    if not path.is_file() or not sums.is_file():
        raise DamagedMarketDataError(path, "the bundled data file or its SHA256SUMS is missing", remedy)
    expected = {name: digest for digest, name in (line.split() for line in sums.read_text("utf-8").splitlines())}
    if path.name not in expected:
        raise DamagedMarketDataError(path, f"{sums.name} has no checksum for this file", remedy)
    found = hashlib.sha256(path.read_bytes()).hexdigest()
    if found != expected[path.name]:
        raise DamagedMarketDataError(path, f"the file's SHA-256 is {found}, not {expected[path.name]}", remedy)


def _load_file(connection: duckdb.DuckDBPyConnection, path: Path, recording: Recording) -> MarketData:
    columns = set(column_names(connection, path))
    if columns & {"price", "quantity"} and not columns & {"instrument", "close"}:
        return load_ticks(connection, path, recording)
    if columns & {"instrument", "close"}:
        return load_panel(connection, path, recording, _time_column(columns))
    problem = f"the columns {', '.join(sorted(columns))} match neither a table of prices nor a list of trades"
    remedy = "A table of prices has date (or ts_ns), instrument, close; a list of trades has ts_ns, price, quantity"
    raise MarketDataError(path, problem, remedy)
