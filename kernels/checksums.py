"""Checksums for numba's cache files.

numba neither syncs nor verifies these files, so a power cut can leave them empty, truncated or partly zero. Catching
errors while loading is not enough: zeros inside the machine code unpickle well, and then crash the process.

An index (`.nbi`) is two pickles and a data file (`.nbc`) is one. Unpickling ignores whatever follows them, so the
checksum is appended to the file itself, and cannot go stale when another process replaces the file.
"""

from __future__ import annotations

import io
import zlib
from pathlib import Path
from typing import Final

INDEX_SUFFIX: Final = ".nbi"

_LABEL: Final = b"\ncrc32 "
_TRAILER_BYTES: Final = len(_LABEL) + 8


def add_checksum(file: Path) -> None:
    """Append a checksum to `file`, unless it has one or is incomplete. Raises OSError."""
    with file.open("r+b") as stream:
        data = stream.read()
        if data[-_TRAILER_BYTES:].startswith(_LABEL):
            return
        if _pickled_bytes(data, file.suffix) == len(data):
            # Not in append mode: two processes that do this at once write the same bytes at the same offset.
            stream.write(_trailer(data))


def is_intact(file: Path) -> bool:
    """Return whether `file` matches its checksum or, if it has none yet, is complete. Raises OSError."""
    data = file.read_bytes()
    if data.endswith(_trailer(data[:-_TRAILER_BYTES])):
        return True
    # Another process may have just compiled this file, and be about to write its checksum.
    size = _pickled_bytes(data, file.suffix)
    return size is not None and _trailer(data[:size]).startswith(data[size:])


def _trailer(content: bytes) -> bytes:
    return b"%b%08x" % (_LABEL, zlib.crc32(content))


def _pickled_bytes(data: bytes, suffix: str) -> int | None:
    """Return the length of the pickles at the start of `data`, or None if they are malformed. Nothing is executed."""
    import pickletools  # An ordinary start does not need it.

    stream = io.BytesIO(data)
    pickles = 2 if suffix == INDEX_SUFFIX else 1
    try:
        for _ in range(pickles):
            opcodes = [opcode.name for opcode, _, _ in pickletools.genops(stream)]
            if opcodes[0] != "PROTO":
                return None
    except ValueError:
        return None
    return stream.tell()
