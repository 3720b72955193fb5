"""Explains errors of files and folders to the user: the cause, and what to do."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final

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
    """A sentence; without a way out where none is known."""
    place = f"{error.filename}: " if error.filename is not None else ""
    advice = _WAYS_OUT.get(error.errno or 0, "")
    return f"{place}{error.strerror or error}{'; ' if advice else ''}{advice}"


_ROOM_MIN_BYTES: Final = 1 << 20
"""With less, a process that starts finds no room for its files."""
_FULL_DISK: Final = "the disk that holds "
_NO_ROOM: Final = tuple(os.strerror(number) for number in (errno.ENOSPC, errno.EDQUOT))


def is_full(folder: Path) -> bool:
    """Whether the disk that holds `folder` has no room for a process's files, as far as the system tells."""
    try:
        disk = os.statvfs(folder)
    except OSError:
        return False
    free = disk.f_bfree if os.geteuid() == 0 else disk.f_bavail
    return free * disk.f_frsize < _ROOM_MIN_BYTES or (disk.f_files > 0 and disk.f_ffree == 0)


def full_disk(folder: Path) -> str:
    """What to do about the full disk that holds `folder`; empty where there is room."""
    return f"{_FULL_DISK}{folder} is full: free some space; stopped processes then restart" if is_full(folder) else ""


def full_disk_in(phase: str) -> str:
    """What a monitor's word on the whole swarm says of a full disk (`full_disk`); empty where it says nothing."""
    _, found, rest = phase.partition(_FULL_DISK)
    return found + rest


def names_full_disk(cause: str) -> bool:
    """Whether the text of an error says that there was no room, or no more for this user."""
    return any(words in cause for words in _NO_ROOM)
