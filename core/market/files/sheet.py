"""Determines the exact DuckDB options for reading a file, because DuckDB's auto-detection varies between versions."""

from __future__ import annotations

import codecs
import csv
import io
import json
import math
import re
import shutil
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import duckdb
import msgspec

from core.market.files.calendars import named
from core.market.files.limits import LINE_BYTES_MAX, NESTING_MAX, UnpackBudget, check_columns, check_readable, long_line
from core.market.files.recognise import (
    CLOSES,
    INSTRUMENTS,
    TIMES,
    Form,
    Unrecognised,
    is_date,
    is_value,
    names_without_header,
    plain_name,
)
from core.market.files.unpack import PACKED, extract, feather_as_parquet, member_names, open_unpacked, unpacked_bytes
from core.market.sql import file_pattern, identifier, literal, with_table
from core.model.market.errors import MarketDataError, cannot_read

FEATHER: Final = ".feather"
SUFFIXES: Final = (".parquet", FEATHER, ".csv", ".tsv", ".txt", ".jsonl", ".ndjson", ".json")
_ARCHIVE: Final = ".zip"
_PLAIN: Final = "uncompressed"
"""DuckDB 1.4 accepts the alternative name `none` for CSV, but not for JSON."""
_HEAD_BYTES: Final = 1 << 18
_HEAD_LINES_MIN: Final = 5
"""Minimum lines to sample: up to three header rows, a row of values, and a last row that may be truncated."""
_SAMPLE_ROWS: Final = 200
_SAMPLE_CELLS: Final = 200_000
_SAMPLE_LETTERS: Final = 100
_PARQUET_ROW_BYTES: Final = 16
"""Minimum size counted per Parquet row (a time and a price), because run-length encoding can hide many rows."""
_JSON_BRACKET: Final = re.compile(r'"(?:[^"\\]|\\.)*+"?|[\[\]{}]')
_JSON_GAP: Final = re.compile(r"[\s,]*")
_JSON_LINES: Final = re.compile(rb"\s*\{.*\}\s*\n\s*\{")
_JSON_ROWS: Final = re.compile(rb"\[\s*[\[{][^\]}]*?\d{4}")
"""The start of an array whose first row has a year or a Unix time, unlike a list of errors or of field names."""
_JSON_REMEDY: Final = "Write one object per line, or one array of objects or of [time, open, high, low, close, volume]"
_SEPARATORS: Final = (",", ";", "\t", "|")
_OLD_CODE_PAGE: Final = "latin_1"
"""Stands for every code page. A file does not name its own, so only ASCII characters are reliable."""
_ENCODINGS: Final = ("utf_8", "utf_16", _OLD_CODE_PAGE)


@dataclass(frozen=True, slots=True)
class Sheet:
    """An opened file: how to scan it, its columns in order, and a sample of its first rows."""

    connection: duckdb.DuckDBPyConnection
    label: str
    """The path as the user gave it, for use in messages."""
    file: Path | None
    """The file that is actually read: the original, a UTF-8 copy or an extracted archive member. None for a table."""
    scan: str
    """SQL table expression that reads the file; its only parameter is the path, if there is one."""
    names: tuple[str, ...]
    identifiers: tuple[str, ...]
    types: tuple[str, ...]
    sample: tuple[tuple[str | None, ...], ...]
    beyond: str | None = None
    """Identifier of an extra column that catches values beyond the header's columns."""
    separator: str = ""
    form: Form | None = None
    """The column roles, if a multi-row header already determines them."""
    letters_known: bool = True
    """Whether the encoding is known. If not, non-ASCII characters are a guess."""
    size_bytes: int = 0
    """Unpacked size of a text file."""
    second_names: tuple[str, ...] = ()
    """The second row of a header with two levels; see `core.market.files.levels`."""
    zone: str = ""
    """The time zone that pandas noted for a typed table, whose own times are all in UTC."""

    @property
    def is_text(self) -> bool:
        return bool(self.separator)

    def query(self, sql: str) -> duckdb.DuckDBPyConnection:
        """Run `sql` with {} standing for the file. Raises duckdb.Error."""
        return self.connection.execute(with_table(sql, self.scan), [file_pattern(self.file)] if self.file else [])

    def fetch(self, expressions: Sequence[str], table: str = "{}") -> list[Any]:
        """Select `expressions` from `table`, and return a masked array for each. In `table`, `{}` means this file."""
        if not expressions:
            return []
        selected = ", ".join(f"{expression} AS v{place}" for place, expression in enumerate(expressions))
        sql = f"SELECT {selected} FROM {table}"
        try:
            found = self.query(sql).fetchnumpy()
        except duckdb.ConversionException:
            if not self.is_text:
                raise
            # DuckDB 2 casts while it splits rows, and fails where TRY_CAST should give NULL; trim() prevents that.
            trimmed = ", ".join(f"trim({column}) AS {column}" for column in self.identifiers)
            found = self.query(with_table(sql, f"(SELECT {trimmed} FROM {{}})")).fetchnumpy()
        return [found[f"v{place}"] for place in range(len(expressions))]

    def texts(self, place: int) -> list[str]:
        return [text.strip() for row in self.sample if place < len(row) and (text := row[place])]


