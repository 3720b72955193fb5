"""The venue's append-only event file, written before each response so that a killed venue recovers fully.

Layout: an 8-byte magic, then frames of length (uint32), CRC-32 of the body (uint32) and body. A frame holds all events
of one or more requests, so a request is never partly recovered. A torn tail from a crash during a write is truncated to
the last complete frame, but damage followed by more data is an error. Nothing is therefore written after a failed
write.

A large file is moved to the folder `archive` and compressed there. Its successor starts with another magic and the
position at which it continues. Positions count bytes as if all files were one.
"""

from __future__ import annotations

import io
import os
import struct
import sys
import threading
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

from core.exchanges.local.events import VenueEvent, pack_events, unpack_events
from net.storage.compressed import SUFFIX, DamagedFileError, read_compressed, write_compressed
from net.storage.files import DamageError, sync_file, sync_folder, take_lock

TRADER: Final = 1
"""Owner id of the swarm's account."""
JOURNAL_NAME: Final = "venue.journal"

MAGIC: Final = b"TTVENUE1"
CONTINUED_MAGIC: Final = b"TTVENUE2"
SEGMENT_BYTES: Final = 4_000_000
"""Size at which the file moves to the archive."""
COMPRESSED_BYTES_MAX: Final = 16 * SEGMENT_BYTES
"""A larger file, which only an earlier release writes, is archived uncompressed: compression happens in memory."""
_UNCOMPRESSED: Final = ".events"
_CONTINUED: Final = struct.Struct("<8sQI")  # magic, then the position of the first frame
_FRAME: Final = struct.Struct("<II")
_CHUNK: Final = 1 << 20


class JournalError(RuntimeError):
    """The file is not a venue journal, is damaged before its tail, or cannot be written."""


class DamagedJournalError(JournalError, DamageError):
    """The venue's journal no longer holds what was written to it."""


@dataclass(frozen=True, slots=True)
class Position:
    """A position in a journal, between two frames."""

    end: int
    """Number of bytes before the position."""
    checksum: int
    """CRC-32 of those bytes, which detects damage without decoding their events."""


BEGINNING: Final = Position(len(MAGIC), zlib.crc32(MAGIC))


class VenueJournal:
    """The venue's open event journal. An advisory lock keeps a second process from opening it."""

    def __init__(self, path: Path, segment_bytes: int = SEGMENT_BYTES) -> None:
        self.path = path
        self._segment_bytes = segment_bytes
        self._file = _open_locked(path)
        if os.fstat(self._file).st_size < len(MAGIC):
            os.ftruncate(self._file, 0)
            os.write(self._file, MAGIC)
        self.position = BEGINNING
        """The position after the last frame that `recover` read or `append` wrote."""
        self._failed = ""
        self._start = BEGINNING
        """The position of the current file's first frame."""
        self._compressing: threading.Thread | None = None

    def start_at(self, position: Position) -> bool:
        """Make `recover` begin at `position`. Return False, and change nothing, if it is not in the current file."""
        if position == BEGINNING:
            self.position = position
            return True
        with self.path.open("rb") as file:
            start = _read_header(file, self.path)
            checksum, left = start.checksum, position.end - start.end
            while left > 0 and (data := file.read(min(left, _CHUNK))):
                checksum, left = zlib.crc32(data, checksum), left - len(data)
        if left or checksum != position.checksum:
            return False
        self.position = position
        return True

    def recover(self) -> Iterator[list[VenueEvent]]:
        """Yield the events of each frame from `position` onward, then truncate any torn tail. Raises JournalError."""
        with self.path.open("rb", _CHUNK) as file:
            self._start = _read_header(file, self.path)
            hidden_bytes = self._start.end - file.tell()
            for frame, events in _requests(file, self.path, self._start, self.position.end):
                self._passed(frame)
                yield events
        size, whole = os.fstat(self._file).st_size, self.position.end - hidden_bytes
        if whole < size:
            os.ftruncate(self._file, whole)

    def rotate_if_large(self) -> None:
        """Move a large file to the archive and continue in a new one. Raises JournalError.

        Call it right after a checkpoint: a restart then needs only the new file.
        """
        is_busy = self._compressing is not None and self._compressing.is_alive()
        if self._failed or is_busy or self.position.end - self._start.end < self._segment_bytes:
            return
        try:
            self._rotate()
        except OSError as error:
            self._failed = f"{self.path} cannot be archived: {error}"
            raise JournalError(self._failed) from error
        self._compressing = threading.Thread(target=_compress, args=(self.path,), name="compressor", daemon=True)
        self._compressing.start()

    def _rotate(self) -> None:
        """Archive the current file and continue in a new one. Throughout the swap, `path` exists and is locked."""
        archived, successor = _segment_file(self.path, self._start.end), self.path.with_suffix(".next")
        archived.parent.mkdir(mode=0o700, exist_ok=True)
        for leftover in (archived, successor):
            leftover.unlink(missing_ok=True)
        sync_file(self._file, data_only=True)
        os.link(self.path, archived)
        sync_folder(archived.parent)
        file = _open_locked(successor)
        try:
            os.write(file, _CONTINUED.pack(CONTINUED_MAGIC, self.position.end, self.position.checksum))
            sync_file(file)
            successor.replace(self.path)
        except OSError:
            os.close(file)
            raise
        os.close(self._file)
        self._file, self._start = file, self.position
        sync_folder(self.path.parent)

    def _passed(self, frame: bytes) -> None:
        end, checksum = self.position.end, self.position.checksum
        self.position = Position(end + len(frame), zlib.crc32(frame, checksum))

    def append(self, events: Sequence[VenueEvent]) -> None:
        """Write `events`, which must not end mid-request, as one frame. After this call they survive a process crash.

        Raises JournalError if the write fails, and on every later call, because the journal then lacks events.
        """
        if self._failed:
            raise JournalError(self._failed)
        if not events:
            return
        try:
            self._write(events)
        except OSError as error:
            self._failed = f"{self.path} cannot be written: {error}"
            raise JournalError(self._failed) from error

    def _write(self, events: Sequence[VenueEvent]) -> None:
        body = pack_events(events)
        data = _FRAME.pack(len(body), zlib.crc32(body)) + body
        written = os.write(self._file, data)
        while written < len(data):
            written += os.write(self._file, data[written:])
        self._passed(data)

    def close(self) -> None:
        if self._compressing is not None:
            self._compressing.join()
        os.close(self._file)


