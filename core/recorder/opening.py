"""Opens a recording that its writer may have locked, and classifies why DuckDB cannot open a file."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import Sequence
from enum import Enum
from pathlib import Path

import duckdb

from core.market import sql

COPIES_MAX = 3


class OpenFailure(Enum):
    """Why DuckDB cannot open a file. The value is the explanation for the user."""

    NEWER_FORMAT = "it was written by a newer DuckDB; run pip install --upgrade duckdb"
    LOCKED = "a running session is still writing it; run `tradetui stop` first"
    DAMAGED = "it is damaged or incomplete; if it is a copy, copy it again"

    @classmethod
    def of(cls, error: Exception) -> OpenFailure | None:
        """Classify an error by its text, because DuckDB has no error codes and one class for all I/O errors."""
        marks = {"Corrupt": cls.DAMAGED}
        if isinstance(error, duckdb.IOException | OSError):
            marks = {"version number": cls.NEWER_FORMAT, "set lock": cls.LOCKED, "Could not read": cls.DAMAGED} | marks
        return next((failure for mark, failure in marks.items() if mark in " ".join(str(error).split())), None)


def connect_to_read(path: Path, log: Path, writes: Sequence[Path] = ()) -> duckdb.DuckDBPyConnection:
    """Open the file read-only or, if its writer has locked it, a copy of it and of its write-ahead `log`.

    The connection can write only the files in `writes`. Raises duckdb.Error or OSError.
    """
    try:
        return sql.connect(path, read_only=True, writes=writes)
    except duckdb.IOException as error:
        if OpenFailure.of(error) is not OpenFailure.LOCKED:
            raise
        for _ in range(COPIES_MAX):
            # An open file outlives its folder, so nothing is left to clean up.
            with tempfile.TemporaryDirectory(prefix="tradetui-recording-") as folder:
                written_ns = path.stat().st_mtime_ns
                copy = shutil.copy(path, folder)
                with contextlib.suppress(FileNotFoundError):
                    shutil.copy(log, folder)
                # DuckDB recovers from a truncated log, but a file that changed during the copy may be torn.
                if path.stat().st_mtime_ns == written_ns:
                    return sql.connect(Path(copy), read_only=True, writes=writes)
        raise
