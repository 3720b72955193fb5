"""Finds the k nearest patterns on the GPU, in a library that stays there.

Every cell takes the same float32 operations as in `kernels.dtw_batch`, and ties go to the lower index. The result is
therefore that of `kernels.dtw_topk` bit for bit, so nodes with and without a GPU agree.
"""

from __future__ import annotations

import functools
import math
import threading
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from kernels.checks import checked, checked_band
from kernels.gpu import cuda

DISTANCES_AT_ONCE: Final = 32_000_000
"""Maximum distances held on the device, at 4 bytes each. Further windows take another launch."""
DISTANCE_THREADS: Final = 128
RANKING_THREADS: Final = 512
"""Threads that rank the distances of one window; a power of two."""

_INFINITY: Final = np.float32(np.inf)
_INDEX_BITS: Final = 32
_INDEX_MASK: Final = (1 << _INDEX_BITS) - 1
_NO_KEY: Final = np.iinfo(np.int64).max


class DeviceLibrary:
    """A pattern library in the GPU's memory, with the buffers of a search."""

    def __init__(self, patterns: NDArray[np.float32], band: int, k: int, windows: int) -> None:
        """Upload `patterns`, float32 [patterns, steps], for searches of about `windows` windows and `k` neighbours.

        Raises ValueError on NaN, infinity, magnitudes above 1e15, wrong dtype or rank, or a band or k out of range.
        """
        patterns = checked("patterns", patterns, np.float32, 2)
        count, steps = patterns.shape
        if not 1 <= k <= count:
            raise ValueError(f"k must lie between 1 and the {count} patterns of the library, got {k}")
        at_once = max(1, min(windows, DISTANCES_AT_ONCE // count))
        self._kernel = distance_kernel(steps, min(checked_band(band), steps - 1))
        # Transposed, so that neighbouring threads read neighbouring addresses.
        self._columns = cuda.to_device(np.ascontiguousarray(patterns.T))
        self._staged = np.zeros((at_once, steps), np.float32)
        self._windows = cuda.to_device(self._staged)
        self._distances = cuda.device_array((at_once, count), np.float32)
        self._keys = cuda.device_array((at_once, k), np.int64)
        # The search of a cancelled cycle may still use the buffers when the next one begins.
        self._searching = threading.Lock()

    def nearest(self, windows: NDArray[np.float32]) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
        """Return the indices and distances, each [windows, k], of the patterns nearest to each window, nearest first.

        windows: float32 [windows, steps]. Raises ValueError as `kernels.dtw_topk.library_topk`.
        """
        windows = checked("windows", windows, np.float32, 2)
        at_once, steps = self._staged.shape
        if windows.shape[1] != steps:
            raise ValueError(f"windows have {windows.shape[1]} steps, the library's patterns {steps}")
        with self._searching:
            parts = [self._search(windows[first : first + at_once]) for first in range(0, len(windows), at_once)]
        keys = np.concatenate(parts)
        return keys & _INDEX_MASK, (keys >> _INDEX_BITS).astype(np.int32).view(np.float32)

    def _search(self, windows: NDArray[np.float32]) -> NDArray[np.int64]:
        """Return the keys of the nearest patterns, for as many windows as the buffers hold."""
        rows = len(windows)
        self._staged[:rows] = windows
        self._windows.copy_to_device(self._staged)
        blocks = math.ceil(self._columns.shape[1] / DISTANCE_THREADS)
        self._kernel[rows * blocks, DISTANCE_THREADS](self._windows, rows, self._columns, self._distances)
        rank_distances[rows, RANKING_THREADS](self._distances, self._keys)
        keys: NDArray[np.int64] = self._keys.copy_to_host()
        return keys[:rows]


@functools.cache
def distance_kernel(steps: int, band: int) -> Any:
    """Return the kernel that fills `distances` [windows, patterns], with one thread for each pair.

    With constant sizes the compiler unrolls the loop over the band, and keeps its cells in registers.
    """
    width = 2 * band + 1
    padded_steps = steps + 2 * band

    @cuda.jit
    def fill_distances(windows: Any, rows: int, columns: Any, distances: Any) -> None:
        # Consecutive blocks take the same patterns, which are then still in the cache.
        row = cuda.blockIdx.x % rows
        pattern = cuda.blockIdx.x // rows * DISTANCE_THREADS + cuda.threadIdx.x

        # Infinite padding makes the cells outside the matrix infinite, without a test in the inner loop.
        window = cuda.shared.array(padded_steps, np.float32)
        for at in range(cuda.threadIdx.x, padded_steps, DISTANCE_THREADS):
            window[at] = windows[row, at - band] if band <= at < band + steps else _INFINITY
        cuda.syncthreads()
        if pattern >= columns.shape[1]:
            return

        # At pattern step i, cells[offset] is the cost of reaching window step i + offset - band.
        cells = cuda.local.array(width, np.float32)
        for offset in range(width):
            cells[offset] = np.float32(0.0) if offset == band else _INFINITY
        # Unsigned indices save numba's test for negative ones, which would double the instructions.
        series = columns[:, pattern]
        for i in range(steps):
            value = series[np.uint64(i)]
            left = _INFINITY
            for offset in range(width):
                above = cells[offset + 1] if offset + 1 < width else _INFINITY
                difference = window[np.uint64(i + offset)] - value
                left = cuda.fma(difference, difference, min(min(above, cells[offset]), left))
                cells[offset] = left
        distances[row, pattern] = math.sqrt(cells[band])

    return fill_distances


@cuda.jit
def rank_distances(distances: Any, keys: Any) -> None:
    """Fill `keys` [windows, k] with the smallest keys of each window's distances, with one block for each window.

    A key holds a distance's bits above its index, so keys are unique and sort like distances. Each thread offers the
    smallest key of its share. When one wins, all threads search its share for its next offer.
    """
    row = distances[cuda.blockIdx.x]
    thread = cuda.threadIdx.x
    scratch = cuda.shared.array(RANKING_THREADS, np.int64)
    offer = _smallest_key(row, thread, RANKING_THREADS, -1)
    for rank in range(keys.shape[1]):
        best = _block_minimum(scratch, offer)
        winner = (best & _INDEX_MASK) % RANKING_THREADS
        found = _smallest_key(row, winner + thread * RANKING_THREADS, RANKING_THREADS * RANKING_THREADS, best)
        next_offer = _block_minimum(scratch, found)
        if thread == winner:
            keys[cuda.blockIdx.x, rank] = best
            offer = next_offer


@cuda.jit(device=True)
def _smallest_key(row: Any, first: int, stride: int, above: int) -> Any:
    """Return the smallest key greater than `above` among row[first::stride], or `_NO_KEY`."""
    smallest: Any = _NO_KEY
    for index in range(first, row.size, stride):
        key = np.int64(np.float32(row[np.uint64(index)]).view(np.int32)) << _INDEX_BITS | index
        smallest = min(smallest, key if key > above else _NO_KEY)
    return smallest


@cuda.jit(device=True)
def _block_minimum(scratch: Any, value: int) -> Any:
    """Return the minimum of the `value` of all threads in the block."""
    thread = cuda.threadIdx.x
    scratch[thread] = value
    half = RANKING_THREADS // 2
    while half:
        cuda.syncthreads()
        if thread < half:
            scratch[thread] = min(scratch[thread], scratch[thread + half])
        half //= 2
    cuda.syncthreads()
    smallest = scratch[0]
    cuda.syncthreads()  # The next call must not overwrite the result before every thread has read it.
    return smallest
