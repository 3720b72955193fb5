"""File writes that are atomic across a crash."""

from __future__ import annotations

import errno
import fcntl
import os
from pathlib import Path
from typing import Final

SQLITE_FULL_SYNC: Final = "PRAGMA fullfsync = ON"
"""Makes a SQLite connection sync as `sync_file` does, in commits and checkpoints. It has an effect only on macOS."""

_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY)


def sync_file(descriptor: int, *, data_only: bool = False) -> None:
    """Return once everything written to `descriptor` would survive a power cut.

    data_only: timestamps need not be synced, which is faster where the system has `fdatasync`.
    """
    # On macOS `fsync` leaves the data in the drive's cache.
    if (full_sync := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            fcntl.fcntl(descriptor, full_sync)
            return
        except OSError as error:
            # Network file systems have only `fsync`. Any other failure must not be hidden by a second attempt.
            if error.errno not in _UNSUPPORTED:
                raise
    if data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def replace_file(path: Path, data: bytes, *, durable: bool = False) -> None:
    """Whoever reads `path` finds what was there before, or all of `data`. Where `durable`, a power cut during the call
    changes nothing about that, and one after it leaves `data`.
    """
    temporary = path.with_suffix(".tmp")
    with temporary.open("wb") as file:
        file.write(data)
        if durable:
            file.flush()
            sync_file(file.fileno())
    temporary.replace(path)
    if durable:
        sync_folder(path.parent)


def sync_folder(folder: Path) -> None:
    """What was made, renamed or removed in it is so on disk when this returns."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)
