"""Uses descriptors in a program that may close them at any moment and reuse their numbers, as a daemon does.

Every function of `os` releases the interpreter lock, so the program could do that between a check and the next call.
"""

from __future__ import annotations

import os
import sys
from errno import EBADF, ESPIPE
from functools import partial
from itertools import compress

from ..hooking.atomic import CALL
from .libc import c_function, can_call_libc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

HIGH_NUMBER = 56
"""Growing the table beyond its first 64 descriptors would pause a program with threads for milliseconds."""
_MARK = os.O_RDONLY | os.O_DSYNC | os.O_NONBLOCK
"""The flags that identify the probe's files. A program has no reason to synchronise writes to a file that it reads."""
_MARK_BITS = _MARK | os.O_ACCMODE
_F_GETFL = 3
_F_DUPFD_CLOEXEC = 1030
_GLOB_RESULT_BYTES = 256
"""More than the size of a `glob_t`."""


def _load_functions() -> tuple[Any, Any]:
    """Return `fcntl` and `close` of the C library, or twice None if the probe's files cannot be identified here."""
    if sys.platform != "linux":
        return None, None
    try:
        fcntl = c_function("fcntl")
        close = c_function("close")
        file = c_function("open")(b"/proc/self/stat", _MARK)
        keeps_mark = fcntl(file, _F_GETFL) & _MARK_BITS == _MARK  # A sandbox that emulates Linux may drop flags.
        close(file)
    except Exception:  # Python was built without ctypes, or an audit hook forbids it.
        return None, None
    return (fcntl, close) if keeps_mark else (None, None)


_fcntl, _close = _load_functions()
_open: Any = None if _fcntl is None else c_function("open")
_pread: Any = None if _fcntl is None else c_function("pread")
_glob: Any = None if _fcntl is None else c_function("glob")
_free_glob: Any = None if _fcntl is None else c_function("globfree")


def _closer(opened: list[int]) -> Iterator[Any]:
    """Return an iterator that closes the one file in `opened` if it has the mark. It runs only C code."""
    if _fcntl is None or not can_call_libc():
        return map(os.close, opened)
    flags = map(_fcntl, opened, (_F_GETFL,))
    has_mark = map(_MARK.__eq__, map(_MARK_BITS.__and__, flags))
    return map(_close, compress(opened, has_mark))


def read_file(path: str, size: int, offset: int) -> bytes:
    """Return a part of a file, or no bytes if those may have come from a file of the program."""
    opened: list[int] = []
    closer = _closer(opened)
    try:
        # After a plain call, a signal handler could raise before the descriptor is stored, and so leave it open.
        opened += (CALL[partial(os.open, path, _MARK)],)
        data = os.pread(opened[0], size, offset)
    except OSError as error:
        if error.errno in (EBADF, ESPIPE):  # This is the only sign of a reused number if there is no `_fcntl`.
            del opened[:]
        raise
    finally:
        closed = [*closer]
    return data if closed else b""


def read_keeping_lock(path: str, size: int) -> bytes | None:
    """Return the start of a file like `read_file`, but without releasing the interpreter lock.

    Returns no bytes if the file cannot be read, and None if the C library cannot be called.
    """
    if _fcntl is None or not can_call_libc():
        return None
    data = bytes(size)
    opened: list[int] = []
    closer = _closer(opened)
    try:
        opened += (CALL[partial(_open, path.encode(), _MARK | os.O_CLOEXEC)],)
        length = _pread(opened[0], data, size, None)  # None is an offset of 0 that has the width of an `off_t`.
    finally:
        closed = [*closer]
    return data[: max(length, 0)] if closed else b""


def has_name_ending(folder: str, suffix: str) -> bool:
    """Return whether a name in `folder` ends with `suffix`. Raises OSError if there is no such folder."""
    if _glob is None or not can_call_libc() or not os.path.isdir(folder):
        return any(name.endswith(suffix) for name in os.listdir(folder))
    # `glob` opens and closes the folder in one call, during which the program cannot run.
    escaped = "".join("\\" + letter if letter in "\\*?[" else letter for letter in folder)
    result = bytes(_GLOB_RESULT_BYTES)
    is_found: bool = _glob(os.fsencode(f"{escaped}/*{suffix}"), 0, None, result) == 0
    if is_found:
        _free_glob(result)
    return is_found


def move_to_high_number(descriptor: int) -> int:
    """Return the new number of a lasting descriptor. New files get the lowest free number, so it is reused late."""
    if _fcntl is None or not can_call_libc():
        return descriptor
    moved: int = _fcntl(descriptor, _F_DUPFD_CLOEXEC, HIGH_NUMBER)
    if moved < 0:
        return descriptor
    _close(descriptor)
    return moved
