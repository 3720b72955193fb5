"""Reads a recording that is still written: DuckDB lets no second process open the file itself."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

import duckdb

from core.market import sql

COPIES_MAX = 3


def connect_to_read(path: Path, log: Path, writes: Sequence[Path] = ()) -> duckdb.DuckDBPyConnection:
    """Connect to the file or, while it is locked, to a copy of it and its `log`. The connection can write only the
    files `writes`. Raises duckdb.Error and OSError.
    """
    try:
        return sql.connect(path, read_only=True, writes=writes)
    except duckdb.IOException as error:
        if "set lock" not in str(error):
            raise
        for _ in range(COPIES_MAX):
            # An open file outlives its folder, so nothing is left to clean up.
            with tempfile.TemporaryDirectory(prefix="tradetui-recording-") as folder:
                written_ns = path.stat().st_mtime_ns
                copy = shutil.copy(path, folder)
                with contextlib.suppress(FileNotFoundError):
                    shutil.copy(log, folder)
                # A log that is cut short is read as after a crash; a file that changed meanwhile may be torn.
                if path.stat().st_mtime_ns == written_ns:
                    return sql.connect(Path(copy), read_only=True, writes=writes)
        raise
