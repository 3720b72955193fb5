"""Explains file system errors to the user: the cause, and what to do."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final, NamedTuple

_PLACE: Final = "choose another path, or change its permissions"
_WAYS_OUT: Final = {
    errno.EACCES: _PLACE,
    errno.EPERM: _PLACE,
    errno.EROFS: "choose a writable path",
    errno.ENOSPC: "free some disk space, or choose another path",
    errno.EDQUOT: "free some disk space, or choose another path",
    errno.ENOENT: "check that the path exists",
    errno.EISDIR: "give the path of a file in it",
    errno.ENOTDIR: "give the path of a folder",
    errno.EEXIST: "name another",
    errno.EMFILE: "allow more open files (`ulimit -n`)",
}


def explained(error: OSError) -> str:
    """Describe `error` in one sentence, with advice if any is known for its errno."""
    place = f"{error.filename}: " if error.filename is not None else ""
    advice = _WAYS_OUT.get(error.errno or 0, "")
    return f"{place}{error.strerror or error}{'; ' if advice else ''}{advice}"


_ROOM_MIN_BYTES: Final = 1 << 20
"""Free space below which a starting process cannot create its files."""
_FULL_DISK: Final = "the disk that holds "
"""Start of the full-disk note in a swarm's status text. Recordings store the note, so this must not change."""
_NO_ROOM: Final = tuple(os.strerror(number) for number in (errno.ENOSPC, errno.EDQUOT))


def is_full(folder: Path) -> bool:
    """Return whether the disk that holds `folder` is out of space or inodes; False if that cannot be determined."""
    try:
        disk = os.statvfs(folder)
    except OSError:
        return False
    free = disk.f_bfree if os.geteuid() == 0 else disk.f_bavail
    return free * disk.f_frsize < _ROOM_MIN_BYTES or (disk.f_files > 0 and disk.f_ffree == 0)


def full_disk(folder: Path) -> str:
    """Return a message with advice if the disk that holds `folder` is full, or else an empty string."""
    return f"{_FULL_DISK}{folder} is full: free some space; stopped processes then restart" if is_full(folder) else ""


class FullDisk(NamedTuple):
    """The note about a full disk that a monitor appends to a swarm's status text (`core.model.phase`)."""

    message: str

    @classmethod
    def in_phase(cls, phase: str) -> FullDisk | None:
        _, found, rest = phase.partition(_FULL_DISK)
        return cls(found + rest) if found else None


def names_full_disk(cause: str) -> bool:
    return any(words in cause for words in _NO_ROOM)
