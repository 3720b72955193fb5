"""The durable log: an append-only file of checksummed records that only one process may hold.

Space is preallocated, so that a sync need not also write the file's length. With four nodes on one ext4 disk, that cuts
the median sync from 260 to 165 µs. The next part of that space is filled with zeros, so that the file system need not
record the first use of each block: 92 instead of 161 µs for records of 2.4 kB.
"""

from __future__ import annotations

import errno
import os
import struct
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import BinaryIO, Final, Literal, Self

from net.storage.files import DamageError, sync_file, sync_folder, take_lock

# The file format, and how a torn tail is distinguished from damage.
# Layout: the 8-byte magic, then records of a 16-byte header and the body, then zeros to the end of the preallocated
# space. The header holds the body's length, its CRC-32 (`zlib.crc32`), the batch number, and the CRC-32 of those three,
# so that a flipped bit in a length is not mistaken for the end. All records between two syncs form one batch, and no
# record is written before the previous batch is on disk.
# A disk writes whole sectors in any order, so a crash may leave holes of zeros in the last batch, but nowhere else. A
# tail that begins with a hole and holds records of at most one batch was never acknowledged, and is truncated. Any
# other checksum failure is damage, and the file is refused.

MAGIC: Final = b"TTLOG\x00\x00\x02"

MAX_RECORD_BYTES: Final = 64 * 1024 * 1024

SECTOR_BYTES: Final = 512
"""The unit that a disk writes atomically."""

_PREALLOCATION_REFUSED: Final = (errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS, errno.EPERM)
"""The errors with which a file system or a sandbox refuses `posix_fallocate`. A full disk is not among them."""

_HEADER: Final = struct.Struct("<IIII")

_CHECKED: Final = struct.Struct("<III")

_CRC: Final = struct.Struct("<I")


class LogError(OSError):
    """The log cannot be used; the message names the file and what to do."""


class LogDamaged(LogError, DamageError):
    """A record of the log fails its checksum, and no crash explains it."""

    def __init__(self, path: Path, offset: int, reason: str) -> None:
        super().__init__(
            f"{path}: damaged at byte {offset}: {reason}. Do not restore it from a backup, which lacks later votes. On "
            "one machine, move the file away if a quorum of other nodes is intact, and otherwise start a new session "
            "with `--session NEW_FOLDER`; on several hosts, join this host again as a new node"
        )
        self.path = path
        self.offset = offset
        self.reason = reason


@dataclass(frozen=True, slots=True)
class WholeRecord:
    """A record with valid checksums; `end` is the file offset just after it."""

    end: int
    batch: int
    body: bytes


def encode(record: bytes, batch: int) -> bytes:
    """Return the header followed by `record`. Raise ValueError if the record exceeds 64 MiB."""
    length = len(record)
    if length > MAX_RECORD_BYTES:
        raise ValueError(f"a log record of {length} bytes is above the limit of {MAX_RECORD_BYTES}")
    checked = _CHECKED.pack(length, zlib.crc32(record), batch)
    return checked + _CRC.pack(zlib.crc32(checked)) + record


def read_records(file: BinaryIO, path: Path) -> Iterator[WholeRecord]:
    """Yield every intact record of an open log, oldest first, stopping at a torn tail.

    Raises `LogDamaged` on reaching damage, possibly after some records have been yielded.
    """
    offset = len(MAGIC)
    file.seek(offset)
    while True:
        header = file.read(_HEADER.size)
        length = _length(header)
        body = file.read(length) if length is not None else b""
        record = _whole(header, body, offset)
        if record is None:
            _check_torn(file, path, offset, header if length is not None else None)
            return
        yield record
        offset = record.end


def _length(header: bytes) -> int | None:
    if len(header) < _HEADER.size or zlib.crc32(header[: _CHECKED.size]) != _CRC.unpack_from(header, _CHECKED.size)[0]:
        return None
    length = int(_CRC.unpack_from(header)[0])
    return length if length <= MAX_RECORD_BYTES else None


def _whole(header: bytes, body: bytes, offset: int) -> WholeRecord | None:
    if _length(header) is None:
        return None
    length, body_crc, batch, _ = _HEADER.unpack(header)
    if len(body) < length or zlib.crc32(body) != body_crc:
        return None
    return WholeRecord(offset + _HEADER.size + length, batch, body)


def _check_torn(file: BinaryIO, path: Path, offset: int, header: bytes | None) -> None:
    """Raise `LogDamaged` unless the data from `offset` on is empty space or the torn tail of the log.

    `header` is the header of the record at `offset`, or None if it fails its own checksum.
    """
    if _is_empty_from(file, offset):
        return
    file.seek(offset)
    rest = file.read()
    written = rest.rstrip(b"\0")
    length, batches = 0, set()
    if header is not None:
        length, _, batch, _ = _HEADER.unpack(header)
        batches.add(batch)
    # A file without preallocated space ends where the write was interrupted.
    if len(rest) < _HEADER.size + length:
        return
    if not _has_hole(rest[: _HEADER.size + length], offset):
        part = "header" if header is None else "body"
        raise LogDamaged(path, offset, f"the {part} of a log record fails its checksum")
    batches.update(record.batch for record in _found_in(written))
    if len(batches) > 1:
        raise LogDamaged(
            path, offset, "the log is damaged: a gap of zeros is followed by records that were written after a sync"
        )


