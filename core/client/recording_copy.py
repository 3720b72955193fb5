"""Reads a recording that is still being written, by copying it: DuckDB locks the file against other processes."""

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
    """Open the file read-only or, if it is locked, a copy of it and of its write-ahead `log`.

    The connection can write only the files in `writes`. Raises duckdb.Error or OSError.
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
                # DuckDB recovers from a truncated log, but a file that changed during the copy may be torn.
                if path.stat().st_mtime_ns == written_ns:
                    return sql.connect(Path(copy), read_only=True, writes=writes)
        raise
