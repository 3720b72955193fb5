"""A benchmark swarm that trades a requested number of cycles and then waits."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from core.lab.bench.harness import scratch
from core.lab.bench.installation import Installation
from core.lab.bench.resampled import with_resampled
from core.lab.bench.swarm import POLL_S, SILENCE_MAX_S, connected, cpu_by_process, running_swarm, wait_for
from core.model.records import CycleRecord
from core.observe.client.client import SwarmClient
from core.session.store import Session
from core.strategy.patterns.library import PATTERNS

WARM_UP_CYCLES: Final = 5
SETTLE_S: Final = 0.1

Settings = Mapping[str, Any]


def sized(settings: Settings, folder: Path, instruments: int, patterns: int = PATTERNS) -> dict[str, Any]:
    """Return `settings` for a market and a pattern library of these sizes, resampled into `folder` if needed."""
    return with_resampled(
        settings, folder, 0 if instruments == 20 else instruments, 0 if patterns == PATTERNS else patterns
    )


@dataclass(slots=True)
class SteppedSwarm:
    """A benchmark swarm that runs a requested number of cycles and then waits."""

    session: Session
    client: SwarmClient
    cycles: int = WARM_UP_CYCLES
    """Total number of cycles requested so far."""
    leaders: list[int] = field(default_factory=list, init=False)
    """The nodes that led the cycles of the blocks so far, with one item for each period in office."""

    async def trade(self, cycles: int) -> None:
        """Trade `cycles` more cycles. Raises SessionError if the swarm stalls."""
        self.cycles += cycles
        await self.client.trade_on(self.cycles)
        await self.wait_for_cycle(self.cycles, self.committed_cycle)

    def committed_cycle(self) -> int:
        return self.client.snapshot().cycles_total

    def reported_cycle(self) -> int:
        """Return the number of the latest cycle whose record has arrived."""
        return self.client.cycles[-1].cycle if self.client.cycles else 0

    async def wait_for_cycle(self, cycle: int, latest: Callable[[], int], poll_s: float = POLL_S) -> None:
        """Wait until `latest` returns at least `cycle`. Raises SessionError if the swarm stalls."""
        await wait_for(
            self.client,
            lambda: latest() >= cycle,
            f"cycle {cycle}",
            progress=latest,
            timeout_s=SILENCE_MAX_S,
            poll_s=poll_s,
        )

    async def block(self, cycles: int) -> list[CycleRecord]:
        """Trade `cycles` more cycles, wait for their orders, and return their records.

        Raises SessionError if the last record does not arrive.
        """
        before = self.cycles
        await self.trade(cycles)
        # A follower may report that all cycles are committed before the leader sends their records.
        await self.wait_for_cycle(self.cycles, self.reported_cycle)
        # The leader does not wait for the venue. A backlog would go uncounted, and slow the other swarm's block.
        venue_s = None
        while venue_s != (venue_s := cpu_by_process(self.session).get("venue")):
            await asyncio.sleep(SETTLE_S)
        records = [record for record in self.client.cycles if record.cycle > before]
        for record in records:
            if not self.leaders or record.leader != self.leaders[-1]:
                self.leaders.append(record.leader)
        return records


def period_ms(records: Sequence[CycleRecord]) -> float:
    """Return the mean time per cycle, including the time between cycles."""
    first, last = records[0], records[-1]
    return ((last.started_ns - first.started_ns) / 1e6 + last.wall_ms) / (last.cycle - first.cycle + 1)


@contextlib.asynccontextmanager
async def stepped_swarm(
    installation: Installation, settings: Settings, environment: Mapping[str, str] = os.environ
) -> AsyncIterator[SteppedSwarm]:
    """Run a swarm of `installation`, and wait for its first cycles. Raises SessionError."""
    with scratch() as folder:
        session = Session(folder / "session")
        values = {**settings, "cycles": WARM_UP_CYCLES}
        async with running_swarm(installation, session, values, environment), connected(session) as client:
            swarm = SteppedSwarm(session, client)
            await wait_for(client, lambda: swarm.committed_cycle() >= WARM_UP_CYCLES, "the warm-up cycles")
            yield swarm