def journal_path(directory: Path) -> Path:
    return directory / JOURNAL_NAME


def read_events(path: Path) -> Iterator[VenueEvent]:
    """Yield every fully written event of a journal and its archive, even while the venue runs. Raises JournalError."""
    with path.open("rb", _CHUNK) as file:
        for _, events in _requests(file, path, _read_header(file, path), BEGINNING.end):
            yield from events


def is_whole(path: Path) -> bool:
    """Return whether a stopped venue's journal exists, and ends with a whole frame. Raises JournalError or OSError."""
    if not path.exists() or not (size := path.stat().st_size):
        return False
    with path.open("rb", _CHUNK) as file:
        _read_header(file, path)
        start = file.tell()
        return start + sum(len(frame) for frame, _ in _frames(file, size, path)) == size


def _open_locked(path: Path) -> int:
    file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
    if not take_lock(file):
        os.close(file)
        raise JournalError(f"{path} is held by another venue process; stop it first")
    return file


def _segment_file(path: Path, start: int) -> Path:
    return path.parent / "archive" / f"{path.stem}-{start:020}{_UNCOMPRESSED}"


def _compress(path: Path) -> None:
    """Compress the journal's archived files, including any that a crash left uncompressed."""
    try:
        for file in sorted(_segment_file(path, 0).parent.glob(f"*{_UNCOMPRESSED}")):
            if file.stat().st_size <= COMPRESSED_BYTES_MAX:
                write_compressed(file.with_suffix(SUFFIX), file.read_bytes())
                file.unlink()
    except OSError as error:
        print(f"the venue could not compress its archived journal, and keeps it uncompressed: {error}", file=sys.stderr)


def _open_segment(file: Path) -> BinaryIO:
    try:
        return file.open("rb", _CHUNK)
    except FileNotFoundError:
        pass  # The segment has been compressed.
    try:
        return io.BytesIO(read_compressed(file.with_suffix(SUFFIX)))
    except FileNotFoundError:
        raise JournalError(f"{file.with_suffix(SUFFIX)} is missing; it holds earlier events of the venue") from None
    except DamagedFileError as error:
        raise DamagedJournalError(str(error)) from None


def _read_header(file: BinaryIO, path: Path) -> Position:
    """Read a file's header, and return the journal position of its first frame."""
    magic = file.read(len(MAGIC))
    if magic == MAGIC:
        return BEGINNING
    header = magic + file.read(_CONTINUED.size - len(MAGIC))
    if magic != CONTINUED_MAGIC or len(header) < _CONTINUED.size:
        raise JournalError(f"{path} is not a venue journal (it starts with {magic!r})")
    return Position(*_CONTINUED.unpack(header)[1:])


def _requests(file: BinaryIO, path: Path, start: Position, at: int) -> Iterator[tuple[bytes, list[VenueEvent]]]:
    """Yield each frame and its events from journal position `at` onward, including those in archived files.

    `file` is the current file. It must be positioned at its first frame, whose journal position is `start`.
    """
    size = os.fstat(file.fileno()).st_size
    while at < start.end:
        name, before = _segment_file(path, at), at
        with _open_segment(name) as segment:
            segment_size = segment.seek(0, os.SEEK_END)
            segment.seek(0)
            _read_header(segment, name)
            for frame, events in _frames(segment, segment_size, name):
                at += len(frame)
                yield frame, events
        if not before < at <= start.end:
            raise DamagedJournalError(
                f"{name} is damaged: this segment of the venue's journal does not end where the next segment begins"
            )
    file.seek(at - start.end, os.SEEK_CUR)
    yield from _frames(file, size, path)


def _frames(file: BinaryIO, size: int, path: Path) -> Iterator[tuple[bytes, list[VenueEvent]]]:
    """Yield each whole frame with its events, from the file's current offset up to `size`."""
    at = file.tell()
    while at + _FRAME.size <= size:
        head = file.read(_FRAME.size)
        length, checksum = _FRAME.unpack(head)
        end = at + _FRAME.size + length
        body = file.read(length) if end <= size else b""
        if length == 0 or len(body) < length or zlib.crc32(body) != checksum:
            if length and end < size:
                raise DamagedJournalError(f"{path} is damaged at byte {at}, {size - end} bytes before its end")
            return
        try:
            events = unpack_events(body)
        except ValueError as error:
            raise JournalError(f"{path}, byte {at}: {error}") from error
        yield head + body, events
        at = end
