"""Runs one task of `tradetui bench all`: starts its swarm, runs its comparisons, and returns the result rows."""

from __future__ import annotations

import asyncio
import contextlib
import time
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.lab.bench.harness import Rows, alternate, scratch, timed
from core.lab.bench.published.plan import RATE_UNIT, TIME_UNIT, Comparison, Task
from core.lab.bench.resampled import SEED, with_resampled, write_library
from core.lab.bench.rows import ROUNDS_MIN, Row, agree, row_of_pairs
from core.lab.bench.swarm import trading_swarm
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.designs import pair_design
from core.observe.analysis.experiment_run import run_experiment
from core.observe.analysis.interleaved import InterleavedExperiment, Result
from core.observe.client.client import SwarmClient
from core.session.settings import load_settings
from core.session.store import SessionError
from core.strategy.patterns.library import NEIGHBOURS, mined_library
from kernels.dtw_batch import library_distances_batch
from kernels.dtw_topk import library_topk, pack_library

SPAN_ROWS = (
    ("quic_ms_per_cycle", "quic_coordination"),
    ("order_ms_per_cycle", "order_execution"),
    ("serialization_ms_per_cycle", "quic_message_serialization"),
    ("dtw_ms_per_cycle", "pattern_matching_dtw"),
)


async def run_task(task: Task) -> Rows:
    """Yield the rows of each comparison. Raises SessionError if the swarm fails or a comparison yields no interval."""
    with scratch() as folder:
        settings = load_settings(
            **with_resampled(task.settings, folder, task.instruments, task.patterns), recording_mb_max=0
        )
        async with trading_swarm(settings, folder / "session", first_cycles=3) as (_, client):
            for comparison in task.comparisons:
                yield rows_of(task, comparison, await _compare(client, task, comparison))


async def _compare(client: SwarmClient, task: Task, comparison: Comparison) -> Result:
    """Run a comparison until its confidence interval is narrow enough, or time is up and it has an interval."""
    plan = replace(task.plan, by_means=True)
    experiment = InterleavedExperiment(pair_design(comparison.first, comparison.second), plan, SEED)
    # Ignore a failure to restore the toggles: the next comparison sets its own.
    work = asyncio.create_task(run_experiment(client, experiment, lambda _: None))
    deadline_s = time.monotonic() + task.seconds_max
    try:
        while not work.done():
            if time.monotonic() > deadline_s and experiment.result is not None and not experiment.finished:
                experiment.give_up("time is up")
            await asyncio.wait({work}, timeout=0.2)
        await work
    finally:
        if not work.done():
            work.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await work
    if experiment.result is None:
        raise SessionError(
            f"{comparison.row}: {experiment.failure or 'the experiment ended without a confidence interval'}"
        )
    return experiment.result


def rows_of(task: Task, comparison: Comparison, result: Result) -> list[Row]:
    """Return a comparison's rows: the cycle time or, if `comparison.spans`, the cycle rate and four span times.

    A rate row has a name such as `all.cycles_per_s.3ms`. Its value is 1,000 ÷ the mean cycle's time in ms, whereas
    `tradetui run` divides cycles by wall time, including the time between cycles.
    """
    first, second = result.cell_ms
    latency_ms = task.settings.get("venue_latency_ms", 0.0)
    against = f"{comparison.against}; {result.cycles} cycles" + (f"; venue {latency_ms:g} ms" if latency_ms else "")
    head, _, rest = comparison.row.partition(".")
    if not comparison.spans:
        return [_row(comparison.row, TIME_UNIT, second, against, first, result.main.ratio)]
    rates = (1e3 / second, 1e3 / first)
    rows = [_row(f"{head}.cycles_per_s.{rest}", RATE_UNIT, rates[0], against, rates[1], result.main.ratio)]
    spans = {span.name: span for span in result.spans}
    for name, span_name in SPAN_ROWS:
        span = spans[span_name]
        times = (span.second_whole_ms, span.first_whole_ms)
        rows.append(_row(f"{head}.{name}.{rest}", TIME_UNIT, times[0], against, times[1], span.whole_ratio))
    return rows


def _row(name: str, unit: str, ours: float, against: str, theirs: float, ratio: PairedRatio | None) -> Row:
    if ratio is None:
        return Row(name, unit, ours, against, theirs)
    return Row(name, unit, ours, against, theirs, ratio.ratio, ratio.low, ratio.high)


# How DTW matching scales with the size of the pattern library, measured without a swarm.

WINDOWS: Final = 20


async def library_rows(patterns: int) -> Rows:
    """Time the pruned nearest-pattern search against the exhaustive search, on a library of `patterns` patterns.

    Raises DisagreementError if the two kernels find different nearest distances.
    """
    settings = load_settings()
    length = settings.window_steps
    band = settings.band_steps
    k = NEIGHBOURS
    with scratch() as folder:
        path = folder / "resampled.npz"
        write_library(path, patterns + WINDOWS, length, SEED)
        every = mined_library(path, length).patterns
    windows, library = np.ascontiguousarray(every[patterns:]), np.ascontiguousarray(every[:patterns])
    packed = pack_library(library, band)

    def pruned() -> NDArray[np.float32]:
        return library_topk(windows, packed, k, band)[1]

    def batch() -> NDArray[np.float32]:
        return library_distances_batch(windows, packed.blocks, patterns, band)

    expected = np.sort(np.partition(batch(), k - 1, axis=1)[:, :k], axis=1)
    agree(f"{patterns} patterns", pruned(), expected, 0.0)
    ms = await alternate({call: timed(call, per=1e3, clock=time.perf_counter) for call in (pruned, batch)}, ROUNDS_MIN)
    unit = f"ms for {WINDOWS} windows"
    yield [row_of_pairs(f"scale.library.{patterns}.resampled", unit, ms[pruned], "SIMD batch", ms[batch])]
