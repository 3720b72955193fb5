"""Compares throughput with and without a feature, in blocks of four segments: without, with, with, without."""

from __future__ import annotations

import asyncio
import statistics
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from core.analysis.before_after import WARM_UP_CYCLES
from core.analysis.statistics import newer_than
from core.bench.rows import Row, row_of_pairs
from core.client.client import SwarmClient
from core.model.records import CycleRecord
from core.runtime.process_care import processor_s
from core.runtime.session import Session, SessionError

COUNTING_PUSH_S = 1.0
"""Update interval of the client that counts cycles. Its cost is small, and equal on both sides of a comparison."""


@dataclass(frozen=True, slots=True)
class Beginning:
    """The state at the start of a segment."""

    at_ns: int
    """Unix time."""
    at_s: float
    swarm_s: float


def _sides() -> dict[bool, list[float]]:
    return {False: [], True: []}


@dataclass(slots=True)
class Throughput:
    """Cycles per second in each segment, and the two figures that determine it.

    The rate is the swarm's share of CPU time divided by the CPU time per cycle. The share is accurate to about 1 %, and
    falls when other processes take CPU time. The time per cycle rises when other processes evict caches or share a
    core. On a shared machine it also varies by 10 % or more between seconds, which causes the scatter.
    """

    client: SwarmClient
    pids: tuple[int, ...]
    """Process ids of the swarm."""
    cycles_per_s: dict[bool, list[float]] = field(default_factory=_sides)
    swarm_share: dict[bool, list[float]] = field(default_factory=_sides)
    cycle_ms: dict[bool, list[float]] = field(default_factory=_sides)

    def begin(self) -> Beginning:
        return Beginning(time.time_ns(), time.perf_counter(), self._swarm_s())

    def _swarm_s(self) -> float:
        return sum(map(processor_s, self.pids))

    async def end(self, beginning: Beginning, *, present: bool) -> None:
        """End a segment and record its figures. `present` is whether the measured feature was on.

        Waits for the records of the last cycles: nodes send them only every `COUNTING_PUSH_S`, so counting them on
        arrival could miscount a six-second segment by a sixth. Raises SessionError if fewer than two cycles ran.
        """
        used_s, ended_ns = self._swarm_s() - beginning.swarm_s, time.time_ns()
        share = used_s / (time.perf_counter() - beginning.at_s)
        await asyncio.sleep(1.5 * COUNTING_PUSH_S)
        rate = rate_between(self.client.cycles, beginning.at_ns, ended_ns)
        self.cycles_per_s[present].append(rate)
        self.swarm_share[present].append(share)
        self.cycle_ms[present].append(share / rate * 1e3)

    def rows(self, name: str, against: str) -> list[Row]:
        """Return rows that compare each figure with and without the feature, paired by block."""
        figures = (
            ("cycles_per_s", "cycles/s", self.cycles_per_s, True),
            ("swarm_share", "of a core", self.swarm_share, True),
            ("swarm_ms_per_cycle", "ms of a core", self.cycle_ms, False),
        )
        return [
            row_of_pairs(
                f"{name}.{figure}",
                unit,
                block_means(values[True]),
                against,
                block_means(values[False]),
                higher_is_better=higher_is_better,
            )
            for figure, unit, values, higher_is_better in figures
        ]


def throughput_of(session: Session, client: SwarmClient) -> Throughput:
    """Create a `Throughput` for the session's processes. Raises SessionError if the session is not running."""
    state = session.running()
    pids = tuple(each.pid for each in state.processes if each.pid) if state is not None else ()
    if not pids:
        raise SessionError(f"the swarm of session {session.directory} is not running")
    return Throughput(client, pids)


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


def block_means(rates: Sequence[float]) -> list[float]:
    """Return the mean of each consecutive pair in `rates`: one side's two segments of each block.

    In the order without, with, with, without, a steady drift in the machine's speed affects both means equally.
    """
    return [statistics.mean(pair) for pair in zip(rates[::2], rates[1::2], strict=True)]


# Measuring blocks of cycles, for benchmarks that switch a feature on and off between blocks.

SILENCE_MAX_S = 60.0


async def cycles_from_now(client: SwarmClient, count: int, ran_so: Callable[[CycleRecord], bool]) -> list[float]:
    """Return the wall times in ms of the next `count` cycles that satisfy `ran_so`, after `WARM_UP_CYCLES` of them.

    Raises SessionError if no such cycle arrives for `SILENCE_MAX_S`.
    """
    last = client.cycles[-1].cycle
    deadline = time.monotonic() + SILENCE_MAX_S
    found: list[CycleRecord] = []
    while len(found) < WARM_UP_CYCLES + count:
        fresh = [record for record in newer_than(client.cycles, last) if ran_so(record)]
        if fresh:
            deadline = time.monotonic() + SILENCE_MAX_S
        elif time.monotonic() > deadline:
            raise SessionError("no cycle ran with the requested toggles; the leader may have changed")
        found += fresh
        last = client.cycles[-1].cycle
        await asyncio.sleep(0.02)
    return [record.wall_ms for record in found[WARM_UP_CYCLES : WARM_UP_CYCLES + count]]
