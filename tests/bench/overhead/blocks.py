"""Measures a running swarm with and without a feature, in replicates of four blocks: without, with, with, without."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from typing import TypeVar

from core.lab.bench.harness import alternate
from core.lab.bench.rows import Figure, Row, Samples
from core.lab.bench.swarm import SILENCE_MAX_S, cpu_by_process, wait_for
from core.model.records import CycleRecord
from core.observe.analysis.results.change import WARM_UP_CYCLES
from core.observe.analysis.statistics import newer_than
from core.observe.client.client import SwarmClient
from core.session.store import Session, SessionError

COUNTING_PUSH_S = 1.0
"""Update interval of the client that counts cycles. Its cost is small, and equal on both sides of a comparison."""

Feature = TypeVar("Feature")


async def switched(
    feature: Callable[[], AbstractAsyncContextManager[Feature]],
    measure: Callable[[Feature | None], Awaitable[dict[str, float]]],
    replicates: int,
) -> tuple[Samples, Samples]:
    """Measure with a feature on and off. Return two lists, on and off, with the mean figures of each replicate.

    A replicate is four blocks (off, on, on, off), so that a steady drift in the machine's speed cancels. The feature is
    on inside the context `feature()`. `measure` measures one block; it gets that context's value, or None if off.
    """
    stack = AsyncExitStack()
    active: Feature | None = None

    async def without() -> dict[str, float]:
        nonlocal active
        active = None
        await stack.aclose()
        return await measure(None)

    async def with_feature() -> dict[str, float]:
        nonlocal active
        if active is None:
            active = await stack.enter_async_context(feature())
        return await measure(active)

    async with stack:
        found = await alternate({False: without, True: with_feature}, 2 * replicates, warm_up=False)
    on, off = (zip(found[side][::2], found[side][1::2], strict=True) for side in (True, False))
    return [_mean(*pair) for pair in on], [_mean(*pair) for pair in off]


def _mean(first: dict[str, float], second: dict[str, float]) -> dict[str, float]:
    return {key: (first[key] + second[key]) / 2 for key in first}


async def throughput(
    session: Session, client: SwarmClient, seconds: float, counters: Callable[[], dict[str, float]] = dict
) -> dict[str, float]:
    """Measure for `seconds`: the swarm's cycles per second, its CPU time, and the growth of `counters` per second.

    The rate is the swarm's share of a core divided by the CPU time per cycle. The share is accurate to about 1 %; on a
    shared machine, the time per cycle varies by 10 % or more. Raises SessionError if fewer than two cycles ran.
    """

    def read() -> dict[str, float]:
        return counters() | {"swarm_share": sum(cpu_by_process(session).values())}

    before, began_ns = read(), time.time_ns()
    await asyncio.sleep(seconds)
    after, ended_ns = read(), time.time_ns()
    figures = {key: (after[key] - before[key]) * 1e9 / (ended_ns - began_ns) for key in before}
    await asyncio.sleep(1.5 * COUNTING_PUSH_S)  # Wait for the records of the last cycles.
    rate = rate_between(client.cycles, began_ns, ended_ns)
    return figures | {"cycles_per_s": rate, "swarm_ms_per_cycle": figures["swarm_share"] / rate * 1e3}


def throughput_rows(name: str, on: Samples, against: str, off: Samples) -> list[Row]:
    figures = (
        Figure("cycles_per_s", "cycles/s", higher_is_better=True),
        Figure("swarm_share", "of a core", higher_is_better=True),
        Figure("swarm_ms_per_cycle", "ms of a core"),
    )
    return [figure.row(f"{name}.{figure.key}", on, against, off) for figure in figures]


def rate_between(cycles: Iterable[CycleRecord], began_ns: int, ended_ns: int) -> float:
    """Return the rate of the cycles that started in [`began_ns`, `ended_ns`), in Unix time, per second.

    The rate is measured from the first start to the last. Raises SessionError for fewer than two cycles.
    """
    starts = [record.started_ns for record in cycles if began_ns <= record.started_ns < ended_ns]
    if len(starts) < 2:
        raise SessionError(
            f"only {len(starts)} cycles ran in {(ended_ns - began_ns) / 1e9:.1f} s: too few for a rate to be "
            "computed; measure for longer"
        )
    return (len(starts) - 1) * 1e9 / (max(starts) - min(starts))


async def cycles_from_now(client: SwarmClient, count: int, ran_so: Callable[[CycleRecord], bool]) -> list[float]:
    """Return the wall times in ms of the next `count` cycles that satisfy `ran_so`, after `WARM_UP_CYCLES` of them.

    Raises SessionError if no such cycle arrives for `SILENCE_MAX_S`.
    """
    last = client.cycles[-1].cycle
    found: list[CycleRecord] = []

    def collect() -> bool:
        nonlocal last
        found.extend(filter(ran_so, newer_than(client.cycles, last)))
        last = client.cycles[-1].cycle
        return len(found) >= WARM_UP_CYCLES + count

    what = "cycles with the requested toggles"
    await wait_for(client, collect, what, progress=lambda: len(found), timeout_s=SILENCE_MAX_S, poll_s=0.02)
    return [record.wall_ms for record in found[WARM_UP_CYCLES : WARM_UP_CYCLES + count]]
