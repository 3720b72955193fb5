"""`tradetui bench timers`: measures the cost of timing and exporting spans, and checks the spans against samplers.

The cost is measured on a running swarm, in A B B A blocks of cycles with the leader's span timers on and off, and also
estimated as the cost of one span times the spans per cycle. `tradetui otlp` is then measured in the same kind of
blocks.

For the check, pyinstrument samples the leader's event loop. It sees CPU time on that thread, so only the steps that
never wait are compared, each as a share of their total. Some difference is expected, because pyinstrument slows code
with many calls more than it slows kernels. If `perf` is permitted, native code is also sampled from outside the process
(`core.bench.native_shares`), which does not slow it.
"""

from __future__ import annotations

import contextlib
import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
from rich.console import Console
from rich.progress import Progress

from core.analysis.statistics import newer_than
from core.analysis.what_if import family
from core.bench.export_cost import export_rows
from core.bench.native_shares import PerfError, explained_native, native_rows, sample_native, scheduled_time, waits_of
from core.bench.rows import ROUNDS_MIN, Row, row_of_pairs, table_of, write_rows
from core.bench.swarm import trading_swarm
from core.bench.throughput import cycles_from_now
from core.client.client import SwarmClient
from core.model.records import CycleRecord
from core.model.spans import INDEX
from core.runtime.consoles import remarks
from core.runtime.session import Session, SessionError
from core.runtime.settings import Settings
from core.tracing.stacks import stacks
from core.tracing.tracer import timer_cost_ns

STRATEGY_TOO = ("_prepare", "vote")
"""Functions that are timed as part of the strategy step but run earlier; `_prepare` runs inside another step."""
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


@dataclass(frozen=True, slots=True)
class Shares:
    """One step's share of all computing steps, from 0 to 1, according to the span timers and to the sampler."""

    span: str
    timed: float
    sampled: float
    samples_us: int


async def bench_timers(
    settings: Settings, replicates: int, block_cycles: int, seconds: float, json_file: Path | None, console: Console
) -> list[Row]:
    """Measure, print, and write `--json`. Raises SessionError when the swarm fails."""
    async with trading_swarm(settings) as (session, client):
        with Progress(console=remarks(console), transient=True) as progress:
            bar = progress.add_task("timers on, off, off, on", total=replicates)
            pairs = []
            for turn in range(replicates):
                pairs.append(await _replicate(client, block_cycles, first_on=turn % 2 == 0))
                progress.advance(bar)
        native, noted = await _native(client, session, seconds)
        cycles = list(client.cycles)[-400:]
        exported = await export_rows(client, session, replicates, block_cycles, console)
        shares = compared(cycles, (await client.profile(seconds))["files"]["profile.folded"])
    rows = [*cost_rows(pairs, cycles), *exported, *(row for each in shares for row in share_rows(each)), *native]
    console.print(table_of("the profile itself", rows))
    for text in (*(explained(each) for each in shares), *noted):
        console.print(text, style="dim", highlight=False)
    if json_file is not None:
        write_rows(json_file, {**settings.model_dump(mode="json"), "block_cycles": block_cycles}, rows)
    return rows


async def _native(client: SwarmClient, session: Session, seconds: float) -> tuple[list[Row], list[str]]:
    """Sample the leader with perf, and return the rows and their explanations. On failure, return only the reason."""
    leader, last = client.snapshot().leader, client.cycles[-1].cycle
    state = session.running()
    pid = next((each.pid for each in state.processes if each.name == f"node-{leader}"), 0) if state else 0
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


async def _replicate(client: SwarmClient, block_cycles: int, *, first_on: bool) -> tuple[float, float]:
    """Run A B B A blocks and return the median cycle ms with and without timers. Leaves the timers on."""
    found: dict[bool, list[float]] = {True: [], False: []}
    try:
        for on in (first_on, not first_on, not first_on, first_on):
            await client.time_spans(on)
            found[on] += await cycles_from_now(client, block_cycles, _ran_timed if on else _ran_untimed)
    finally:
        with contextlib.suppress(SessionError):
            await client.time_spans(True)
    return statistics.median(found[True]), statistics.median(found[False])


def _ran_timed(record: CycleRecord) -> bool:
    return bool(record.count[_TIMED])


def _ran_untimed(record: CycleRecord) -> bool:
    return not record.count[_TIMED]


def cost_rows(pairs: Sequence[tuple[float, float]], cycles: Sequence[CycleRecord]) -> list[Row]:
    """Return rows for the measured cost of the timers, and for the cost estimated from that of a single span."""
    timed = [record for record in cycles if record.count[_TIMED]]
    spans = float(np.median([int(record.count.sum()) - _pairs(record) for record in timed]))
    span_ns = timer_cost_ns()
    cycle_ms = statistics.median(on for on, _ in pairs)
    off, on = [each[1] for each in pairs], [each[0] for each in pairs]
    rows = [
        Row("timers.span_ns", "ns", span_ns),
        Row("timers.spans_per_cycle", "spans", spans),
        Row("timers.expected_share", "of the cycle", span_ns * spans / 1e6 / cycle_ms),
    ]
    if len(pairs) >= ROUNDS_MIN:
        rows.insert(0, row_of_pairs("timers.cycle_ms", "ms a cycle, timers off", off, "timers on", on))
    return rows


def _pairs(record: CycleRecord) -> int:
    """Return the DTW span's count minus one: that span is timed once, but its count is the pairs compared."""
    return int(record.count[INDEX["pattern_matching_dtw_single"]]) - 1


def compared(cycles: Sequence[CycleRecord], folded: bytes) -> list[Shares]:
    """Return each computing step's share, by exclusive span times in `cycles` and by the sampled stacks in `folded`.

    Raises ValueError if the stacks contain none of the steps.
    """
    timed = [record for record in cycles if record.count[_TIMED]]
    own = {
        span: math.fsum(float(record.exclusive_ms[INDEX[each]]) for record in timed for each in family(span))
        for span in FUNCTIONS
    }
    sampled = dict.fromkeys(FUNCTIONS, 0)
    for stack, us in stacks(folded):
        names = {frame.rpartition(" ")[0] for frame in stack if frame.rpartition(" ")[2].startswith("trader.py:")}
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
    whole = sum(own.values())
    total_us = sum(sampled.values())
    return [Shares(span, own[span] / whole, sampled[span] / total_us, sampled[span]) for span in FUNCTIONS]


def share_rows(shares: Shares) -> list[Row]:
    """Return rows of timed against sampled shares, without a ratio because neither is better."""
    name = f"timers.share.{shares.span}"
    return [Row(name, "of the computing steps", shares.timed, "pyinstrument", shares.sampled)]


def explained(shares: Shares) -> str:
    """Describe the difference between the timed and sampled shares, with a likely cause if it exceeds five points."""
    points = (shares.sampled - shares.timed) * 100.0
    if abs(points) <= 5.0:
        return f"{shares.span}: {points:+.1f} points, as expected"
    why = (
        "many Python calls, each slowed down by the sampler"
        if points > 0
        else "one long call of compiled code, which the sampler does not slow down"
    )
    return f"{shares.span}: {points:+.1f} points by the sampler: {why}"
