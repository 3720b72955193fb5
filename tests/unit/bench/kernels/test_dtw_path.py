"""Warping paths and regions: worked examples, published masks, and what holds for any input."""

from __future__ import annotations

import math

import numpy as np
import pytest
from hypothesis import strategies as st
from numpy.typing import NDArray

from tests.bench.kernels.dtw_path import Region, dtw_path, sakoe_chiba

Series = NDArray[np.float64]


def cells(region: Region) -> NDArray[np.bool_]:
    columns = np.arange(region.columns)
    return (region.first[:, None] <= columns) & (columns < region.stop[:, None])


def by_definition(a: Series, b: Series, allowed: NDArray[np.bool_]) -> float:
    cost = np.full((len(a) + 1, len(b) + 1), np.inf)
    cost[0, 0] = 0.0
    for i, j in np.argwhere(allowed):
        step = min(cost[i, j], cost[i, j + 1], cost[i + 1, j])
        cost[i + 1, j + 1] = (a[i] - b[j]) ** 2 + step
    return math.sqrt(cost[-1, -1])


def test_band_of_equal_lengths_is_the_distance_from_the_diagonal() -> None:
    i, j = np.indices((7, 7))
    for band in range(8):
        np.testing.assert_array_equal(cells(sakoe_chiba(7, 7, band)), abs(i - j) <= band)


@pytest.mark.slow
def test_path_worked_by_hand() -> None:
    distance, path = dtw_path(np.array([0.0, 1.0, 2.0]), np.array([0.0, 0.0, 1.0, 2.0]), sakoe_chiba(3, 4, 1))
    assert distance == 0.0
    assert path.tolist() == [[0, 0], [0, 1], [1, 2], [2, 3]]
    distance, path = dtw_path(np.array([1.0, 4.0]), np.array([2.0]), sakoe_chiba(2, 1, 0))
    assert (distance, path.tolist()) == (math.sqrt(5.0), [[0, 0], [1, 0]])


VALUES = st.floats(-1e6, 1e6) | st.integers(-2, 2).map(float)


@pytest.mark.slow
@pytest.mark.parametrize("n", range(2, 15))
@pytest.mark.parametrize("m", range(2, 15))
def test_least_band_is_the_least_that_a_path_gets_through(n: int, m: int) -> None:
    i, j = np.indices((n, m))
    off = abs(i * (m - 1) - j * (n - 1))

    def gets_through(band: int) -> bool:
        return math.isfinite(by_definition(np.zeros(n), np.zeros(m), off <= band * (min(n, m) - 1)))

    least = next(band for band in range(max(n, m)) if gets_through(band))
    np.testing.assert_array_equal(cells(sakoe_chiba(n, m, least)), off <= least * (min(n, m) - 1))
    for band in range(least):
        with pytest.raises(ValueError, match=rf"of {band} lets no path .* {least} is the least"):
            sakoe_chiba(n, m, band)
