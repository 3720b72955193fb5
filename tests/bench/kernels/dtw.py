"""Rows of `python -m tests.bench kernels` for DTW of one window against a library: the batch and the pruned searches.

The input is windows of the bundled stock data. Run as a module, this file is a worker that times the batch kernel.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from functools import cache, partial
from statistics import median
from typing import Any, Final

import numpy as np
from numba import njit
from numpy.typing import NDArray

from core.lab.bench.harness import Rows, alternate, timed
from core.lab.bench.rows import ROUNDS_MIN, Row, agree, row_of_pairs
from core.lab.bench.worker import Worker, answer_commands, running_worker
from core.session.process.module_command import module_command
from kernels.dtw import library_distances_python, library_distances_scalar
from kernels.dtw_batch import library_distances_batch, pack_patterns
from kernels.dtw_topk import library_topk, pack_library
from kernels.instruction_sets import available
from kernels.simd import INSTRUCTIONS
from tests.bench.kernels import peers
from tests.bench.kernels.timing import OURS, QUERIES, REPEATS, against_fastest, band_steps, per_query
from tests.bench.kernels.windows import foreign_queries, library_and_queries

PEAK_CYCLES_A_CELL: Final = 0.125
"""CPU cycles per DTW cell of the fastest AVX-512 prototype, which computes 32 cells in four cycles."""
CASES: Final = {"m32.band10": (32, 0.1), "m64.band10": (64, 0.1), "m128.band10": (128, 0.1), "m64.full": (64, 1.0)}
"""For each case, the window's length in steps and the warping band as a fraction of that length."""
LIBRARIES: Final = (1_000, 10_000, 100_000, 163_712)
"""Library sizes. The largest, plus the 8 queries, is every window of 128 steps in the bundled data."""
SPIN_STEPS: Final = 100_000
SPIN_CYCLES: Final = 6 * SPIN_STEPS
"""CPU cycles that `SPIN_STEPS` steps of `_xorshift` take: each is three shifts and three XORs of one cycle each."""


@cache
def _batch(steps: int, band: int) -> Callable[[int], NDArray[np.float32]]:
    """Return a function that computes the DTW distances from query window i to 1,000 patterns with the batch kernel."""
    patterns, windows = library_and_queries(steps, 1_000, QUERIES)
    blocks = pack_patterns(patterns)
    return lambda i: library_distances_batch(windows[i : i + 1], blocks, 1_000, band)


async def _time_batch(command: dict[str, Any]) -> dict[str, Any]:
    match = _batch(command["steps"], command["band"])
    distances = np.vstack([match(i) for i in range(QUERIES)])
    return {"us": await per_query(match, REPEATS)(), "distances": distances.tolist()}


async def _forced_us(worker: Worker, steps: int, band: int) -> float:
    return float((await worker.ask(steps=steps, band=band))["us"])


async def batch_rows(rounds: int, with_python: bool) -> Rows:
    """Time the batch DTW kernel on 1,000 patterns, in µs per query window.

    It is compared with other libraries, and with the same kernel on other instruction sets.
    """
    async with AsyncExitStack() as stack:
        forced = [
            await stack.enter_async_context(
                running_worker(each.name, module_command(__name__), os.environ | each.environment)
            )
            for each in available()
            if each is not INSTRUCTIONS
        ]
        await asyncio.gather(*(worker.ready() for worker in forced))
        for case, (steps, share) in CASES.items():
            name, band = f"dtw.batch.{case}", band_steps(steps, share)
            yield await _batch_case(name, steps, band, rounds, forced)
            if with_python:
                patterns, windows = library_and_queries(steps, 1_000, QUERIES)
                python = timed(partial(library_distances_python, windows[0], patterns, band))
                sides = {OURS: per_query(_batch(steps, band), REPEATS), "plain Python": python}
                yield [await against_fastest(f"{name}.python", ROUNDS_MIN, sides)]  # A Python call takes seconds.


