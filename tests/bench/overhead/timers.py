"""Measures the cost of timing and exporting spans, and checks the spans against samplers.

The cost is measured on a running swarm, in A B B A blocks of cycles with the leader's span timers on and off, and also
estimated as the cost of one span times the spans per cycle. `tradetui otlp` is then measured in the same kind of
blocks.

For the check, pyinstrument samples the leader's event loop. It sees CPU time on that thread, so only the steps that
never wait are compared, each as a share of their total. Some difference is expected, because pyinstrument slows code
with many calls more than it slows kernels. If `perf` is permitted, native code is also sampled from outside the process
(`tests.bench.overhead.native_shares`), which does not slow it.
"""

from __future__ import annotations

import contextlib
import math
import statistics
from collections.abc import AsyncIterator, Sequence

import numpy as np

from core.lab.bench.harness import Rows, Run
from core.lab.bench.rows import ROUNDS_MIN, Figure, Row, Samples
from core.lab.bench.swarm import process_ids, trading_swarm
from core.model.loop import SWARM_SPANS
from core.model.records import CycleRecord
from core.model.spans import INDEX
from core.observe.analysis.statistics import newer_than
from core.observe.client.client import SwarmClient
from core.observe.client.profile.files import PROCESSES_FILE
from core.observe.client.profile.gathering import SECONDS_MAX
from core.session.settings import ConfigError, load_settings
from core.session.store import Session
from core.timing.stacks import stacks
from core.timing.tracer import timer_cost_ns
from tests.bench.overhead.blocks import cycles_from_now, switched
from tests.bench.overhead.export import export_rows
from tests.bench.overhead.native_shares import (
    PerfError,
    explained_native,
    native_rows,
    sample_native,
    scheduled_time,
    waits_of,
)

STRATEGY_TOO = ("prices", "vote")
"""Functions that are timed as part of the strategy step but run earlier; `prices` runs inside another step."""
_STAGE_FILES = ("trader.py:", "step_feed.py:")
FUNCTIONS = {
    "market_data_ingestion": "ingest",
    "pattern_matching_dtw": "match_patterns",
    "news_sentiment_analysis": "read_news",
    "reasoningbank_query": "query_memory",
    "risk_calculations": "assess_risk",
    "strategy_execution": "propose",
}
"""For each step that never waits, the function of `core.strategy.trader` that runs it."""
_TIMED = INDEX["news_fetching"]
"""Index of a span that occurs in every cycle, so its count shows whether the timers were on."""
CYCLE = Figure("cycle_ms", "ms a cycle, timers off")


async def bench_timers(run: Run, toggles: str, replicates: int, block: int, seconds: float) -> Rows:
    if seconds > SECONDS_MAX:
        raise ConfigError(f"--seconds {seconds:g}: must be at most {SECONDS_MAX:g}")
    settings = load_settings(toggles=toggles)
    run.title, run.settings = "the profile itself", {**settings.model_dump(mode="json"), "block_cycles": block}

    @contextlib.asynccontextmanager
    async def untimed() -> AsyncIterator[bool]:
        await client.time_spans(False)
        yield True
        await client.time_spans(True)

    async def measure(is_off: bool | None) -> dict[str, float]:
        wall_ms = await cycles_from_now(client, block, lambda record: bool(record.count[_TIMED]) != bool(is_off))
        return {CYCLE.key: statistics.median(wall_ms)}

    async with trading_swarm(settings) as (session, client):
        run.say("measuring with and without the span timers")
        off, on = await switched(untimed, measure, replicates)
        native, noted = await _native(client, session, seconds)
        cycles = list(client.cycles)[-400:]
        exported = await export_rows(run, client, session, replicates, block)
        # The cycle's profile takes its stages' times from the span timers, so it cannot check them.
        lines = (await client.profile(seconds))["files"][PROCESSES_FILE].splitlines(keepends=True)
        shares = share_rows(cycles, b"".join(line for line in lines if b" (leader);" in line))
    run.details += [*(explained(span, row) for span, row in shares.items()), *noted]
    yield [*cost_rows(on, off, cycles), *exported, *shares.values(), *native]