def _is_empty_from(file: BinaryIO, offset: int) -> bool:
    """Return whether only zeros follow `offset`. For megabytes of them, comparing blocks is far faster than `strip`."""
    zeros = bytes(128 * SECTOR_BYTES)
    file.seek(offset)
    while block := file.read(len(zeros)):
        if not zeros.startswith(block):
            return False
    return True


def _has_hole(record: bytes, offset: int) -> bool:
    """Return whether `record`, which starts at file `offset`, is all zeros within at least one disk sector."""
    start = 0
    while start < len(record):
        end = start + SECTOR_BYTES - (offset + start) % SECTOR_BYTES
        if not any(record[start:end]):
            return True
        start = end
    return False


def _found_in(rest: bytes) -> Iterator[WholeRecord]:
    """Yield every intact record in `rest`, trying each byte offset because damage may hide the record boundaries."""
    at = 0
    while at + _HEADER.size <= len(rest):
        header = rest[at : at + _HEADER.size]
        length = _length(header)
        start = at + _HEADER.size
        record = _whole(header, rest[start : start + length], at) if length is not None else None
        if record is None:
            at += 1
        else:
            yield record
            at = record.end


ROOM_BYTES: Final = 4 * 1024 * 1024
"""How much file space is preallocated at a time."""
ZEROED_BYTES: Final = 256 * 1024
"""How much preallocated space is filled with zeros at a time; the next sync must wait for these writes."""
_PAGE: Final = bytes(4096)

Durability = Literal["fdatasync", "none"]


class LogLocked(LogError):
    """Another process holds the log."""