async def _batch_case(name: str, steps: int, band: int, rounds: int, forced: Sequence[Worker]) -> list[Row]:
    patterns, windows = library_and_queries(steps, 1_000, QUERIES)
    matchers: dict[str, peers.Library] = {
        OURS: _batch(steps, band),
        "scalar": lambda i: library_distances_scalar(windows[i], patterns, band),
        **{peer: adapt(windows, patterns, band) for peer, adapt in peers.EXHAUSTIVE.items() if peers.installed(peer)},
    }
    reference = np.stack([matchers["scalar"](i) for i in range(QUERIES)])
    for side, match in matchers.items():
        agree(f"{name} of {side}", np.vstack([match(i) for i in range(QUERIES)]), reference, 1e-5)
    sides = {side: per_query(match, REPEATS if side == OURS else 1) for side, match in matchers.items()}
    sides["clock"] = timed(partial(_xorshift, 88172645463325252, SPIN_STEPS), per=SPIN_CYCLES)
    labels = {"scalar": "scalar numba"}
    for worker in forced:
        distances = np.array((await worker.ask(steps=steps, band=band))["distances"])
        agree(f"{name} with {worker.name}", distances, reference, 1e-5)
        sides[worker.name.lower()] = partial(_forced_us, worker, steps, band)
        labels[worker.name.lower()] = f"ours with {worker.name}"
    us = await alternate(sides, rounds)
    ours, cycle_us = us.pop(OURS), us.pop("clock")
    best = min(us.keys() & peers.BEST_OF, key=lambda peer: median(us[peer]), default="")
    cell_us = np.array(ours) / (1_000 * (steps * (2 * band + 1) - band * (band + 1)))  # Only cells in the band count.
    cycles = cell_us / np.array(cycle_us)
    return [
        row_of_pairs(name, "us", ours, best, us.get(best, [])),
        *(row_of_pairs(f"{name}.{side}", "us", ours, labels.get(side, side), theirs) for side, theirs in us.items()),
        Row(f"{name}.cells_per_s", "1/s", float(np.median(1e6 / cell_us))),
        Row(f"{name}.cycles_per_cell", "cycles", float(np.median(cycles))),
        Row(f"{name}.share_of_peak", "fraction", float(np.median(PEAK_CYCLES_A_CELL / cycles))),
    ]


@njit(cache=True)
def _xorshift(state: Any, steps: int) -> Any:
    x = np.uint64(state)
    for _ in range(steps):
        x ^= x << np.uint64(13)
        x ^= x >> np.uint64(7)
        x ^= x << np.uint64(17)
    return x


async def nearest_rows(rounds: int) -> Rows:
    """Yield µs per window for a pruned search of the nearest of 1,000 patterns, against wildboar's pruned search."""
    for case, (steps, share) in CASES.items():
        yield [await _nearest_case(f"dtw.nearest.{case}", steps, band_steps(steps, share), rounds)]


async def _nearest_case(name: str, steps: int, band: int, rounds: int) -> Row:
    patterns, windows = library_and_queries(steps, 1_000, QUERIES)
    library = pack_library(patterns, band)
    sides = {OURS: per_query(lambda i: library_topk(windows[i : i + 1], library, 1, band), REPEATS)}
    if peers.installed("wildboar"):
        theirs = peers.wildboar_nearest(windows, patterns, band, 1)
        found = np.stack([theirs(i) for i in range(QUERIES)])
        agree(f"{name} of wildboar", library_topk(windows, library, 1, band)[1], found, 1e-5)
        sides["wildboar, pruned"] = per_query(theirs)
    return await against_fastest(name, rounds, sides)


async def topk_rows(rounds: int) -> Rows:
    """Time the search for a window's 10 nearest patterns: the pruned search against computing every distance."""
    for steps in (16, 32, 64, 128):
        for count in LIBRARIES:
            yield [await _topk_case(f"dtw.topk.m{steps}.n{count}", rounds, *library_and_queries(steps, count, QUERIES))]
    patterns, windows = library_and_queries(128, 300_000, QUERIES)
    yield [await _topk_case("dtw.topk.m128.n300000.resampled", rounds, patterns, windows)]
    yield [await _topk_case("dtw.topk.m128.n100000.foreign", rounds, patterns[:100_000], foreign_queries(128, QUERIES))]


async def _topk_case(name: str, rounds: int, patterns: Any, windows: Any) -> Row:
    n, steps = patterns.shape
    band, repeats = band_steps(steps), max(1, 10_000 // n)
    library = pack_library(patterns, band)

    def pruned(i: int) -> Any:
        return library_topk(windows[i : i + 1], library, 10, band)

    def brute(i: int) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
        every = library_distances_batch(windows[i : i + 1], library.blocks, n, band)[0]
        near = np.flatnonzero(every <= np.partition(every, 9)[9])
        near = near[np.argsort(every[near], kind="stable")[:10]]
        return near, every[near]

    for i in range(QUERIES):
        agree(f"{name}, indices", pruned(i)[0][0], brute(i)[0], 0.0)
        agree(name, pruned(i)[1][0], brute(i)[1], 0.0)
    sides = {OURS: per_query(pruned, repeats), "our brute-force batch": per_query(brute, repeats)}
    return await against_fastest(name, rounds, sides)


if __name__ == "__main__":
    asyncio.run(answer_commands(_time_batch))
