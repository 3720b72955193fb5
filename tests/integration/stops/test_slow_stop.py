"""A gateway that steps down while its swarm stops slowly still names the stop orders that it leaves."""

from __future__ import annotations

import asyncio

import pytest

from core.session.left_stops import describe_left
from core.session.registry.stranded import stop_swarm
from tests.support.agreement.rig import steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

HOLD = "Targets(ones, sizes=0.1, rebalance=False, stop_loss=0.05)"


def test_the_stop_orders_are_named_although_the_nodes_were_lost_first(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, HOLD, gateways=2) as rig:
            await asyncio.sleep(2)
            swarm = rig.swarm
            nodes = [f"node-{number}" for number in range(4)]
            with swarm.cut("gateway", nodes), swarm.cut("gateway-1", nodes):
                await until(lambda: any("is now a standby" in event for event in swarm.events()), what="a standby")
                await stop_swarm(swarm.session)
        return swarm.session

    lines = describe_left(asyncio.run(trade()), 0)
    assert lines[0].startswith("as last known at")
    assert lines[1].startswith("AAAUSDT: a stop order for 100 at 95")
