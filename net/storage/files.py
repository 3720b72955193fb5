"""File writes that are atomic across a crash, and lock files."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import math
import os
import time
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any, Final

PRIVATE: Final = 0o600
"""The mode of a file that may hold a secret."""

SQLITE_FULL_SYNC: Final = "PRAGMA fullfsync = ON"
"""Makes a SQLite connection sync as `sync_file` does, in commits and checkpoints. It has an effect only on macOS."""

SYNC_OBSERVERS: Final[list[Callable[[int], None]]] = []
"""Functions to call after each `sync_file`, with the time at which it began (`time.perf_counter_ns`)."""

_LOCK_POLL_S: Final = 0.0005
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


def replace_file(path: Path, data: bytes, *, mode: int = 0o666, durable: bool = True) -> None:
    """Atomically replace `path` with `data`: readers see either the old or the new contents. Raises OSError.

    mode: the permissions, less the umask, which the file has before its first byte is written.
    durable: wait until the replacement would survive a power cut. Without it, a power cut may leave the file damaged.
    """
    with _staged(path, data, mode=mode, durable=durable) as temporary:
        temporary.replace(path)


def create_secret(path: Path, data: bytes) -> None:
    """Write a private file atomically and durably, unless it exists. Raises OSError.

    If several processes call this at once, all of them then read the data of the first.
    """
    if path.exists():
        return
    with _staged(path, data, mode=PRIVATE, durable=True) as temporary, contextlib.suppress(FileExistsError):
        os.link(temporary, path)  # A rename would replace a file that another process has just created.


@contextlib.contextmanager
def _staged(path: Path, data: bytes, *, mode: int, durable: bool) -> Iterator[Path]:
    """Yield a temporary file that holds `data`, for the block to move or link to `path`."""
    temporary = path.with_name(f".{path.name}.{os.urandom(4).hex()}.tmp")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None
    try:
        with open(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            if durable:
                sync_file(descriptor)
        yield temporary
    finally:
        temporary.unlink(missing_ok=True)
    if durable:
        sync_folder(path.parent)


def take_lock(file: int | IO[Any], *, shared: bool = False, wait_s: float = 0.0) -> bool:
    """Lock an open file until it is closed or the process ends. Return False if it is still held after `wait_s`.

    Raises OSError on a file system without locks.
    """
    operation = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
    if wait_s != math.inf:
        operation |= fcntl.LOCK_NB
    deadline_s = time.monotonic() + wait_s
    while True:
        try:
            fcntl.flock(file, operation)
        except BlockingIOError:
            if time.monotonic() >= deadline_s:
                return False
            time.sleep(_LOCK_POLL_S)
        else:
            return True


def try_lock_file(path: Path) -> IO[str] | None:
    """Return `path`, open and locked until it is closed or the process ends; None if it cannot be locked.

    The file is created if needed. Raises OSError if it cannot be opened.
    """
    lock = path.open("a", encoding="utf-8")
    with contextlib.suppress(OSError):
        if take_lock(lock):
            return lock
    lock.close()
    return None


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
