"""A swarm on the virtual machine, with the faults and the leaps in time that real processes cannot have."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from core.observe.client.client import SwarmClient
from core.session.store import Session
from core.session.store.market import live_market
from tests.support.processes.swarm import RunningSwarm, attached_to_new_processes, new_session, process_ids
from tests.support.virtual.machine import VirtualMachine
from tests.support.virtual.stand_ins import RUNNING_MACHINE
from tests.support.waiting import until


class VirtualSwarm(RunningSwarm):
    def __init__(self, session: Session, client: SwarmClient, machine: VirtualMachine) -> None:
        super().__init__(session, client)
        self.machine = machine

    @contextmanager
    def cut(self, name: str, others: Iterable[str] | None = None) -> Iterator[None]:
        """Lose all packets between the process `name` and `others` during the block, in both directions.

        By default, `others` is the rest of the swarm. The client runs in the process `test`, so it stays connected.
        """
        peers = list(process_ids(self.session) if others is None else others)
        known = {*process_ids(self.session), self.machine.test.name}
        unknown = {name, *peers} - known
        assert not unknown, f"no process is named {sorted(unknown)}; choose from {sorted(known)}"
        links = [(name, peer) for peer in peers] + [(peer, name) for peer in peers]
        cuts = self.machine.network.cuts
        cuts.update(links)
        try:
            yield
        finally:
            cuts.subtract(links)

    def skip_to_close(self, before_s: float = 2.0) -> None:
        """Leap to `before_s` before the current live bar closes.

        Heartbeats make even idle time expensive, so the whole machine sleeps, with the exchange. The date advances, but
        no timer fires for that time. To test what happens between two bars, wait instead.
        """
        market = live_market(self.session)
        now_ms = time.time_ns() // 1_000_000
        close_ms = market.opening_ms(market.step_at(now_ms) + 1)
        self.machine.suspend(max(0.0, (close_ms - now_ms) / 1e3 - before_s))


@asynccontextmanager
async def virtual_swarm(folder: Path, **flags: object) -> AsyncIterator[VirtualSwarm]:
    """Start and stop a swarm as `running_swarm` does. On a live market, first leap to the close of the current bar."""
    machine = RUNNING_MACHINE.get()
    assert machine is not None, "mark this test with pytest.mark.virtual"
    session = await new_session(folder, **flags)
    async with attached_to_new_processes(session) as client:
        swarm = VirtualSwarm(session, client, machine)
        if session.settings().market:
            await until(lambda: swarm.snapshot().leader is not None, what="a leader")
            swarm.skip_to_close()
        await swarm.first_cycle()
        yield swarm
