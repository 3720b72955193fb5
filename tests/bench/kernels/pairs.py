"""Rows of `python -m tests.bench kernels` for pairs of series: DTW distances, warping paths and subsequence search."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Final

import numpy as np
from numba import njit

from core.lab.bench.harness import Rows, alternate, timed
from core.lab.bench.rows import agree, row_of_pairs
from core.lab.bench.worker import Worker
from kernels.dtw_pair import pair_distance
from tests.bench.kernels import peers
from tests.bench.kernels.dtw_path import dtw_path, sakoe_chiba
from tests.bench.kernels.dtw_subsequence import subsequence_search
from tests.bench.kernels.timing import OURS, against_fastest, band_steps
from tests.bench.kernels.windows import library_and_queries, long_series

PAIR_CALLS: Final = 100_000
PAIRS: Final = 500
SERIES_STEPS: Final = 1_000_000


@njit(cache=True)
def _many_pairs(a: Any, b: Any, band: int, row: Any, out: Any) -> None:
    n = a.shape[0]
    for k in range(out.size):
        out[k] = pair_distance(a[k % n], b[k % n], band, row)


async def _aeon_us(aeon: Worker, command: dict[str, Any]) -> float:
    return float((await aeon.ask(**command))["us"])


async def pair_rows(rounds: int, aeon: Worker | None) -> Rows:
    """Time a single DTW distance, in µs, against aeon and dtaidistance.

    Our function and aeon's are called 100,000 times from compiled code. dtaidistance is called from Python.
    """
    for steps in (16, 32):
        name, band, out = f"dtw.pair.m{steps}", band_steps(steps), np.empty(PAIR_CALLS)
        a, b = (rows.astype(np.float64) for rows in library_and_queries(steps, PAIRS, PAIRS))
        sides = {OURS: timed(partial(_many_pairs, a, b, band, np.empty(steps + 1), out), per=PAIR_CALLS)}
        await sides[OURS]()
        if peers.installed("dtaidistance"):
            call = peers.dtaidistance_pairs(a, b, band)
            agree(f"{name} of dtaidistance", out[:PAIRS], call(), 1e-9)
            sides["dtaidistance"] = timed(call, per=PAIRS)
        if aeon is not None:
            command: dict[str, Any] = {
                "a": a.tolist(),
                "b": b.tolist(),
                "window": (band + 0.5) / steps,
                "calls": PAIR_CALLS,
            }
            agree(f"{name} of aeon", out[:PAIRS], np.array((await aeon.ask(**command))["values"]), 1e-9)
            sides["aeon"] = partial(_aeon_us, aeon, command)
        us = await alternate(sides, rounds)
        yield [row_of_pairs(name, "us", us[OURS], "dtaidistance", us.get("dtaidistance", []))]
        if aeon is not None:
            yield [row_of_pairs(f"{name}.aeon", "us", us[OURS], "aeon", us["aeon"])]


def _paths(a: Any, b: Any, region: Any) -> list[Any]:
    return [dtw_path(x, y, region) for x, y in zip(a, b, strict=True)]


async def path_rows(rounds: int) -> Rows:
    """Yield µs per pair for computing the warping path, called from Python."""
    for steps in (64, 128):
        name, band = f"dtw.path.m{steps}", band_steps(steps)
        a, b = (rows.astype(np.float64) for rows in library_and_queries(steps, 100, 100))
        ours = partial(_paths, a, b, sakoe_chiba(steps, steps, band))
        sides = {OURS: timed(ours, per=len(a))}
        if peers.installed("dtaidistance"):
            call = peers.dtaidistance_paths(a, b, band)
            paths = zip(a, b, call(), strict=True)
            costs = [math.sqrt(sum((x[i] - y[j]) ** 2 for i, j in path)) for x, y, path in paths]
            agree(f"{name} of dtaidistance", np.array([each[0] for each in ours()]), np.array(costs), 1e-9)
            sides["dtaidistance"] = timed(call, per=len(a))
        yield [await against_fastest(name, rounds, sides)]


async def subsequence_rows(rounds: int) -> Rows:
    """Yield ms per search for the nearest of 10⁶ z-normalised windows in the resampled series of `long_series`."""
    for steps in (64, 128):
        series = long_series(SERIES_STEPS + steps - 1)
        # Take the query from the stock data: a window of the futures series would match itself.
        query = library_and_queries(steps, 1, 1)[1][0].astype(np.float64)
        for case, band, peer, label in (
            ("band10", band_steps(steps), "wildboar", "wildboar, UCR suite"),
            ("band0", 0, "stumpy", "stumpy.mass"),
        ):
            name, ours = f"dtw.subsequence.m{steps}.{case}", partial(subsequence_search, query, series, band)
            sides = {OURS: timed(ours, per=1e3)}
            if peers.installed(peer):
                call = peers.wildboar_subsequence(query, series, band) if band else peers.stumpy_nearest(query, series)
                agree(f"{name} of {peer}", np.array([ours()[1]]), call()[:1], 1e-4)
                sides[label] = timed(call, per=1e3)
            yield [await against_fastest(name, rounds, sides, "ms")]
