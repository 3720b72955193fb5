"""Keeps the new objects of forked processes out of the pages that they share with their parent.

Imports leave thousands of free blocks between long-lived objects. The allocators use those blocks first, and
each write to one makes the system copy a whole page, in every forked process.
"""

from __future__ import annotations

import ctypes
import gc
import sys
from typing import Final

_BLOCK_SIZES: Final = range(16, 513, 16)
"""The size classes of Python's allocator for small objects, in bytes."""
_POOL_BYTES: Final = 16_384
"""A pool holds blocks of one size. The allocator begins an unused pool only when all others of that size are full."""
_UNUSED_POOL_BYTES_MIN: Final = 0.9 * _POOL_BYTES
_C_BLOCK_SIZES: Final = (1_024, 24)
"""The large blocks save calls. The small ones, which are the smallest of glibc's `malloc`, fill the rest."""
_C_HEADER_BYTES_MAX: Final = 32
_C_GAP_BYTES_MAX: Final = 16_384
"""A larger gap consists mostly of whole pages, which share nothing. `malloc` begins one when all smaller are full."""
_BLOCKS_MAX: Final = 50_000
"""Limit for each size, in case another allocator is in use."""


def fill_heap_gaps() -> None:
    """Allocate the free blocks between existing objects, and never free them.

    Call this just before forking, and after `gc.freeze`.
    """
    _empty_interpreter_caches()
    _fill_python_gaps()
    _fill_c_gaps()


def _empty_interpreter_caches() -> None:
    """Empty the caches that refer to objects all over the heap. Each process would write to these to replace them."""
    if sys.version_info >= (3, 13):
        sys._clear_internal_caches()
    else:
        sys._clear_type_cache()
    gc.collect()  # Only a full collection empties the lists of free tuples and dictionaries. It skips frozen objects.


def _fill_python_gaps() -> None:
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


def _fill_c_gaps() -> None:
    allocate = ctypes.CFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t)(("malloc", ctypes.CDLL(None)))
    for size in _C_BLOCK_SIZES:
        gap_start = 0
        previous = 0
        for _ in range(_BLOCKS_MAX):
            address = allocate(size)
            if not 0 < address - previous <= size + _C_HEADER_BYTES_MAX:
                gap_start = address
            if address - gap_start > _C_GAP_BYTES_MAX:
                break
            previous = address
