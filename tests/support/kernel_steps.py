"""Exposes single steps of the kernels, so that tests can compare them with references."""

import numpy as np
from numpy.typing import NDArray

from kernels.dtw import _distance_of_lists
from kernels.monte_carlo import _weigh
from kernels.sobol import _TABLE, _walk


def dtw_distance_python(a: NDArray, b: NDArray, band: int) -> float:
    """Return the DTW distance of two series in plain Python."""
    return _distance_of_lists(a.tolist(), b.tolist(), band)


def scenario_losses(scenarios: NDArray[np.float32], weights: NDArray[np.float64]) -> NDArray[np.float32]:
    """Return the portfolio's loss on each path, given `scenarios` [assets, paths] and each asset's weight."""
    losses = np.empty(scenarios.shape[1], np.float32)
    _weigh(scenarios.reshape(-1), -weights.astype(np.float32), losses)
    return losses


def sobol_points(dimensions: int, first: int, points: int) -> NDArray[np.uint32]:
    """Return unshifted Sobol points from index `first` on, as 32-bit binary fractions: uint32 [dimensions, points]."""
    fractions = np.empty((dimensions, points), np.uint32)
    for dimension in range(dimensions):
        _walk(_TABLE[dimension], np.uint32(0), first, fractions[dimension])
    return fractions
