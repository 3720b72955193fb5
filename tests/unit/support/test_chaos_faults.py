"""The chaos run's faults must end, whatever the operator repairs meanwhile."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from core.model.records import Fault as Lie
from core.session.store import SessionError
from tests.support.chaos.faults import Faults
from tests.support.chaos.schedule import Fault, Kind
from tests.support.simulation.virtual_network import run_virtually


class RunningHost:
    """A host whose process never ends."""

    def __init__(self, name):
        self.name = name
        self.process = object()


class UnreachableNodes:
    """A monitor that reaches no node."""

    def snapshot(self):
        return SimpleNamespace(leader=0, gateways=[])

    async def set_fault(self, node, lie):
        raise SessionError(f"node {node} does not answer")


def test_a_lie_ends_once_its_node_is_replaced_by_a_process_that_was_already_running():
    nodes = [RunningHost(f"node-{number}") for number in range(4)]
    gateways = [RunningHost("gateway"), RunningHost("gateway-1")]
    swarm = SimpleNamespace(
        names={host: host.name for host in nodes + gateways},
        hosts={"node": nodes, "gateway": gateways}.get,
        exchange=SimpleNamespace(host=RunningHost("exchange")),
    )
    notes = []
    faults = Faults(swarm, UnreachableNodes(), notes.append)

    async def lie_during_the_admission():
        lying = asyncio.create_task(faults.apply(Fault(0.0, 5.0, Kind.LIAR, "follower 3", Lie.EQUIVOCATING.value)))
        await asyncio.sleep(20)
        assert not lying.done(), "a node that is still a member must be told to stop lying"
        swarm.names[nodes[3]] = "node-4"
        await asyncio.wait_for(lying, 20)

    run_virtually(lie_during_the_admission())
    assert notes[-1].startswith("ended: lying node")
