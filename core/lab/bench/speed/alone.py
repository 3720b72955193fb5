"""Measures the cycle rate and the time to the fill of fresh swarms, each of which has the machine to itself.

In alternating blocks, the heartbeats of the swarm that waits slow the other one. That would penalise the installation
whose heartbeats are cheaper, and more so with many nodes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import fmean
from typing import Final

from core.exchanges.local.events import VenueEvent
from core.exchanges.local.journal import journal_path, read_events
from core.lab.bench.installation import Installation
from core.lab.bench.rows import Row, row_of_any_pairs
from core.lab.bench.speed.fills import times_to_fill_ms
from core.lab.bench.speed.stepped import Settings, period_ms, stepped_swarm
from core.model.records import CycleRecord
from core.session.store import SessionError

LINK_WARM_UP_S: Final = 3.0
"""Wait after the first cycles over slow links, in which the nodes choose how to send votes from round-trip times."""
TRAILING_CYCLES: Final = 2
"""Cycles after the measured ones, so that the last measured orders compete for the CPU as the others did."""


@dataclass(frozen=True, slots=True)
class Speed:
    """Means over consecutive cycles of one swarm."""

    period_ms: float
    fill_ms: float
    orders_per_cycle: float
    fills_per_cycle: float
    """Orders that filled wholly or in part, and so count in `fill_ms`."""
    leader_changes: int


def speed_of(records: Sequence[CycleRecord], events: Sequence[VenueEvent]) -> Speed:
    """Summarise the cycles `records`, given the venue's `events`. Raises SessionError if no order filled."""
    fills_ms = times_to_fill_ms(records, events)
    if not fills_ms:
        raise SessionError(
            "the time to the fill is unknown, because no order of the measured cycles filled; run the benchmark with "
            "the default strategy, market and limits"
        )
    return Speed(
        period_ms=period_ms(records),
        fill_ms=fmean(fills_ms),
        orders_per_cycle=fmean(record.orders_sent for record in records),
        fills_per_cycle=len(fills_ms) / len(records),
        leader_changes=sum(before.leader != after.leader for before, after in pairwise(records)),
    )


async def measure_alone(installation: Installation, settings: Settings, blocks: Sequence[range]) -> list[Speed]:
    """Let a fresh swarm trade without a pause, and return its speed in each block of cycles. Raises SessionError."""
    async with stepped_swarm(installation, settings) as swarm:
        if settings.get("link"):
            await asyncio.sleep(LINK_WARM_UP_S)
        records = await swarm.block(blocks[-1][-1] + TRAILING_CYCLES - swarm.cycles)
        events = list(read_events(journal_path(swarm.session.directory / "venue")))
    return [speed_of([record for record in records if record.cycle in block], events) for block in blocks]


def speed_rows(prefix: str, ours: Sequence[Speed], against: str, theirs: Sequence[Speed]) -> list[Row]:
    """Compare paired speeds: the rate, the time to the fill, the work done and, if there were any, leader changes."""

    def compared(name: str, unit: str, figure: Callable[[Speed], float], *, higher_is_better: bool) -> Row:
        return row_of_any_pairs(
            name=f"{prefix}.{name}",
            unit=unit,
            ours=[figure(each) for each in ours],
            against=against,
            theirs=[figure(each) for each in theirs],
            higher_is_better=higher_is_better,
        )

    def work(name: str, figure: Callable[[Speed], float]) -> Row:
        return Row(
            f"{prefix}.{name}", "orders per cycle", fmean(map(figure, ours)), against, fmean(map(figure, theirs))
        )

    rows = [
        compared("cycles_per_s", "cycles per second", lambda each: 1e3 / each.period_ms, higher_is_better=True),
        compared("fill_ms", "ms", lambda each: each.fill_ms, higher_is_better=False),
        work("orders", lambda each: each.orders_per_cycle),
        work("fills", lambda each: each.fills_per_cycle),
    ]
    our_changes = sum(each.leader_changes for each in ours)
    their_changes = sum(each.leader_changes for each in theirs)
    if our_changes or their_changes:
        rows.append(Row(f"{prefix}.leader_changes", "count", our_changes, against, their_changes))
    return rows
