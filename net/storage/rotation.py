"""Size limits for text files that grow line by line, such as logs.

A full file becomes `NAME.1`, the previous `NAME.1` becomes `NAME.2`, and so on; the oldest is deleted.
"""

from __future__ import annotations

import os
import shutil
import stat
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

from net.storage.files import take_lock

FILES_KEPT: Final = 9
"""Number of rotated files kept in addition to the current one."""
LOG_BYTES_MAX: Final = 4_000_000
ROTATED: Final = "{name} reached {mb:g} MB: earlier lines are in {name}.1; older files than {name}.{kept} are deleted"
_OFFSET_BITS: Final = 40
_NOTE_BYTES_MAX: Final = 1_000


def older(path: Path, number: int = 1) -> Path:
    return path.with_name(f"{path.name}.{number}")


def rotation_note(path: Path, bytes_max: int) -> str:
    return ROTATED.format(name=path.name, mb=bytes_max / 1e6, kept=FILES_KEPT)


def _shift(path: Path) -> None:
    for number in range(FILES_KEPT - 1, 0, -1):
        if older(path, number).exists():
            older(path, number).replace(older(path, number + 1))


def append_line(path: Path, line: bytes, bytes_max: int, first_line: Callable[[], bytes]) -> None:
    """Append to a file that several processes write, and rotate it first if it is full. Raises OSError.

    `first_line` returns the line that starts a new file. It must differ each time, for example by a timestamp.
    """
    while True:
        with path.open("ab") as file:
            if file.seek(0, os.SEEK_END) < bytes_max:
                file.write(line)
                return
            if not take_lock(file):  # Never wait: the process that is rotating may be frozen.
                file.write(line)
                return
            if os.path.samestat(os.fstat(file.fileno()), path.stat()):
                successor = path.with_name(f"{path.name}.next")
                successor.write_bytes(first_line() + line)
                _shift(path)
                os.link(path, older(path))  # not a rename: another writer would create the missing file
                successor.replace(path)
                return


def read_lines(path: Path, cursor: int, bytes_max: int) -> tuple[list[bytes], int]:
    """Return the whole lines after `cursor` in a file from `append_line`, and the next cursor.

    Cursor 0 is the start of the current file. Any other cursor holds the checksum of a file's first line and an offset
    in that file, so a reader misses nothing when the file is rotated. At most `bytes_max` are read from each file.
    """
    wanted, offset = divmod(cursor, 1 << _OFFSET_BITS)
    parts: dict[int, bytes] = {}
    for number in range(FILES_KEPT + 1):
        try:
            with (older(path, number) if number else path).open("rb") as file:
                identity = zlib.crc32(file.readline(_NOTE_BYTES_MAX))
                start = file.seek(offset if identity == wanted else 0)
                data = file.read(bytes_max)
        except FileNotFoundError:
            break
        data = parts.setdefault(identity, data[: data.rfind(b"\n") + 1])
        if not number:
            cursor = (identity << _OFFSET_BITS) + start + len(data) if start or data else 0
        if identity == wanted or not offset:
            break
    return [line for data in reversed(parts.values()) for line in data.splitlines()], cursor


def rotate_logs(folder: Path, bytes_max: int = LOG_BYTES_MAX) -> list[Path]:
    """Rotate the full `*.log` files of a folder, and return them. Raises OSError.

    Their processes keep them open for appending, so each is copied and then truncated. A line that is written in the
    instant between the two is lost.
    """
    full = [path for path in sorted(folder.glob("*.log")) if path.stat().st_size >= bytes_max]
    for path in full:
        copy = path.with_name(f"{path.name}.next")
        copy.touch(mode=stat.S_IMODE(path.stat().st_mode))  # A private log must not become readable by others.
        shutil.copyfile(path, copy)
        _shift(path)
        copy.replace(older(path))
        with path.open("a+b", buffering=0) as log, older(path).open("ab") as rest:
            log.seek(rest.tell())
            late = log.read()
            log.truncate(0)
            log.write(f"{rotation_note(path, bytes_max)}\n".encode())
            rest.write(late)
    return full
