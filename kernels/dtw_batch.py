"""Dynamic time warping of windows against a whole library: LANES patterns per vector, TILE window steps per tile.

Same convention as `kernels.dtw`. The library is kept as a structure of arrays, `blocks[block, step, lane]`, so that one
load reads one step of LANES patterns. The recurrence runs over tiles of a few window steps whose cells stay in
registers; only a tile's last row goes to memory. `kernels.instruction_sets` gives the sizes. The loops do not allocate.

The kernel is single-threaded on purpose. Two threads (numba's omp layer) were measured in 60 interleaved rounds on two
cores that other processes also used (load 24), as in a swarm. With 20 windows, 1,000 patterns and m = 64, their best
round took 453 us against 891 us. Their median took 28,000 us against 990 us, because one thread waits at the barrier
while the other is descheduled. No workload from 11 us to 67 ms gained with 95 % confidence; the closest was 10,000
patterns, at 1.07 times (0.96 to 1.27). Parallelism comes from processes instead: nodes and mining workers.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from kernels import numpy_dtw
from kernels.checks import checked, checked_band, shaped
from kernels.compiled import BORROWING, njit
from kernels.readiness import is_compiled
from kernels.simd import (
    CACHE_LINE,
    INSTRUCTIONS,
    LANES,
    aligned_zeros,
    load,
    minimum_non_negative,
    multiply_add,
    smallest_lane,
    splat,
    square_root,
    store,
    subtract,
)

TILE: Final = INSTRUCTIONS.tile
"""Rows of the DTW cost matrix computed together. They share a column only if TILE <= 2 * band + 2."""

_INFINITY: Final = np.float32(np.inf)
_ZERO: Final = np.float32(0.0)


def pack_patterns(patterns: NDArray[np.float32]) -> NDArray[np.float32]:
    """Rearrange the patterns into blocks of LANES, as a structure of arrays.

    patterns: float32 [n, m], n and m >= 1. Returns float32 [ceil(n / LANES), m, LANES], the last block padded with
    zeros. Do not store the result: LANES depends on the processor. Raises ValueError on NaN, infinity, magnitudes above
    1e15, another dtype or rank, or an empty array.
    """
    patterns = checked("patterns", patterns, np.float32, 2)
    n, m = patterns.shape
    if n == 0 or m == 0:
        raise ValueError(f"patterns must hold at least one pattern of one step, got shape {patterns.shape}")
    n_blocks = -(-n // LANES)
    padded = np.zeros((n_blocks * LANES, m), np.float32)
    padded[:n] = patterns
    blocks = aligned_zeros(n_blocks, m, LANES)
    blocks[:] = padded.reshape(n_blocks, LANES, m).transpose(0, 2, 1)
    return blocks


def library_distances_batch(
    windows: NDArray[np.float32], blocks: NDArray[np.float32], n: int, band: int
) -> NDArray[np.float32]:
    """Return the DTW distance from every window to every pattern, in one compiled call that releases the GIL.

    windows: float32 [q windows, m steps]; blocks: from `pack_patterns`; n: the number of patterns. Returns float32 [q,
    n]. Sums are float32, so the relative error against the float64 reference is about 1e-6 at m = 64. Raises ValueError
    on NaN, infinity, magnitudes above 1e15, or wrong dtype, rank or shape.
    """
    windows = checked("windows", windows, np.float32, 2)
    blocks = checked_blocks(blocks, n, windows.shape[1])
    band = checked_band(band)
    if not is_compiled("dtw_batch"):
        steps_first = blocks.transpose(1, 0, 2).reshape(windows.shape[1], -1)[:, :n]
        return numpy_dtw.distances(windows, steps_first, band)
    distances = np.empty((windows.shape[0], n), np.float32)
    _batch(windows, blocks.reshape(-1), band, distances)
    return distances


def checked_blocks(blocks: Any, n: int, m: int) -> NDArray[np.float32]:
    """Return `blocks` as a read-only view. Raises ValueError unless its shape fits n patterns of m steps."""
    packed = shaped("blocks", blocks, np.float32, 3)
    if n < 1 or packed.shape != (-(-n // LANES), m, LANES):
        wanted = (-(-n // LANES), m, LANES)
        raise ValueError(f"blocks have shape {packed.shape}; {n} patterns of {m} steps need {wanted}")
    return packed


@njit(cache=True)
def cell(q: Any, y: Any, above: Any, diagonal: Any, left: Any) -> Any:
    """Return one cell of the DTW cost matrix, (q - y)² plus its cheapest neighbour, for LANES patterns at once."""
    difference = subtract(q, y)
    return multiply_add(difference, difference, minimum_non_negative(minimum_non_negative(above, diagonal), left))


@njit(cache=True, **BORROWING)
def one_row(window: Any, i: int, blocks: Any, base: int, m: int, band: int, row: Any, at: int = 0) -> None:
    """Compute row i of the DTW cost matrices for one block of patterns, overwriting row i - 1 in `row`.

    `row` holds one vector per column, and column -1 is at vector index `at`.
    """
    infinite = splat(_INFINITY)
    q = splat(window[i])
    first = max(0, i - band)
    diagonal = load(row, (at + first) * LANES)
    left = infinite
    for j in range(first, min(m, i + band + 1)):
        above = load(row, (at + j + 1) * LANES)
        left = cell(q, load(blocks, base + j * LANES), above, diagonal, left)
        diagonal = above
        store(row, (at + j + 1) * LANES, left)


@njit(cache=True, **BORROWING)
def two_rows(window: Any, i: int, blocks: Any, base: int, m: int, band: int, row: Any, at: int) -> None:
    """Compute rows i and i + 1 of the DTW cost matrices for one block of patterns.

    On entry, `row` holds row i - 1, starting at vector `at`. On return it holds row i + 1, starting at `at` - 1. With
    this shift a value stays in memory until it has been used as a diagonal, so it needs no register.
    """
    infinite = splat(_INFINITY)
    q0, q1 = splat(window[i]), splat(window[i + 1])
    a, b = infinite, infinite
    j = i - band
    if j >= 0:
        a = cell(q0, load(blocks, base + j * LANES), load(row, (at + j + 1) * LANES), load(row, (at + j) * LANES), a)
    for j in range(max(0, i - band + 1), min(m, i + band + 1)):
        y = load(blocks, base + j * LANES)
        next_a = cell(q0, y, load(row, (at + j + 1) * LANES), load(row, (at + j) * LANES), a)
        b = cell(q1, y, next_a, a, b)
        a = next_a
        store(row, (at + j) * LANES, b)
    j = i + band + 1
    if j < m:
        store(row, (at + j) * LANES, cell(q1, load(blocks, base + j * LANES), infinite, a, b))


@njit(cache=True, **BORROWING)
def four_rows(window: Any, i: int, blocks: Any, base: int, m: int, band: int, row: Any) -> None:
    """Compute rows i to i + 3 of the DTW cost matrices for one block of patterns; `band` must be at least 1.

    `row` holds row i - 1 on entry, and row i + 3 on return. Row i + k covers the columns i + k - band <= j <= i + k +
    band. So the four rows start one after another on the left edge (prologue), run together, and end one after another
    on the right edge (epilogue).
    """
    infinite = splat(_INFINITY)
    q0, q1, q2, q3 = splat(window[i]), splat(window[i + 1]), splat(window[i + 2]), splat(window[i + 3])
    a, b, c, d = infinite, infinite, infinite, infinite
    diagonal = load(row, max(0, i - band) * LANES)
    j = i - band
    if j >= 0:
        above = load(row, (j + 1) * LANES)
        a = cell(q0, load(blocks, base + j * LANES), above, diagonal, a)
        diagonal = above
    j += 1
    if 0 <= j < m:
        y, above = load(blocks, base + j * LANES), load(row, (j + 1) * LANES)
        next_a = cell(q0, y, above, diagonal, a)
        b = cell(q1, y, next_a, a, b)
        a, diagonal = next_a, above
    j += 1
    if 0 <= j < m:
        y, above = load(blocks, base + j * LANES), load(row, (j + 1) * LANES)
        next_a = cell(q0, y, above, diagonal, a)
        next_b = cell(q1, y, next_a, a, b)
        c = cell(q2, y, next_b, b, c)
        a, b, diagonal = next_a, next_b, above
    for j in range(max(0, i - band + 3), min(m, i + band + 1)):
        y, above = load(blocks, base + j * LANES), load(row, (j + 1) * LANES)
        next_a = cell(q0, y, above, diagonal, a)
        next_b = cell(q1, y, next_a, a, b)
        next_c = cell(q2, y, next_b, b, c)
        d = cell(q3, y, next_c, c, d)
        a, b, c, diagonal = next_a, next_b, next_c, above
        store(row, (j + 1) * LANES, d)
    j = i + band + 1
    if j < m:
        y = load(blocks, base + j * LANES)
        next_b = cell(q1, y, infinite, a, b)
        next_c = cell(q2, y, next_b, b, c)
        d = cell(q3, y, next_c, c, d)
        b, c = next_b, next_c
        store(row, (j + 1) * LANES, d)
    j += 1
    if j < m:
        y = load(blocks, base + j * LANES)
        next_c = cell(q2, y, infinite, b, c)
        d = cell(q3, y, next_c, c, d)
        c = next_c
        store(row, (j + 1) * LANES, d)
    j += 1
    if j < m:
        d = cell(q3, load(blocks, base + j * LANES), infinite, c, d)
        store(row, (j + 1) * LANES, d)


@njit(cache=True, **BORROWING)
def _lowest(row: Any, first: int, stop: int) -> Any:
    """Return the lowest cost in columns first..stop-1 of the latest row, over all lanes."""
    lowest = splat(_INFINITY)
    for j in range(first, stop):
        lowest = minimum_non_negative(lowest, load(row, (j + 1) * LANES))
    return smallest_lane(lowest)


@njit(cache=True)
def new_row(m: int) -> Any:
    """Allocate the cache-aligned scratch row that `block_distances` needs for patterns of m steps."""
    size = (m + 1 + (m // 2 if TILE == 2 else 0)) * LANES
    room = np.empty(size + CACHE_LINE, np.float32)
    first = -np.int64(room.ctypes.data // 4) % CACHE_LINE
    return room[first : first + size]


@njit(cache=True, **BORROWING)
def block_distances(window: Any, blocks: Any, base: int, band: int, row: Any, out: Any, limit: Any) -> bool:
    """Fill `out` [LANES] with the DTW distances from `window` to one block of LANES patterns.

    Stop and return False once a whole row of the cost matrices exceeds `limit`, because later rows cannot be lower.
    `row` is scratch space from `new_row`; (m + 1) * LANES elements also work, but are slower if TILE is 2.
    """
    m = window.size
    infinite = splat(_INFINITY)
    # The offset of the current row within `row`; each two-row tile lowers it by one.
    at = row.size // LANES - m - 1 if TILE == 2 else 0
    for j in range(at + 1, at + 1 + (min(m, band + 1) if TILE == 2 else m)):
        store(row, j * LANES, infinite)
    store(row, at * LANES, splat(_ZERO))
    # A literal 0 would make numba compile the row functions a second time.
    i: Any = np.int64(0)
    while i < m:
        if TILE == 2 and at > 0 and i + 2 <= m:
            two_rows(window, i, blocks, base, m, band, row, at)
            at -= 1
            i += 2
        elif TILE == 4 and 2 * band + 2 >= 4 and i + 4 <= m:
            four_rows(window, i, blocks, base, m, band, row)
            i += 4
        else:
            one_row(window, i, blocks, base, m, band, row, at)
            i += 1
        # only the very first cell may be reached from outside the matrix
        store(row, at * LANES, infinite)
        if TILE == 2 and i + band < m:
            # the next row goes one column beyond this one
            store(row, (at + i + band + 1) * LANES, infinite)
        if limit < _INFINITY and np.sqrt(_lowest(row, at + max(0, i - 1 - band), at + min(m, i + band))) > limit:
            return False
    store(out, 0, square_root(load(row, (at + m) * LANES)))
    return True


@njit(cache=True, nogil=True)
def _batch(windows: Any, blocks: Any, band: int, distances: Any) -> None:
    q, m = windows.shape
    n = distances.shape[1]
    row = new_row(m)
    out = np.empty(LANES, np.float32)
    # a block stays in the first-level cache while all windows pass over it
    for first in range(0, n, LANES):
        for w in range(q):
            block_distances(windows[w], blocks, first * m, band, row, out, _INFINITY)
            for lane in range(min(LANES, n - first)):
                distances[w, first + lane] = out[lane]
