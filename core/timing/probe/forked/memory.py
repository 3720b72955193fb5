"""Change the memory mappings of a forked copy. These functions have an effect only on Linux."""

from __future__ import annotations

import os
import sys
from typing import Any

_PROT_READ = 1
_MADV_POPULATE_READ, _MADV_POPULATE_WRITE = 22, 23
PREFAULT_MAX_BYTES = 1 << 30


def protect_shared() -> bool:
    """Make writable shared memory read-only, because a write would reach the program. Return whether there is any."""
    shared = [line for line in _lines("maps") if line.split(None, 2)[1] in (b"rw-s", b"rwxs")]
    for line in shared:
        if _libc().mprotect(*_extent(line), _PROT_READ):
            raise OSError("shared memory cannot be made read-only")
    return bool(shared)


def prefault() -> bool:
    """Touch the process's pages, so that the first call after a fork has no page faults. Return whether it worked."""
    regions, header = [], b""
    for line in _lines("smaps"):
        if not line[:1].isupper():
            header = line
        elif line.startswith(b"Rss:"):
            start, size = _extent(header)
            permissions = header.split(None, 2)[1]
            # Leave out reserved address space, such as the stacks of threads.
            if permissions == b"rw-p" and size <= 8 * 1024 * int(line.split()[1]) + (1 << 20):
                regions.append((start, size, _MADV_POPULATE_WRITE))
            elif permissions in (b"r-xp", b"r--p") and size <= 64 << 20:
                regions.append((start, size, _MADV_POPULATE_READ))
    if sum(size for _, size, advice in regions if advice == _MADV_POPULATE_WRITE) > PREFAULT_MAX_BYTES:
        return False
    libc = _libc()
    return 0 in [libc.madvise(*region) for region in regions]


def _lines(name: str) -> list[bytes]:
    if sys.platform != "linux" or not os.path.exists(f"/proc/self/{name}"):
        return []
    with open(f"/proc/self/{name}", "rb") as file:
        return file.read().splitlines()


def _extent(line: bytes) -> tuple[int, int]:
    start, end = (int(address, 16) for address in line.split(None, 1)[0].split(b"-"))
    return start, end - start


def _libc() -> Any:
    import ctypes  # Rarely needed, and slow to import.

    libc = ctypes.CDLL(None)
    libc.mprotect.argtypes = libc.madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    return libc
