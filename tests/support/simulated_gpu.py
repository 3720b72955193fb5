"""Compares the GPU's kernels with the CPU's in numba's simulator, which must be chosen before numba is imported."""

from __future__ import annotations

import numpy as np
from numba.cuda.simulator.kernelapi import FakeCUDAModule

from kernels.dtw_topk import library_topk, pack_library
from kernels.gpu import dtw, monte_carlo
from kernels.loss_tail import loss_tail
from kernels.monte_carlo import monte_carlo_losses, portfolio_loadings


def compare_nearest_patterns() -> None:
    # The simulator runs a Python thread for each GPU thread. Small sizes also make every loop take several turns.
    dtw.DISTANCE_THREADS = 8
    dtw.RANKING_THREADS = 4
    dtw.DISTANCES_AT_ONCE = 50
    rows = np.random.default_rng(1).standard_normal((17, 16)).cumsum(axis=1).astype(np.float32)
    windows = rows[:3]
    patterns = np.concatenate([rows[2:], rows[4:10]])  # with a distance of 0, and with ties
    for band, k in ((0, 1), (3, len(patterns)), (99, 4)):
        found = dtw.DeviceLibrary(patterns, band, k=k, windows=len(windows)).nearest(windows)
        expected = library_topk(windows, pack_library(patterns, band), k, band)
        np.testing.assert_array_equal(found[0], expected[0], strict=True)
        np.testing.assert_array_equal(found[1], expected[1], strict=True)


def compare_tails() -> None:
    monte_carlo.DRAW_THREADS = 8
    monte_carlo.TAIL_THREADS = 4
    monte_carlo.LOSSES_AT_ONCE = 100
    random = np.random.default_rng(1)
    mix = random.standard_normal((5, 5))
    # With the last mean, even the tail has gains.
    portfolios = [(np.full(5, mean), mix @ mix.T, random.random(5)) for mean in (0.0, -1.0, 50.0)]
    models = [portfolio_loadings(*portfolio) for portfolio in portfolios]
    seed = 2**40 + 3
    for degrees, level in ((5, 0.9), (12, 0.99)):
        found = monte_carlo.monte_carlo_tails(models, paths=45, first_seed=seed, degrees=degrees, level=level)
        losses = [monte_carlo_losses(*each, 45, seed + at, degrees=degrees) for at, each in enumerate(portfolios)]
        np.testing.assert_allclose(found, [loss_tail(each, level) for each in losses], rtol=1e-4)


def _fused_multiply_add(_: object, a: float, b: float, c: float) -> np.float32:
    """Round once, as a card does. The simulator's own `fma` also rounds the product."""
    return np.float32(float(a) * float(b) + float(c))


if __name__ == "__main__":
    FakeCUDAModule.fma = _fused_multiply_add
    compare_nearest_patterns()
    compare_tails()