def is_recording(path: Path) -> bool:
    """Return whether the path is a file with a supported suffix. System files such as `._prices.csv` are excluded."""
    return not path.name.startswith((".", "~$")) and data_suffix(path) in (*SUFFIXES, _ARCHIVE) and path.is_file()


def data_suffix(path: Path) -> str:
    """Return the suffix that names a file's format: `.csv` for `prices.CSV.gz`."""
    suffix = path.suffix.lower()
    return Path(path.stem).suffix.lower() if suffix in PACKED else suffix


def stem(path: Path) -> str:
    return Path(path.stem).stem if path.suffix.lower() in PACKED else path.stem


def open_sheet(
    connection: duckdb.DuckDBPyConnection, path: Path, scratch: Path, budget: UnpackBudget | None = None
) -> Sheet:
    """Open a file and find its columns. UTF-8 copies and extracted archive members are written to `scratch`.

    Raises MarketDataError for a file that cannot be read, exceeds a limit, or has no header and unknown columns.
    """
    if data_suffix(path) not in (*SUFFIXES, _ARCHIVE):
        problem = "the file is neither .parquet nor .csv, .tsv, .txt, .json, .jsonl or .feather, plain or packed"
        remedy = "Save the file in one of the supported formats, for example with pandas' to_parquet or to_csv"
        raise MarketDataError(path, problem, remedy)
    check_readable(path)
    budget = budget or UnpackBudget(path.stat().st_size)
    file = extract(path, _only_member(path), scratch, budget) if data_suffix(path) == _ARCHIVE else path
    if data_suffix(file) == FEATHER:
        file = feather_as_parquet(file, scratch, budget)
    try:
        is_parquet = data_suffix(file) == ".parquet"
        sheet = _parquet(connection, file, budget) if is_parquet else _text(connection, file, scratch, budget)
        return replace(sheet, label=str(path))
    except (Unrecognised, MarketDataError) as error:
        raise MarketDataError(path, error.problem, error.remedy, column=error.column) from error
    except UnicodeError as error:
        raise cannot_read(path, error, "Give a file in UTF-8") from error
    except (duckdb.Error, csv.Error, OSError, EOFError) as error:
        raise unreadable(path, error) from error


def unreadable(path: str | Path, error: Exception) -> MarketDataError:
    text = str(error)
    if "Maximum line size" in text or "maximum_object_size" in text:
        return long_line(path)
    reason = text.partition("\n")[0][:300]
    is_encoding = "unicode" in reason.lower() or "utf" in reason.lower()
    return cannot_read(path, reason, "Give a file in UTF-8") if is_encoding else cannot_read(path, reason)


def _is_document(head: bytes) -> bool:
    """Return whether the file is one JSON array or object, which may have no line breaks."""
    head = head.removeprefix(codecs.BOM_UTF8)
    return head.lstrip().startswith((b"[", b"{")) and not _JSON_LINES.match(head)


def _only_member(path: Path) -> str:
    names = [name for name in member_names(path) if data_suffix(Path(name)) in SUFFIXES]
    names = [name for name in names if data_suffix(Path(name)) != ".json"] or names
    if len(names) != 1:
        problem = f"the zip archive holds {len(names)} data files, but must hold exactly one"
        raise MarketDataError(path, problem, "Unpack the archive and give the folder")
    return names[0]


