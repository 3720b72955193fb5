"""Adapters that give other libraries our DTW convention (squared cost, square root, band) for comparison.

The libraries come with the optional extra `peers`. They run in this process, on one thread, in float64, and receive
their data in their preferred form, prepared outside the timed section. aeon pins a different numba version, so it runs
in a separate environment; see `aeon_worker`.
"""

from __future__ import annotations

import importlib
import json
import warnings
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from importlib import metadata
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.lab.bench.worker import Worker, running_worker

Rows = NDArray[np.float32]
Library = Callable[[int], NDArray[Any]]
"""Maps a query window's index to its distance from each pattern of the library."""

BEST_OF: Final = ("dtaidistance", "wildboar")
"""The libraries of which the faster is shown in the headline rows; tslearn is slower than both."""


def installed(name: str) -> bool:
    try:
        metadata.version(name)
    except metadata.PackageNotFoundError:
        return False
    return True


def versions() -> dict[str, str]:
    return {name: metadata.version(name) for name in (*EXHAUSTIVE, "stumpy") if installed(name)}


def _dtaidistance(windows: Rows, patterns: Rows, band: int) -> Library:
    """Return a function that computes the distances from window i to all patterns with dtaidistance's C code.

    dtaidistance's `window` option is our band + 1.
    """
    dtw = importlib.import_module("dtaidistance.dtw")
    stacks = [np.vstack([window[None], patterns]).astype(np.float64) for window in windows]
    options = {"window": band + 1, "block": ((0, 1), (1, len(patterns) + 1)), "compact": True, "parallel": False}
    return lambda i: np.asarray(dtw.distance_matrix_fast(stacks[i], **options))


def _wildboar_distance() -> Any:
    """Import `wildboar.distance`, silencing a scikit-learn warning that would flood the terminal and slow each call."""
    warnings.filterwarnings("ignore", "'force_all_finite' was renamed", FutureWarning)
    return importlib.import_module("wildboar.distance")


def _wildboar(windows: Rows, patterns: Rows, band: int) -> Library:
    """Return a function that computes the distances from window i to all patterns with wildboar.

    wildboar's radius r is a fraction of the length m, and is exclusive: |i - j| < floor(r m).
    """
    distance = _wildboar_distance()
    queries, library = windows.astype(np.float64), patterns.astype(np.float64)
    options = {"metric": "dtw", "metric_params": {"r": wildboar_radius(band, windows.shape[1])}, "n_jobs": 1}
    return lambda i: np.asarray(distance.pairwise_distance(queries[i : i + 1], library, **options)[0])


def wildboar_radius(band: int, steps: int) -> float:
    """Return the wildboar radius that is equivalent to our `band`."""
    return min(1.0, (band + 1) / steps)


def _tslearn(windows: Rows, patterns: Rows, band: int) -> Library:
    metrics = importlib.import_module("tslearn.metrics")
    queries, library = windows.astype(np.float64)[:, :, None], patterns.astype(np.float64)[:, :, None]
    options = {"global_constraint": "sakoe_chiba", "sakoe_chiba_radius": band}
    return lambda i: np.asarray(metrics.cdist_dtw(queries[i : i + 1], library, **options)[0])


EXHAUSTIVE: Final = {"dtaidistance": _dtaidistance, "wildboar": _wildboar, "tslearn": _tslearn}
"""For each library, its fastest way to compare one window with all patterns, without pruning."""


def wildboar_nearest(windows: Rows, patterns: Rows, band: int, k: int) -> Library:
    """Return wildboar's pruned search, which maps a window's index to its k smallest distances in order."""
    distance = _wildboar_distance()
    queries, library = windows.astype(np.float64), patterns.astype(np.float64)
    options = {"metric": "dtw", "metric_params": {"r": wildboar_radius(band, windows.shape[1])}, "n_jobs": 1}

    def nearest(i: int) -> NDArray[Any]:
        found = distance.argmin_distance(queries[i : i + 1], library, k=k, sorted=True, return_distance=True, **options)
        return np.asarray(found[1][0])

    return nearest


def wildboar_subsequence(query: NDArray[np.float64], series: NDArray[np.float64], band: int) -> Callable[[], Any]:
    """Return wildboar's UCR suite search for the distance of the nearest z-normalised window.

    In this search the radius is inclusive: |i - j| <= floor(r m).
    """
    distance = _wildboar_distance()
    options = {"metric": "scaled_dtw", "metric_params": {"r": (band + 0.5) / query.size}, "n_jobs": 1}
    asked, line = [query], series[None]
    return lambda: np.ravel(distance.pairwise_subsequence_distance(asked, line, **options))


def stumpy_nearest(query: NDArray[np.float64], series: NDArray[np.float64]) -> Callable[[], Any]:
    """Return stumpy's search for the smallest z-normalised Euclidean distance (MASS), equal to DTW with band 0."""
    stumpy = importlib.import_module("stumpy")

    def nearest() -> NDArray[Any]:
        profile = stumpy.mass(query, series)
        return np.array([profile[np.argmin(profile)]])

    return nearest


def dtaidistance_pairs(a: NDArray[np.float64], b: NDArray[np.float64], band: int) -> Callable[[], NDArray[Any]]:
    """Return a function that computes the distance of each pair a[i], b[i], with one C call from Python per pair."""
    dtw = importlib.import_module("dtaidistance.dtw")
    pairs = list(zip(a, b, strict=True))
    return lambda: np.array([dtw.distance_fast(x, y, window=band + 1) for x, y in pairs])


def dtaidistance_paths(a: NDArray[np.float64], b: NDArray[np.float64], band: int) -> Callable[[], list[Any]]:
    """Return a function that computes the warping path of each pair a[i], b[i] with dtaidistance's C code."""
    dtw = importlib.import_module("dtaidistance.dtw")
    pairs = list(zip(a, b, strict=True))
    return lambda: [dtw.warping_path_fast(x, y, window=band + 1) for x, y in pairs]


_AEON: Final = """
import json, sys, time
import numpy as np
from importlib import metadata
from numba import njit
from aeon.distances.elastic import dtw_distance

@njit
def every(a, b, window, out):
    for i in range(out.size):
        out[i] = dtw_distance(a[i % len(a)], b[i % len(b)], window)

print(json.dumps({"aeon": metadata.version("aeon"), "numba": metadata.version("numba")}), flush=True)
for line in sys.stdin:
    ask = json.loads(line)
    a, b = np.array(ask["a"]), np.array(ask["b"])
    out = np.empty(ask["calls"])
    every(a, b, ask["window"], out[:1])
    began = time.thread_time()
    every(a, b, ask["window"], out)
    us = (time.thread_time() - began) * 1e6 / out.size
    print(json.dumps({"us": us, "values": np.sqrt(out[:len(a)]).tolist()}), flush=True)
"""


@asynccontextmanager
async def aeon_worker(python: Path | None, versions: dict[str, str]) -> AsyncIterator[Worker | None]:
    """Yield a worker that times aeon's DTW distance in the interpreter `python`; None if `python` is None.

    The worker's package versions are added to `versions`. aeon's distance is the square of ours, and its window is the
    fraction (band + 0.5) / m.
    """
    if python is None:
        yield None
        return
    async with running_worker("aeon", [str(python), "-c", _AEON]) as worker:
        versions.update(json.loads(await worker.ready()))
        yield worker
