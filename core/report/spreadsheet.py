"""Tables for spreadsheets, with text cells escaped so that a spreadsheet does not run them as formulas."""

from __future__ import annotations

import csv
from collections.abc import Iterable, Sequence
from pathlib import Path

from core.runtime.plain_text import plain

FORMULA_MARKS = "=+-@\t\r＝＋－＠"

Cell = str | float | None


def as_cell(value: Cell) -> str:
    """A number to 12 digits, text with an apostrophe before what would be a formula, None as nothing."""
    if value is None:
        return ""
    if not isinstance(value, str):
        return str(value) if isinstance(value, int) else f"{value:.12g}"
    return f"'{plain(value)}" if value.lstrip(" ")[:1] in tuple(FORMULA_MARKS) else plain(value)


def write_table(path: Path, columns: Sequence[str], rows: Iterable[Sequence[Cell]], *, overwrite: bool = False) -> None:
    """Write a CSV file with a header row, and create its folder. Raises OSError, also if the file exists and
    `overwrite` is not set.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w" if overwrite else "x", encoding="utf-8", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(columns)
        writer.writerows([as_cell(cell) for cell in row] for row in rows)