def check_parquet_size(connection: duckdb.DuckDBPyConnection, path: Path, budget: UnpackBudget) -> None:
    """Count a Parquet file's unpacked size against `budget`. Raises MarketDataError if it does not fit."""
    groups = (
        "SELECT sum(total_uncompressed_size) AS size, max(row_group_num_rows) AS height, max(num_values) AS longest "
        "FROM parquet_metadata(?) GROUP BY row_group_id"
    )
    sql = f"SELECT sum(greatest(size, {_PARQUET_ROW_BYTES}::HUGEINT * greatest(height, longest), 0)) FROM ({groups})"
    try:
        size = connection.execute(sql, [file_pattern(path)]).fetchall()[0][0]
    except (duckdb.Error, UnicodeDecodeError) as error:
        raise unreadable(path, error) from error
    budget.spend(path, int(size or 0), is_text=False)


def is_nested(kind: str) -> bool:
    return kind.endswith("]") or kind.startswith(("STRUCT", "MAP", "UNION", "VARIANT"))


def _parquet(connection: duckdb.DuckDBPyConnection, path: Path, budget: UnpackBudget) -> Sheet:
    check_parquet_size(connection, path, budget)
    sql = "SELECT value FROM parquet_kv_metadata(?) WHERE key = 'pandas'"
    notes = connection.execute(sql, [file_pattern(path)]).fetchone()
    found = re.search(rb'"timezone": "(\w+/[\w/+-]+)"', notes[0]) if notes else None
    return typed_sheet(connection, str(path), "read_parquet(?)", file=path, zone=found[1].decode() if found else "")


