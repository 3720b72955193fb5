"""Keeps the new objects of forked processes out of the pages that they share with their parent.

Imports leave thousands of free blocks between long-lived objects. Python's allocator uses those blocks first, and
each write to one makes the system copy a whole page, in every forked process.
"""

from __future__ import annotations

import ctypes
from typing import Final

_BLOCK_SIZES: Final = range(16, 513, 16)
"""The size classes of Python's allocator for small objects, in bytes."""
_POOL_BYTES: Final = 16_384
"""A pool holds blocks of one size. The allocator begins an unused pool only when all others of that size are full."""
_UNUSED_POOL_BYTES_MIN: Final = 0.9 * _POOL_BYTES
_BLOCKS_MAX: Final = 10_000
"""Limit for each size, in case another allocator is in use."""


def fill_heap_gaps() -> None:
    """Allocate the free blocks between existing objects, and never free them. Call this just before forking."""
    allocate = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t)(("PyObject_Malloc", ctypes.pythonapi))
    for size in _BLOCK_SIZES:
        current_pool = 0
        taken_bytes = 0
        for _ in range(_BLOCKS_MAX):
            pool = allocate(size) // _POOL_BYTES
            if pool != current_pool:
                current_pool = pool
                taken_bytes = 0
            taken_bytes += size
            if taken_bytes > _UNUSED_POOL_BYTES_MIN:
                break
