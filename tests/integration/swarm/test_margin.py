"""The margin that the monitor states is the number of nodes that a swarm can really lose."""

from __future__ import annotations

import asyncio

import pytest

from core.model.records import Fault
from core.observe.client.alerts import alerts
from core.observe.client.margin import margin_of
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.virtual]


def test_five_raft_nodes_can_lose_one_although_three_are_a_majority(tmp_path):
    async def trade():
        async with virtual_swarm(tmp_path, nodes=5, toggles="b,m=raft", pace="4/s", pattern_count=50) as swarm:

            async def until_spare(count):
                await until(lambda: margin_of(swarm.snapshot()).spare == count, what=f"a margin of {count}")

            await until_spare(1)
            leader = await swarm.leader()
            first, second, *_ = (node for node in range(5) if node != leader)
            await swarm.client.set_fault(first, Fault.PAUSED)
            await until_spare(0)
            await swarm.cycles(3)
            await swarm.client.set_fault(second, Fault.PAUSED)
            await until(lambda: not swarm.snapshot().nodes[second].reachable, what="the second loss")
            last = swarm.last_cycle
            await asyncio.sleep(3)
            snapshot = swarm.snapshot()
            assert (margin_of(snapshot).spare, swarm.last_cycle) == (-1, last)
            assert "3 of 5 are too few" in " ".join(each.text for each in alerts(snapshot, snapshot.taken_ns))
            for node in (first, second):
                await swarm.client.set_fault(node, Fault.NONE)
            await swarm.cycles(1)

    asyncio.run(trade())
