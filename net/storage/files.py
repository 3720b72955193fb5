"""File writes that are atomic across a crash, and lock files."""

from __future__ import annotations

import errno
import fcntl
import os
import time
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import IO, Final

SQLITE_FULL_SYNC: Final = "PRAGMA fullfsync = ON"
"""Makes a SQLite connection sync as `sync_file` does, in commits and checkpoints. It has an effect only on macOS."""

SYNC_OBSERVERS: Final[list[Callable[[int], None]]] = []
"""Functions to call after each `sync_file`, with the time at which it began (`time.perf_counter_ns`)."""

_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY)
_CHECKED: Final = b"\xc1crc"
"""The prefix of a file that has a checksum. No MessagePack value starts with its first byte."""


class DamageError(Exception):
    """Base of the errors about damaged stored data. A process that ends with one is not restarted."""


def sync_file(descriptor: int, *, data_only: bool = False) -> None:
    """Return once everything written to `descriptor` would survive a power cut.

    data_only: timestamps need not be synced, which is faster where the system has `fdatasync`.
    """
    start_ns = time.perf_counter_ns()
    _sync(descriptor, data_only)
    for observer in SYNC_OBSERVERS:
        observer(start_ns)


def _sync(descriptor: int, data_only: bool) -> None:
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
    """Atomically replace the contents of `path` with `data`: readers see either the old or the new contents.

    With `durable`, the replacement is also atomic across a power cut, and is on disk when the call returns.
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


def replace_shared_file(path: Path, data: bytes, mode: int = 0o666) -> None:
    """Replace `path` atomically and durably. Unlike `replace_file`, several processes may call this at once."""
    temporary = path.with_name(f".{path.name}.{os.urandom(4).hex()}")
    try:
        create_synced(temporary, data, mode)
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
    sync_folder(path.parent)


def create_synced(path: Path, data: bytes, mode: int) -> None:
    """Write and sync a new file that has `mode` from the start. Raises FileExistsError if `path` exists."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with os.fdopen(descriptor, "wb") as file:
        file.write(data)
        file.flush()
        sync_file(file.fileno())


def try_lock_file(path: Path) -> IO[str] | None:
    """Return `path`, open and locked until it is closed or the process ends; None if it cannot be locked.

    The file is created if needed. Raises OSError if it cannot be opened.
    """
    lock = path.open("a", encoding="utf-8")
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        lock.close()
        return None
    return lock


def with_checksum(data: bytes) -> bytes:
    """Return `data` prefixed with a checksum, so that `read_checked` can detect damage to a small file."""
    return _CHECKED + zlib.crc32(data).to_bytes(4, "little") + data


def read_checked(path: Path) -> bytes:
    """Return the contents of a file written via `with_checksum`; raise ValueError if the checksum is wrong.

    A file without a checksum, from an earlier release, is returned whole. Raises OSError if it cannot be read.
    """
    content = path.read_bytes()
    if not content.startswith(_CHECKED):
        return content
    data = content[len(_CHECKED) + 4 :]
    if with_checksum(data) != content:
        raise ValueError("its checksum does not match")
    return data


def sync_folder(folder: Path) -> None:
    """Sync `folder`, so that files created, renamed or removed in it stay so after a power cut."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)
