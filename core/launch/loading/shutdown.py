"""Decides whether a process that has run a user's strategy may skip Python's shutdown.

The shutdown frees every object, which takes about half a second once numba is loaded. A strategy may rely on it to
flush a file that it never closed, to close a generator, or to call a `__del__` method. Threads and `atexit` handlers
finish in either case, and the check comes after them.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import gc
import io
import os
from types import GeneratorType


class ShutdownCheck:
    """Looks for anything that the process has acquired since this object was created, and that needs finalising."""

    def __init__(self) -> None:
        self._descriptors = _writable_descriptors()

    def is_needed(self) -> bool:
        """Return whether skipping the shutdown could lose something. Objects frozen by `gc.freeze` are not examined."""
        if self._descriptors is None or _writable_descriptors() != self._descriptors:
            return True
        return any(map(_has_finaliser, gc.get_objects()))


def flush_native_streams() -> None:
    """Write what native code has printed through the C library, whose buffers `os._exit` would discard."""
    ctypes.CDLL(None).fflush(None)


def _writable_descriptors() -> set[int] | None:
    """Return the file descriptors that are open for writing, or None if the system does not list them."""
    try:
        names = os.listdir("/dev/fd")
    except OSError:
        return None
    writable = set()
    for descriptor in map(int, names):
        with contextlib.suppress(OSError):  # The listing's own descriptor is closed by now.
            if fcntl.fcntl(descriptor, fcntl.F_GETFL) & (os.O_WRONLY | os.O_RDWR):
                writable.add(descriptor)
    return writable


def _has_finaliser(each: object) -> bool:
    """Return whether `each` is a class with `__del__`, a suspended generator or an open writer."""
    if type(each) is GeneratorType:
        return each.gi_suspended
    if type(each) is io.FileIO:  # It may share an older descriptor, such as that of standard output.
        return not each.closed and each.writable()
    return issubclass(type(each), type) and "__del__" in vars(each)
