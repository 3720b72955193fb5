"""Exact top-k selection in one pass, from given distances or from dot products that are never stored.

Nearly all candidates are worse than the k found so far, so most vectors of them are skipped with one comparison.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from kernels.checks import shaped
from kernels.compiled import BORROWING, njit
from kernels.readiness import is_compiled
from kernels.simd import LANES, aligned_zeros, first_lane, lanes_below, load, multiply_add, splat, store

Found = tuple[NDArray[np.int64], NDArray[np.float32]]

_ALL_LANES: Final = -1


def nearest(distances: NDArray[np.float32], k: int) -> Found:
    """Return the column indices and values, each [rows, k], of each row's k smallest `distances`, smallest first.

    NaN counts as the largest. Raises ValueError unless `distances` is a matrix and k is 1 to its number of columns.
    """
    distances = shaped("distances", distances, distances.dtype.type, 2)
    indices, values = _room(len(distances), k, distances.shape[1])
    if distances.dtype != np.float32 or not is_compiled("nearest"):
        rows = np.arange(len(distances))[:, None]
        indices = np.argpartition(distances, k - 1, axis=1)[:, :k]
        indices = indices[rows, np.argsort(distances[rows, indices], axis=1)]
        return indices, distances[rows, indices]
    _nearest(distances, indices, values)
    return indices, values


class VectorStore:
    """Stores `capacity` float32 vectors, initially zero, in a layout suited to `most_similar`."""

    def __init__(self, capacity: int, dimensions: int) -> None:
        self._blocks = aligned_zeros(-(-capacity // LANES), dimensions, LANES)

    def __getitem__(self, index: int) -> NDArray[np.float32]:
        return self._blocks[index // LANES, :, index % LANES]

    def __setitem__(self, index: int | NDArray[np.int64], vector: NDArray[np.float32]) -> None:
        """Store one vector, or the rows of float32 [n, dimensions] at n indices."""
        self._blocks[index // LANES, :, index % LANES] = vector

    def most_similar(self, queries: NDArray[np.float32], count: int, k: int) -> Found:
        """Return the indices and values, each [queries, k], of each query's k largest dot products, largest first.

        Only the first `count` vectors are searched. Raises ValueError unless `queries` is float32 [queries, dimensions]
        and 1 <= k <= count <= capacity.
        """
        opposite = -shaped("queries", queries, np.float32, 2)
        blocks, dimensions, _ = self._blocks.shape
        if opposite.shape[1] != dimensions or not 0 <= count <= blocks * LANES:
            raise ValueError(f"{count} vectors of {opposite.shape[1]} do not fit {blocks * LANES} of {dimensions}")
        if is_compiled("nearest"):
            indices, values = _room(len(opposite), k, count)
            _smallest_products(opposite, self._blocks.reshape(-1), count, np.empty(LANES, np.float32), indices, values)
        else:
            indices, values = nearest(opposite @ self._blocks.swapaxes(0, 1).reshape(dimensions, -1)[:, :count], k)
        return indices, -values


def _room(rows: int, k: int, candidates: int) -> Found:
    if not 1 <= k <= candidates:
        raise ValueError(f"k must be 1 to {candidates}, got {k}")
    return np.empty((rows, k), np.int64), np.empty((rows, k), np.float32)


@njit(cache=True, **BORROWING)
def _keep_smallest(candidates: Any, lanes: int, first: int, indices: Any, values: Any) -> None:
    """Update the k smallest `values` seen so far (sorted) and their `indices` with the `candidates` in a mask of lanes.

    Candidate i has the index `first` + i. The mask must include the first k candidates of a search.
    """
    k = values.size
    lanes &= (1 << candidates.size) - 1
    while lanes:
        lane = first_lane(lanes)
        lanes &= lanes - 1
        value = candidates[lane]
        place = min(first + lane, k)
        if place == k:
            if value >= values[k - 1] or value != value:
                continue
            place -= 1
        while place > 0 and not (value >= values[place - 1] or value != value):
            indices[place] = indices[place - 1]
            values[place] = values[place - 1]
            place -= 1
        indices[place] = first + lane
        values[place] = value


@njit(cache=True, nogil=True, **BORROWING)
def _nearest(distances: Any, indices: Any, values: Any) -> None:
    rows, k = values.shape
    for n in range(rows):
        row = distances[n]
        for first in range(0, row.size, LANES):
            lanes = _ALL_LANES
            if k <= first <= row.size - LANES:
                lanes = lanes_below(load(row, first), splat(values[n, k - 1]))
            if lanes:
                _keep_smallest(row[first : first + LANES], lanes, first, indices[n], values[n])


@njit(cache=True, nogil=True, **BORROWING)
def _smallest_products(queries: Any, blocks: Any, count: int, products: Any, indices: Any, values: Any) -> None:
    """Fill `indices` and `values` with each query's k smallest dot products, reading each block only once.

    blocks: the flattened array of a `VectorStore`; products: scratch.
    """
    (rows, dimensions), k = queries.shape, values.shape[1]
    for first in range(0, count, LANES):
        # Two queries share each load, and their independent additions overlap in the pipeline.
        for n in range(0, rows, 2):
            other = min(n + 1, rows - 1)
            total = other_total = splat(np.float32(0.0))
            for d in range(dimensions):
                column = load(blocks, first * dimensions + d * LANES)
                total = multiply_add(splat(queries[n, d]), column, total)
                other_total = multiply_add(splat(queries[other, d]), column, other_total)
            for row in range(n, other + 1):
                lanes = _ALL_LANES if first < k else lanes_below(total, splat(values[row, k - 1]))
                if lanes:
                    store(products, 0, total)
                    _keep_smallest(products[: count - first], lanes, first, indices[row], values[row])
                total = other_total