class DurableLog:
    """An append-only file of records that can be synced and read back after a crash.

    `durability="none"` never syncs, so a power cut may lose acknowledged records. Opening raises `LogLocked` if another
    process holds the file, and `LogDamaged` if a record in the middle is damaged. A torn tail is truncated, and
    `torn_bytes` holds its size.

    After a failed write or sync the disk's contents are unknown: the kernel may have dropped the pages and report the
    next sync as successful (Rebello et al., "Can Applications Recover from fsync Failures?", 2020). The log therefore
    raises `LogError` for every later operation. Reopening it recovers the intact records.
    """

    def __init__(self, path: Path, durability: Durability = "fdatasync") -> None:
        if durability not in ("fdatasync", "none"):
            raise ValueError(f"durability must be 'fdatasync' or 'none', not {durability!r}")
        self.path = path
        self.durability: Durability = durability
        self.torn_bytes = 0
        self._failure: LogError | None = None
        self._pending: list[bytes] = []
        self._unsynced = False
        self._batch = 1
        self._end = 0
        self._room = 0
        self._zeroed = 0
        path.parent.mkdir(parents=True, exist_ok=True)
        self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            self._lock()
            self._copy.unlink(missing_ok=True)
            self._open()
            if durability == "fdatasync":
                # A killed process may have created or rewritten the log without syncing its directory entry.
                self._sync_name()
        except BaseException:
            os.close(self._fd)
            self._fd = -1
            raise

    @property
    def _copy(self) -> Path:
        """The temporary file that `rewrite` writes and then renames. A killed process may leave it behind."""
        return self.path.with_name(self.path.name + ".new")

    def _lock(self) -> None:
        if not take_lock(self._fd):
            raise LogLocked(f"{self.path}: another process holds this log; stop it or choose another folder")

    def _open(self) -> None:
        size = os.fstat(self._fd).st_size
        head = os.pread(self._fd, len(MAGIC), 0)
        if head != MAGIC[: len(head)]:
            raise LogDamaged(self.path, 0, "not a tradetui log")
        if len(head) < len(MAGIC):
            os.ftruncate(self._fd, 0)
            self._write(MAGIC)
            self._sync_file()
            return
        self._end = len(MAGIC)
        batch, batch_at = 0, 0
        for record in self._records():
            if record.batch != batch:
                batch, batch_at = record.batch, self._end
            self._end = record.end
        self._batch = max(batch, 1)
        tail = os.pread(self._fd, size - self._end, self._end).rstrip(b"\0")
        self.torn_bytes = len(tail)
        # Truncate the torn tail, so that it cannot reappear after later writes: newly allocated space is zeroed.
        os.ftruncate(self._fd, self._end)
        self._room = self._end
        self._write_again(batch_at)

    def _write_again(self, start: int) -> None:
        """Write the last batch, from offset `start` on, again so that the next sync makes it durable.

        A process that was killed, or whose sync failed, may have left the batch only in the page cache. After a failed
        sync the kernel considers those pages clean, so another sync alone would do nothing.
        """
        if self.durability == "none":
            return
        end, self._end = self._end, start
        while self._end < end:
            self._write(os.pread(self._fd, min(end - self._end, ROOM_BYTES), self._end))
        self._unsynced = True

    def _records(self) -> Iterator[WholeRecord]:
        with open(os.dup(self._fd), "rb") as file:
            yield from read_records(file, self.path)

    def append(self, record: bytes) -> None:
        """Add `record`; it is on disk after the next `sync`. Raises `ValueError` above 64 MiB."""
        self._refuse_after_a_failure()
        self._pending.append(encode(record, self._batch))
        if len(self._pending) >= 1024:
            self.flush()

    def flush(self) -> None:
        """Write the appended records to the operating system. They then survive a kill, but not a power cut."""
        self._refuse_after_a_failure()
        if self._pending:
            data = b"".join(self._pending)
            self._pending.clear()
            self._write(data, zeros_ahead=self.durability != "none" and len(data) < ZEROED_BYTES // 8)
            self._unsynced = True

    def sync(self) -> None:
        """Make all appended records durable (fdatasync). With `durability="none"`, only flush them."""
        self.flush()
        if self._unsynced:
            self._sync_file()
            self._batch += 1
        self._unsynced = False

    def rewrite(self, records: Iterable[bytes]) -> None:
        """Atomically replace all records, synced or not, with `records`.

        A crash leaves either the old log or the new one. The new log is on disk when this returns, unless `durability`
        is "none". If there is no space for it, the old log stays unchanged and usable.
        """
        self._refuse_after_a_failure()
        fresh = self._copy
        # Open the copy first, so that a failure here leaves this log unchanged.
        opened = os.open(fresh, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        old, place = self._fd, (self._end, self._room, self._unsynced)
        self._fd, self._end, self._room, self._zeroed = opened, 0, 0, 0
        pending, self._pending = self._pending, []
        try:
            self._lock()
            self._write(MAGIC)
            for record in records:
                self.append(record)
            self.flush()
            self._sync_file()
            fresh.replace(self.path)
        except BaseException:
            os.close(self._fd)
            # Remove the copy: on a full disk it would take the space that this log needs.
            fresh.unlink(missing_ok=True)
            self._fd, self._pending = old, pending
            self._end, self._room, self._unsynced = place
            # Only the copy failed, so this log remains usable.
            self._failure = None
            raise
        os.close(old)
        self._unsynced = False
        self._batch += 1
        if self.durability == "fdatasync":
            self._sync_name()

    def read_all(self) -> list[bytes]:
        """Sync and return every record, oldest first, so that no caller acts on records that a power cut can lose."""
        self.sync()
        return [record.body for record in self._records()]

    def close(self) -> None:
        """Close and unlock the file. Unless the log has failed, sync it and free the unused space first."""
        if self._fd >= 0:
            if self._failure is None:
                self.sync()
                os.ftruncate(self._fd, self._end)
            os.close(self._fd)
            self._fd = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _write(self, data: bytes, zeros_ahead: bool = False) -> None:
        view = memoryview(data)
        try:
            if self._end + len(view) > self._room:
                self._make_room(len(view))
            while view:
                written = os.pwrite(self._fd, view, self._end)
                self._end += written
                view = view[written:]
            if zeros_ahead and self._end >= self._zeroed:
                self._write_zeros()
        except OSError as error:
            raise self._failed(f"cannot write the log: {error.strerror}; free space or check the disk") from error

    def _make_room(self, size: int) -> None:
        self._room = self._end + max(size, ROOM_BYTES)
        # Without `posix_fallocate` the file grows as it is written.
        if hasattr(os, "posix_fallocate"):
            try:
                os.posix_fallocate(self._fd, self._end, self._room - self._end)
            except OSError as error:
                if error.errno not in _PREALLOCATION_REFUSED:
                    raise

    def _write_zeros(self) -> None:
        """Fill the next part of the preallocated space with zeros, one page per write. A single long write would make
        the kernel use large pages, which are slower to sync."""
        page = len(_PAGE)
        self._zeroed = min(self._end + ZEROED_BYTES, self._room) // page * page
        for offset in range(-(-self._end // page) * page, self._zeroed, page):
            os.pwrite(self._fd, _PAGE, offset)

    def _sync_file(self) -> None:
        if self.durability == "none":
            return
        try:
            sync_file(self._fd, data_only=True)
        except OSError as error:
            raise self._failed(f"cannot sync the log to disk: {error.strerror}; the node must stop") from error

    def _sync_name(self) -> None:
        try:
            sync_folder(self.path.parent)
        except OSError as error:
            raise self._failed(f"cannot sync the log's folder to disk: {error.strerror}; the node must stop") from error

    def _failed(self, why: str) -> LogError:
        self._failure = LogError(f"{self.path}: {why}")
        return self._failure

    def _refuse_after_a_failure(self) -> None:
        if self._failure is not None:
            raise LogError(f"log operation refused after a failure: {self._failure}") from self._failure
