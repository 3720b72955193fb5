"""The leader of a swarm resigns when the other nodes keep vetoing it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.model.records import Fault
from tests.support.processes.swarm import running_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(200)]


def test_a_raft_leader_that_keeps_proposing_beyond_the_limits_hands_over(tmp_path: Path) -> None:
    async def work() -> None:
        # The fault spoils the first proposal of each batch, so without batching it spoils all.
        async with running_swarm(tmp_path, toggles="m=raft", pace="10/s") as swarm:
            leader = swarm.snapshot().leader
            assert leader is not None
            await swarm.client.set_fault(leader, Fault.OVERLIMIT)
            await swarm.told("resigning as leader: the other nodes vetoed its orders")
            await until(lambda: swarm.snapshot().leader not in (None, leader), 60, "another node leads")
            sent = swarm.snapshot().orders_sent_total
            await until(lambda: swarm.snapshot().orders_sent_total > sent, 60, "orders are sent again")

    asyncio.run(work())
