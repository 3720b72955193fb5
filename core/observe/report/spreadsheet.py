"""Tables for spreadsheets, with text cells escaped so that a spreadsheet does not run them as formulas."""

from __future__ import annotations

import csv
from collections.abc import Iterable, Sequence
from pathlib import Path

from core.model.text.plain_text import Cell, as_cell


def write_table(path: Path, columns: Sequence[str], rows: Iterable[Sequence[Cell]], *, overwrite: bool = False) -> None:
    """Write a CSV file with a header row, creating its folder if needed.
    Raises OSError if writing fails, or if the file exists and `overwrite` is false."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w" if overwrite else "x", encoding="utf-8", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(columns)
        writer.writerows([as_cell(cell) for cell in row] for row in rows)
