"""Opens CSV files that have line breaks inside quoted values."""

from __future__ import annotations

import csv
import io
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain

from core.market.files.sheet import Sheet
from core.market.files.unpack import open_unpacked
from core.model.market.errors import MarketDataError


def with_quoted_line_breaks(sheet: Sheet) -> Sheet:
    """Return the sheet with DuckDB's single-threaded scan, the only one that reads such values."""
    # `replace` is safe, because the scan has no name from the file.
    return replace(sheet, scan=sheet.scan.replace("null_padding", "parallel = false, null_padding"))


def check_quotes_are_closed(sheet: Sheet) -> None:
    """Raise MarketDataError if a quoted value never ends. The single-threaded scan silently drops all rows after it."""
    line = _start_of_unfinished_row(_lines(sheet), sheet.separator)
    if line is not None:
        problem = f"the row that starts in line {line:,} has a quotation mark that is not closed"
        raise MarketDataError(sheet.label, problem, "Correct that row, or export the file again if it was cut off")


def line_breaks_notice(sheet: Sheet) -> str:
    """Compare the numbers of lines and rows, because two stray quotes make one valid value of all rows between them."""
    lines = sum(1 for _ in _lines(sheet))
    rows = sheet.query("SELECT count(*) FROM {}").fetchall()[0][0]
    return (
        f"quoted values contain line breaks, so {lines:,} lines give {rows:,} rows; if rows are missing, look for a "
        "stray quotation mark"
    )


def _lines(sheet: Sheet) -> Iterator[str]:
    assert sheet.file is not None
    with open_unpacked(sheet.file) as stream:
        yield from io.TextIOWrapper(stream, "utf-8-sig", errors="replace", newline="")


def _start_of_unfinished_row(lines: Iterable[str], separator: str) -> int | None:
    # Only lines with a quote matter. Emptying the others keeps long values within csv's size limit.
    lines = (line if '"' in line else "\n" for line in lines)
    # The added blank line becomes an empty row, unless it is inside a quoted value.
    rows = csv.reader(chain(lines, ["\n"]), delimiter=separator, skipinitialspace=True)
    start = None
    next_start = 1
    try:
        for row in rows:
            start = next_start if row else None
            next_start = rows.line_num + 1
    except csv.Error:  # The value has outgrown csv's limit of 128 kB.
        return next_start
    return start
