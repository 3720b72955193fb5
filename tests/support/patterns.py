"""A forecast from the distances to all patterns, with which tests compare the pruned search."""

import numpy as np
from numpy.typing import NDArray

from core.strategy.patterns.library import NEIGHBOURS, PatternForecast, forecast_from_neighbours
from kernels.nearest import nearest


def forecast_from_distances(
    distances: NDArray[np.float32], forward_return: NDArray[np.float64], neighbours: int = NEIGHBOURS
) -> PatternForecast:
    """Forecast from all `distances`, [instruments, patterns], and the return that followed each pattern."""
    indices, least = nearest(distances, min(neighbours, distances.shape[1]))
    return forecast_from_neighbours(indices, least, forward_return)