async def _native(client: SwarmClient, session: Session, seconds: float) -> tuple[list[Row], list[str]]:
    """Sample the leader with perf, and return the rows and their explanations. On failure, return only the reason."""
    leader, last = client.snapshot().leader, client.cycles[-1].cycle
    pid = process_ids(session).get(f"node-{leader}", 0)
    try:
        before = scheduled_time(pid)
        samples = await sample_native(pid, seconds)
        waits = waits_of(before, scheduled_time(pid))
    except PerfError as error:
        return [], [f"no shares of native code: {error}"]
    cycles = [record for record in newer_than(client.cycles, last) if record.leader == leader]
    if len(cycles) < 2:
        return [], [f"no shares of native code: the sampled node {leader} led fewer than two cycles during sampling"]
    rows = native_rows(samples, cycles, waits)
    return rows, explained_native(rows[0], waits)


def cost_rows(on: Samples, off: Samples, cycles: Sequence[CycleRecord]) -> list[Row]:
    """Return the span timers' overhead, both as measured and as estimated from the cost of a single span."""
    timed = [record for record in cycles if record.count[_TIMED]]
    spans = float(np.median([int(record.count.sum()) - _pairs(record) for record in timed]))
    span_ns = timer_cost_ns()
    cycle_ms = statistics.median(sample[CYCLE.key] for sample in on)
    rows = [
        Row("timers.span_ns", "ns", span_ns),
        Row("timers.spans_per_cycle", "spans", spans),
        Row("timers.expected_share", "of the cycle", span_ns * spans / 1e6 / cycle_ms),
    ]
    if len(on) >= ROUNDS_MIN:
        rows.insert(0, CYCLE.row("timers.cycle_ms", off, "timers on", on))
    return rows


def _pairs(record: CycleRecord) -> int:
    """Return the surplus in the DTW span's count: the span is timed once, but counts every pair compared."""
    return int(record.count[INDEX["pattern_matching_dtw_single"]]) - 1


def share_rows(cycles: Sequence[CycleRecord], folded: bytes) -> dict[str, Row]:
    """Return each computing step's share of the time, as measured by span timers and by a sampling profiler.

    `folded` holds the profiler's stacks. The rows have no ratio, because neither share is better. Raises ValueError if
    the stacks contain none of the steps.
    """
    timed = [record for record in cycles if record.count[_TIMED]]
    own = {
        span: math.fsum(
            float(record.exclusive_ms[INDEX[each]]) for record in timed for each in SWARM_SPANS.family(span)
        )
        for span in FUNCTIONS
    }
    sampled = dict.fromkeys(FUNCTIONS, 0)
    for stack, us in stacks(folded):
        names = {frame.rpartition(" ")[0] for frame in stack if frame.rpartition(" ")[2].startswith(_STAGE_FILES)}
        if names.intersection(STRATEGY_TOO):
            sampled["strategy_execution"] += us
            continue
        for span, function in FUNCTIONS.items():
            if function in names:
                sampled[span] += us
                break
    if not sum(sampled.values()):
        raise ValueError(
            "the profiler's samples contain no stage of the trading cycle; the sampled node may not have been the "
            "leader"
        )
    whole, total_us, unit = sum(own.values()), sum(sampled.values()), "of the computing steps"
    return {
        span: Row(f"timers.share.{span}", unit, own[span] / whole, "pyinstrument", sampled[span] / total_us)
        for span in FUNCTIONS
    }


def explained(span: str, shares: Row) -> str:
    """Describe the difference between the timed and sampled shares, with a likely cause if it exceeds five points."""
    points = ((shares.theirs or 0.0) - shares.ours) * 100.0
    if abs(points) <= 5.0:
        return f"{span}: {points:+.1f} points, as expected"
    why = (
        "many Python calls, each slowed down by the sampler"
        if points > 0
        else "one long call of compiled code, which the sampler does not slow down"
    )
    return f"{span}: {points:+.1f} points by the sampler: {why}"
