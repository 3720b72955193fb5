"""The GPU's kernels compile for a real device, and compute the CPU's results. Neither test needs a card."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.support.paths import REPOSITORY

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="numba-cuda needs Linux")]

# In a process of its own, because numba-cuda registers its functions with numba for good.
COMPILE = """
from types import SimpleNamespace
from kernels.gpu import cuda, dtw, monte_carlo
from numba import float32, float64, int64, uint64, void

OLDEST_CARD = (7, 5)
# A device function asks the current card for its compute capability.
cuda.dispatcher.get_current_device = lambda: SimpleNamespace(compute_capability=OLDEST_CARD)

def ptx(kernel, *arguments):
    text, _ = cuda.compile_ptx(kernel.py_func, void(*arguments), cc=OLDEST_CARD)
    assert kernel.py_func.__name__ in text
    return text

table = float32[:, ::1]
distances = ptx(dtw.distance_kernel(64, 6), table, int64, table, table)
assert ".local" not in distances, "the band is not in registers"
assert "fma.rn.f32" in distances and "sqrt.rn.f32" in distances and ".f64" not in distances, "the CPU rounds otherwise"
ptx(dtw.rank_distances, table, int64[:, ::1])
ptx(monte_carlo.draw_losses, table, uint64, int64, table)
ptx(monte_carlo.read_tails, table, int64, float64, float64[:, ::1])
"""


def run_python(*arguments: str, simulator: str) -> None:
    environment = os.environ | {"NUMBA_ENABLE_CUDASIM": simulator}
    command = [sys.executable, *arguments]
    done = subprocess.run(command, cwd=REPOSITORY, env=environment, capture_output=True, encoding="utf-8", check=False)
    assert done.returncode == 0, done.stderr


def test_every_kernel_compiles_to_ptx() -> None:
    run_python("-c", COMPILE, simulator="0")


def test_the_simulator_computes_the_results_of_the_cpu() -> None:
    run_python("-m", "tests.support.simulated_gpu", simulator="1")