def typed_sheet(
    connection: duckdb.DuckDBPyConnection, label: str, scan: str, *, file: Path | None = None, zone: str = ""
) -> Sheet:
    """Open a table whose columns have types. The arguments are those of `Sheet`. Raises MarketDataError."""
    parameter = [file_pattern(file)] if file else []
    described = connection.execute(f"DESCRIBE SELECT * FROM {scan}", parameter).fetchall()
    check_columns(label, len(described))
    names, types = (tuple(str(row[part]) for row in described) for part in (0, 1))
    identifiers = tuple(map(identifier, names))
    texts = ", ".join(
        "'[...]'" if is_nested(kind) else f"left(CAST({column} AS VARCHAR), {_SAMPLE_LETTERS})"
        for column, kind in zip(identifiers, types, strict=True)
    )
    rows = min(_SAMPLE_ROWS, _SAMPLE_CELLS // len(names))
    sample = connection.execute(f"SELECT {texts} FROM (FROM {scan} LIMIT {rows})", parameter).fetchall()
    return Sheet(connection, label, file, scan, names, identifiers, types, tuple(sample), zone=zone)


def _text(connection: duckdb.DuckDBPyConnection, path: Path, scratch: Path, budget: UnpackBudget) -> Sheet:
    file, packing = path, PACKED.get(path.suffix.lower(), _PLAIN)
    head, is_cut = _head(path)
    size = unpacked_bytes(path, budget, has_lines=not _is_document(head))
    encoding = _encoding(_whole_characters(head) if is_cut else head)
    head = head.removesuffix(b"\r")  # the \n of a \r\n pair may have been cut off
    returns, pairs = head.count(b"\r"), head.count(b"\r\n")
    one_line_end = returns == pairs and pairs in (0, head.count(b"\n"))
    no_header = head.startswith(codecs.BOM_UTF8) and head[3:4] in b"[{0123456789"
    if encoding != "utf_8" or no_header or not one_line_end:
        # DuckDB cannot read other encodings, mixed line endings, or a byte order mark directly before values.
        file, packing = Path(tempfile.mkdtemp(dir=scratch)) / "utf8.csv", _PLAIN
        with open_unpacked(path) as old, file.open("w", encoding="utf-8", newline="\n") as new:
            shutil.copyfileobj(io.TextIOWrapper(old, "utf-8-sig" if encoding == "utf_8" else encoding), new)
        head, is_cut = _head(file)
    if head.lstrip().startswith(b"{") and _is_document(head) and (rows := _unwrapped(file, scratch)):
        file = rows
        packing = _PLAIN
        head, is_cut = _head(file)
    text = codecs.getincrementaldecoder("utf-8-sig")().decode(head)
    lines = text.splitlines()
    if is_cut and len(lines) > 1:
        del lines[-1]  # it may be truncated
    if text.lstrip().startswith("["):
        sheet = _json_array(connection, path, file, packing, text, is_cut=is_cut)
    elif text.lstrip().startswith("{") or data_suffix(path) in (".json", ".jsonl", ".ndjson"):
        sheet = _json_lines(connection, path, file, packing, lines)
    else:
        sheet = _separated(connection, path, file, packing, lines)
    return replace(sheet, size_bytes=size, letters_known=encoding != _OLD_CODE_PAGE)


def _head(path: Path) -> tuple[bytes, bool]:
    """Return a text file's first lines, and whether more may follow. Raises MarketDataError for an overlong line."""
    with open_unpacked(path) as stream:
        head = piece = stream.read(_HEAD_BYTES)
        if _is_document(head):
            return head, len(piece) == _HEAD_BYTES
        while len(piece) == _HEAD_BYTES and max(head.count(b"\n"), head.count(b"\r")) < _HEAD_LINES_MIN:
            head += (piece := stream.read(_HEAD_BYTES))
            if max(map(len, head.splitlines())) > LINE_BYTES_MAX:
                raise long_line(path)
    return head, len(piece) == _HEAD_BYTES


def _encoding(head: bytes) -> str:
    from charset_normalizer import from_bytes  # Parquet files, such as the bundled ones, do not need it.

    # Sampling one byte turns off the guess by letter statistics, which takes some short UTF-8 names for Latin-1.
    sampling: dict[str, Any] = {"steps": 1, "chunk_size": 1, "threshold": math.inf}
    match = from_bytes(head, cp_isolation=list(_ENCODINGS), preemptive_behaviour=False, **sampling).best()
    return match.encoding if match else _OLD_CODE_PAGE


def _whole_characters(head: bytes) -> bytes:
    """Cut `head` after its last pair of ASCII bytes, where a character ends in both UTF-8 and UTF-16."""
    ends = range(len(head), 0, -2)
    return head[: next((end for end in ends if head[end - 2 : end].isascii()), 0)]


def _text_columns(identifiers: Sequence[str]) -> str:
    return "{" + ", ".join(f"{column}: 'VARCHAR'" for column in identifiers) + "}"


def _check_nesting(text: str) -> None:
    """Refuse deeply nested JSON, because Python's parser recurses once per level."""
    depth = 0
    for token in _JSON_BRACKET.findall(text):
        depth += (token in "[{") - (token in "]}")
        if depth > NESTING_MAX:
            raise Unrecognised(f"the file's JSON is nested deeper than the limit of {NESTING_MAX} levels", _JSON_REMEDY)


def _unwrapped(file: Path, scratch: Path) -> Path | None:
    """Copy the rows of a file like `{"data": [...]}` to `scratch`. Return None if the file is not of that kind."""
    with open_unpacked(file) as stream:
        try:
            found = dict(_arrays_of_rows(stream.read()))
        except (msgspec.DecodeError, RecursionError):
            return None
    if len(found) > 1:
        problem = f"the JSON object holds several lists of rows: {named(list(found))}"
        raise Unrecognised(problem, "Save each instrument's rows in a file of its own, and give the folder")
    if not found:
        return None
    copy = Path(tempfile.mkdtemp(dir=scratch)) / "rows.json"
    copy.write_bytes(found.popitem()[1])
    return copy


def _arrays_of_rows(document: bytes | memoryview, prefix: str = "") -> Iterator[tuple[str, memoryview]]:
    """Yield the path and the text of each array of rows in a JSON object, without decoding the rows."""
    members = msgspec.json.decode(document, type=dict[str, msgspec.Raw])
    for key, member in members.items():
        text = memoryview(member)
        if bytes(text[:1]) == b"{" and prefix.count(".") < NESTING_MAX:
            yield from _arrays_of_rows(text, f"{prefix}{key}.")
        elif _JSON_ROWS.match(text) and "columns" not in members:  # Names that stand apart would be lost.
            yield prefix + key, text


def _json_lines(
    connection: duckdb.DuckDBPyConnection, path: Path, file: Path, packing: str, lines: Sequence[str]
) -> Sheet:
    rows = []
    for number, line in enumerate(lines[:_SAMPLE_ROWS], 1):
        _check_nesting(line)
        try:
            rows += [json.loads(line, parse_float=str, parse_int=str)] if line.strip() else []
        except json.JSONDecodeError as error:
            raise Unrecognised(f"line {number} is not a JSON object: {error.msg}", _JSON_REMEDY) from error
    return _json_objects(connection, path, file, f"format = 'newline_delimited', compression = '{packing}'", rows)


def _json_objects(
    connection: duckdb.DuckDBPyConnection, path: Path, file: Path, options: str, rows: Sequence[Any]
) -> Sheet:
    if not all(isinstance(row, dict) for row in rows):
        raise Unrecognised("a row of the market data file is not a JSON object", _JSON_REMEDY)
    if len(rows) == 1 and rows[0] and all(isinstance(value, dict | list) for value in rows[0].values()):
        remedy = 'Save one object per row, as pandas does with reset_index().to_json(path, orient="records")'
        raise Unrecognised("the file is a single JSON object of whole columns or tables, not a list of rows", remedy)
    names = tuple(dict.fromkeys(name for row in rows for name in row))
    if not names:
        raise Unrecognised("the file is empty", _JSON_REMEDY)
    check_columns(path, len(names))
    if any(not name or re.search(r"[\x00\ud800-\udfff]", name) for name in names):
        raise Unrecognised("a JSON key is empty or is not valid text", "Rename it")
    identifiers = tuple(map(identifier, names))
    scan = f"read_json(?, {options}, columns = {_text_columns(identifiers)})"
    sample = tuple(tuple(None if (v := row.get(name)) is None else str(v) for name in names) for row in rows)
    types = ("VARCHAR",) * len(names)
    return Sheet(connection, str(path), file, scan, names, identifiers, types, sample, separator="{")


def _json_array(
    connection: duckdb.DuckDBPyConnection, path: Path, file: Path, packing: str, text: str, *, is_cut: bool
) -> Sheet:
    """Open one array of objects, or of arrays such as freqtrade's and ccxt's bars."""
    _check_nesting(text)
    decoder, at = json.JSONDecoder(parse_float=str, parse_int=str), text.index("[") + 1
    rows: list[Any] = []
    while len(rows) < _SAMPLE_ROWS:
        gap = _JSON_GAP.match(text, at)
        at = gap.end() if gap else at
        if text.startswith("]", at):
            break
        try:
            row, at = decoder.raw_decode(text, at)
        except json.JSONDecodeError as error:
            if is_cut and rows:
                break
            raise Unrecognised(f"the file is not a JSON array of rows: {error}", _JSON_REMEDY) from error
        rows.append(row)
    options = f"format = 'array', compression = '{packing}'"
    if not rows or not all(isinstance(row, list) and row for row in rows):
        return _json_objects(connection, path, file, options, rows)
    cells = [["" if cell is None else str(cell) for cell in row] for row in rows]
    names = names_without_header(cells)
    if names is None:
        raise Unrecognised("the file's JSON arrays are neither bars nor freqtrade's trades", _JSON_REMEDY)
    check_columns(path, len(names))
    identifiers = tuple(f"c{place}" for place in range(len(names)))
    columns = ", ".join(f"cells[{place}] AS {column}" for place, column in enumerate(identifiers, 1))
    scan = f"(SELECT {columns} FROM read_json(?, {options}, records = false, columns = {{cells: 'VARCHAR[]'}}))"
    sample = tuple(tuple(cell or None for cell in row) for row in cells)
    types = ("VARCHAR",) * len(names)
    return Sheet(connection, str(path), file, scan, tuple(names), identifiers, types, sample, separator="{")


def _separated(
    connection: duckdb.DuckDBPyConnection, path: Path, file: Path, packing: str, lines: Sequence[str]
) -> Sheet:
    declared = lines[0][4:] if lines and lines[0].lower().startswith("sep=") else ""
    separator = declared if declared in _SEPARATORS else _separator(lines)
    rows = list(csv.reader(lines[:_SAMPLE_ROWS], delimiter=separator))
    top = _top(rows, 1 if declared else 0)
    header = rows[top] if top < len(rows) else []
    if len(header) < 2:
        raise Unrecognised(
            "the file has no columns of prices", "Give a file with columns such as date,instrument,close"
        )
    check_columns(path, len(header))
    names, second, first = header, list[str](), top + 1
    if any(header) and (is_value(header[0]) or is_date(header[1].strip())):
        found = names_without_header(rows[top:])
        if found is None:
            raise Unrecognised(
                "the file has no header", "Add a first line that names the columns, such as date,instrument,close"
            )
        names, first = found, top
    elif (stacked := _stacked(rows[top:])) is not None:
        names, second, first = *stacked[:2], top + stacked[2]
    identifiers = tuple(f"c{place}" for place in range(len(names) + 1))
    scan = (
        f"read_csv(?, columns = {_text_columns(identifiers)}, auto_detect = false, header = false, skip = {first}, "
        f"delim = {literal(separator)}, quote = '\"', escape = '\"', null_padding = true, compression = '{packing}')"
    )
    sample = tuple(tuple(cell or None for cell in row) for row in rows[first:])
    types = ("VARCHAR",) * len(names)
    return Sheet(
        *(connection, str(path), file, scan, tuple(names), identifiers[:-1], types, sample),
        beyond=identifiers[-1],
        separator=separator,
        second_names=tuple(second),
    )


def _separator(lines: Sequence[str]) -> str:
    """Return the separator that splits the most sampled lines into the same number of columns (at least two)."""
    best, most = ",", 0
    for separator in _SEPARATORS:
        try:
            widths = Counter(len(row) for row in csv.reader(lines[:50], delimiter=separator) if row)
        except csv.Error:
            continue  # with the wrong separator, a long line exceeds csv's field size limit
        width, count = max(widths.items(), key=lambda item: item[1], default=(0, 0))
        if width < 2:
            continue
        # A decimal comma also splits rows consistently, so prefer a separator that fits the header too.
        agrees = any(len(row) == width and not is_value(row[-1]) for row in csv.reader(lines[:10], delimiter=separator))
        score = count * (2 if agrees else 1)
        if score > most:
            best, most = separator, score
    return best


def _top(rows: Sequence[Sequence[str]], start: int) -> int:
    """Return the index of the header row, skipping titles and empty rows."""
    widths = Counter(len(row) for row in rows[start:] if any(row))
    width = max(widths, key=lambda width: widths[width], default=0)
    for place, row in enumerate(rows[start:], start):
        later = rows[place + 1 : place + 20]
        if _is_series_header(row, later):
            return place
        is_wide = len(row) >= max(2, width - 1) and sum(map(bool, row)) >= min(2, width)
        if is_wide and not row[0].startswith("#") and not _is_title(row, later):
            return place
    return start


def _is_series_header(row: Sequence[str], later: Sequence[Sequence[str]]) -> bool:
    """Return whether `row` is like `,Close`, which pandas writes for one column with an unnamed index."""
    return list(map(bool, row)) == [False, True] and any(len(each) == 2 and is_value(each[0]) for each in later[:1])


def _is_title(row: Sequence[str], later: Sequence[Sequence[str]]) -> bool:
    """Return whether a row such as `Details,Values,,,,` precedes a fuller row that names the columns."""
    if "close" in map(plain_name, row) or (later and [row[0], *later[0][:1]] == ["Ticker", "Price"]):
        return False
    return any(
        sum(map(bool, other[1:])) > sum(map(bool, row[1:]))
        and not any(map(is_value, other))
        and any(plain_name(cell) in (*TIMES, *CLOSES) for cell in other if cell.strip())
        for other in later
    )


def _stacked(rows: Sequence[Sequence[str]]) -> tuple[list[str], list[str], int] | None:
    """Parse yfinance's header: a row of fields and a row of tickers, in either order, and an optional `Date` row.

    Return the first two rows and the height of the header, or None for any other header.
    """
    filled = [place for place, row in enumerate(rows) if any(row)]
    if len(filled) < 2 or len(rows[filled[0]]) != len(rows[filled[1]]):
        return None
    filled.append(filled[-1])  # a failed download has only two rows
    first, second, third = (list(rows[place]) for place in filled[:3])
    labels = [{plain_name(upper), plain_name(lower)} for upper, lower in zip(first, second, strict=True)]
    if any({name, ""} in labels for name in INSTRUMENTS) or {"time", ""} in labels[1:]:
        return None  # the second row holds units or notes
    dated = [labels.index(each) for each in ({"date", ""}, {"datetime", ""}, {"price", "ticker"}) if each in labels]
    time = dated[0] if dated else 0
    if time and (0 in dated or not first[0]):
        first[0] = second[0] = third[0] = ""  # pandas' row numbers
    if any(map(is_value, second)) or not any(label & {"close", "adj_close"} for label in labels):
        return None
    if not labels[time] & {"close", "adj_close", "open"}:  # otherwise it was saved without dates
        first[time], second[time] = "Date", ""
    names_time = not any(map(is_value, third)) and sum(bool(cell.strip()) for cell in third) == 1
    return (first, second, filled[1 + names_time] + 1) if set(map(str.strip, second)) - {"-", ""} else None
