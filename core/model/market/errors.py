"""Errors that state what is wrong with a recording, where, and how to fix it."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from net.bounded import shorten
from net.storage.files import DamageError

ROW_REMEDY: Final = "Correct or remove the invalid row"


class MarketDataError(Exception):
    """A recording cannot be played. Raised during loading, before anything starts; the whole data set is refused.

    `row` is the 1-based data row of the file (a CSV's header is not counted). `row` and `column` are None if the
    problem is not in a single row or column.
    """

    def __init__(
        self, file: str | Path, problem: str, remedy: str, row: int | None = None, column: str | None = None
    ) -> None:
        # Pass every argument to Exception, so that the error survives pickling between processes.
        super().__init__(str(file), problem, remedy, row, column)
        self.file = str(file)
        self.problem = problem
        self.remedy = remedy
        self.row = row
        self.column = column

    def __str__(self) -> str:
        place = [self.file]
        if self.row is not None:
            place.append(f"row {self.row}")
        if self.column is not None:
            place.append(f"column {shorten(self.column)}")
        return f"{', '.join(place)}: {shorten(self.problem, 800)}. {shorten(self.remedy, 600)}."


class DamagedMarketDataError(MarketDataError, DamageError):
    """Market data that tradetui itself stored or installed has changed since."""


def cannot_read(file: str | Path, reason: object, remedy: str = "Check that the file is intact") -> MarketDataError:
    return MarketDataError(file, f"the file cannot be read: {reason}", remedy)
