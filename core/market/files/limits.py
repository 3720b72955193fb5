"""Limits on a market file's size and on how far it may expand. `docs/reference/limits.md` has the main ones."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from core.model.market.errors import MarketDataError, cannot_read

UNPACKED_BYTES_MAX: Final = 2_000_000_000
"""Maximum unpacked size of one compressed text file."""
UNPACK_RATIO_MAX: Final = 100
"""Maximum ratio of unpacked size to size on disk. Real prices compress by a factor of 3 to 30."""
UNPACKED_FREE_BYTES: Final = 128_000_000
"""Unpacked size up to which `UNPACK_RATIO_MAX` does not apply."""
LINE_BYTES_MAX: Final = 2_000_000
COLUMNS_MAX: Final = 20_000
NESTING_MAX: Final = 32
VALUE_BYTES_MAX: Final = 1_000
"""Maximum length of an instrument's name, or of a time or number that Parquet stores as text."""
INSTRUMENTS_MAX: Final = 65_535
"""The limit exists because a decision record stores the instrument's index in 16 bits."""
CELLS_PER_ROW_MAX: Final = 30
"""Maximum number of cells (steps times instruments) per recorded row."""
CELLS_FREE: Final = 10_000_000
"""Number of cells up to which `CELLS_PER_ROW_MAX` does not apply."""


class UnpackBudget:
    """Limits the total unpacked size of one market's files."""

    def __init__(self, packed_bytes: int, *, stored: bool = False) -> None:
        """Set `stored` if an existing session trades these files; `UNPACKED_BYTES_MAX` then does not apply."""
        self.stored = stored
        self._packed_bytes = packed_bytes
        self._allowed_bytes = max(UNPACKED_FREE_BYTES, UNPACK_RATIO_MAX * packed_bytes)
        self._used_bytes = 0

    def check(self, path: Path, size_bytes: int, *, is_text: bool = True) -> None:
        remedy = "Unpack it yourself and give the unpacked file" if is_text else "Save it as CSV and give that file"
        if self._used_bytes + size_bytes > self._allowed_bytes:
            problem = (
                f"{self._packed_bytes / 1e6:,.1f} MB unpack to more than {self._allowed_bytes / 1e6:,.0f} MB, "
                f"over the limit of {UNPACK_RATIO_MAX} times the size on disk"
            )
            raise MarketDataError(path, problem, remedy)
        if is_text and not self.stored and size_bytes > UNPACKED_BYTES_MAX:
            raise MarketDataError(
                path, f"the file unpacks to more than the limit of {UNPACKED_BYTES_MAX / 1e9:g} GB", remedy
            )

    def spend(self, path: Path, size_bytes: int, *, is_text: bool = True) -> None:
        self.check(path, size_bytes, is_text=is_text)
        self._used_bytes += size_bytes


def own_columns_max(rows: int) -> int:
    """Return how many of the user's own columns are read: at most 200, with 100 million values in all."""
    return min(200, 100_000_000 // max(rows, 1))


def check_cells(source: str, steps: int, instruments: int, rows: int, remedy: str) -> None:
    """Raise MarketDataError if few recorded rows would expand into a huge table of steps by instruments."""
    allowed = max(CELLS_FREE, CELLS_PER_ROW_MAX * rows)
    if steps * instruments > allowed:
        problem = (
            f"{rows:,} rows would expand to {steps * instruments:,} prices (steps: {steps:,}, instruments: "
            f"{instruments:,}), over the limit of {allowed:,}"
        )
        raise MarketDataError(source, problem, remedy)


def check_instruments(source: str, count: int) -> None:
    if count > INSTRUMENTS_MAX:
        problem = f"more than {INSTRUMENTS_MAX} instruments are too many"
        raise MarketDataError(source, problem, f"Give data with at most {INSTRUMENTS_MAX} instruments")


def long_line(path: str | Path) -> MarketDataError:
    problem = f"a line is longer than the limit of {LINE_BYTES_MAX / 1e6:g} MB"
    return MarketDataError(path, problem, "Check that the file is intact and has one row per line")


def check_columns(source: str | Path, count: int) -> None:
    if count > COLUMNS_MAX:
        problem = f"the file has {count:,} columns, over the limit of {COLUMNS_MAX:,}"
        raise MarketDataError(source, problem, "Write one row per price, with the columns date, instrument, close")


def check_readable(path: Path) -> None:
    try:
        path.open("rb").close()
    except OSError as error:
        raise cannot_read(path, error.strerror, "Change the file's permissions, or give another file") from error
