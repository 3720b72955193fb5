"""Compares the CPU time per cycle of two installations, whose swarms trade at the same time.

A slow spell of the machine then affects both alike, so this resolves smaller differences than alternating blocks do. It
does not see waiting, and it overweights timers if the swarms slow each other down. Two swarms of one installation
differ by a few per cent, so each pair of fresh swarms counts as a single observation.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Final

from core.lab.bench.harness import Run
from core.lab.bench.installation import Installation
from core.lab.bench.rows import Row, row_of_any_pairs
from core.lab.bench.speed.stepped import Settings, SteppedSwarm, stepped_swarm
from core.lab.bench.swarm import cpu_by_process
from core.session.process.process_care import processor_s
from core.session.store import Session, SessionError

MEASURED_CYCLES: Final = range(150, 550)
"""The cycles that count. The earlier ones warm the swarm up."""
NO_LIMIT_CYCLES: Final = 1_000_000
POLL_S: Final = 0.01
"""Shorter than a cycle, so that the CPU time is read soon after a cycle is reported."""


def total_cpu_s(session: Session) -> float:
    """Return the CPU seconds that the swarm's processes and their supervisor have used so far."""
    status = session.running()
    if status is None:
        raise SessionError(f"session {session.directory} is no longer running")
    return processor_s(status.supervisor_pid) + sum(cpu_by_process(session).values())


@dataclass(frozen=True, slots=True)
class Efficiency:
    """What one swarm achieved in the measured cycles."""

    cycles_per_cpu_s: float
    orders_per_cycle: float


async def measure_efficiency(swarm: SteppedSwarm, cycles: range) -> Efficiency:
    """Measure `cycles`, and leave the swarm trading: a slower swarm must not get the machine to itself.

    Cycles are reported in batches, so the CPU time covers a range that may start and end a few cycles later.
    """
    await swarm.client.trade_on(NO_LIMIT_CYCLES)
    await swarm.wait_for_cycle(cycles.start, swarm.reported_cycle, POLL_S)
    first = swarm.reported_cycle()
    before_s = total_cpu_s(swarm.session)
    await swarm.wait_for_cycle(max(cycles.stop, first + 1), swarm.reported_cycle, POLL_S)
    last = swarm.reported_cycle()
    used_s = total_cpu_s(swarm.session) - before_s
    orders = fmean(record.orders_sent for record in swarm.client.cycles if record.cycle in cycles)
    return Efficiency((last - first) / used_s, orders)


async def measure_pair(
    installations: Sequence[Installation], settings: Settings, cycles: range = MEASURED_CYCLES
) -> dict[Installation, Efficiency]:
    """Start a swarm of each installation, and measure all at once. Raises SessionError."""
    async with contextlib.AsyncExitStack() as stack:
        swarms = [await stack.enter_async_context(stepped_swarm(each, settings)) for each in installations]
        tasks = [asyncio.create_task(measure_efficiency(swarm, cycles)) for swarm in swarms]
        for task in tasks:
            stack.callback(task.cancel)
        return dict(zip(installations, await asyncio.gather(*tasks), strict=True))


async def efficiency_rows(run: Run, other: Installation, settings: Settings, pairs: int) -> list[Row]:
    """Compare this installation with `other` on `pairs` pairs of fresh swarms. Raises SessionError."""
    this = Installation()
    starting_order = [this, other]
    ours = []
    theirs = []
    for pair in range(1, pairs + 1):
        found = await measure_pair(starting_order, settings)
        starting_order.reverse()
        ours.append(found[this])
        theirs.append(found[other])
        run.say(f"pair {pair} of {pairs}: ratio {found[this].cycles_per_cpu_s / found[other].cycles_per_cpu_s:.3f}")
    return [
        row_of_any_pairs(
            name="cycles_per_cpu_s",
            unit="cycles per CPU second",
            ours=[each.cycles_per_cpu_s for each in ours],
            against=other.name,
            theirs=[each.cycles_per_cpu_s for each in theirs],
            higher_is_better=True,
        ),
        Row(
            name="orders",
            unit="orders per cycle",
            ours=fmean(each.orders_per_cycle for each in ours),
            against=other.name,
            theirs=fmean(each.orders_per_cycle for each in theirs),
        ),
    ]
