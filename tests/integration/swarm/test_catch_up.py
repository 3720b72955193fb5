"""Nodes that were away for longer than the logs of the others reach back: down, and with a lost disk."""

from __future__ import annotations

import asyncio
import os
import signal
from dataclasses import replace
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.swarm.members import add_node, remove_node
from core.model.node_status import NodeStatus
from core.model.toggles import Consensus
from core.orders.accounting.verify import verify
from core.session.store import Session
from tests.support.processes.swarm import RunningSwarm, running, running_swarm
from tests.support.tiers import sized
from tests.support.virtual.plugin import real_case
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(400)]

INTERVAL = sized(16, full=32)


def status_of(swarm: RunningSwarm, node: int) -> NodeStatus:
    return next(status for status in swarm.snapshot().nodes if status.node == node)


def is_up_to_date(swarm: RunningSwarm, node: int) -> bool:
    statuses = [status.replica for status in swarm.snapshot().nodes if status.reachable and status.replica]
    best = max(replica.commit_index for replica in statuses)
    replica = status_of(swarm, node).replica
    return status_of(swarm, node).reachable and replica is not None and replica.commit_index >= best - 8


def votes(swarm: RunningSwarm, node: int) -> bool:
    replica = status_of(swarm, node).replica
    return replica is not None and replica.role not in ("learner", "removed")


def want(session: Session, nodes: tuple[int, ...]) -> None:
    """Have the supervisor run just these nodes."""
    state = session.read_swarm()
    assert state is not None
    session.want_nodes(nodes)
    os.kill(state.supervisor_pid, signal.SIGUSR1)


async def away(swarm: RunningSwarm, node: int, lose_disk: bool) -> None:
    """Kill `node`, start it again once the others have cut their logs beyond what it holds, and wait for it."""
    killed, wanted = swarm.kill(f"node-{node}"), swarm.session.wanted_nodes()
    want(swarm.session, tuple(each for each in wanted if each != node))
    await until(lambda: running([killed]) == [], 30, "it has ended")
    if lose_disk:
        (swarm.session.folder(f"node-{node}") / "log").unlink()
    others = lambda: [s.replica for s in swarm.snapshot().nodes if s.node != node and s.replica]  # noqa: E731
    # It may hold more than was heard of it.
    cut = max(replica.commit_index for replica in others()) + 2 * INTERVAL
    what = f"the others cut their logs up to {cut} ({swarm.events()[-5:]})"
    await until(lambda: min(replica.first_index for replica in others()) > cut, 60, what)
    want(swarm.session, wanted)

    def is_back() -> bool:
        restored = any(
            f"node {node}: this node's state was restored from the snapshot at entry" in event
            for event in swarm.events()
        )
        return restored and is_up_to_date(swarm, node)

    await until(is_back, 60, f"node {node} goes on from a snapshot ({swarm.events()[-8:]})")


@pytest.mark.parametrize("mode", ["raft", "bft", real_case("bft")])
@pytest.mark.ci_cases("bft")
@pytest.mark.events_max(80_000, "the log must be cut twice")
def test_a_node_that_was_down_and_one_without_its_disk_catch_up_by_snapshot(tmp_path: Path, mode: str) -> None:
    async def run() -> None:
        # It is started again when it is wanted, not by itself.
        flags = {"checkpoint_interval_entries": INTERVAL, "restart_delay_ms": 60_000, "durability": "strict"}
        flags |= sized({"pace": "10/s", "pattern_count": 50}, full={})
        async with running_swarm(tmp_path, toggles=f"b,s,p,c,o,m={mode}", **flags) as swarm:
            await swarm.cycles(5)
            await until(lambda: swarm.client.ready, what="the supervisor accepts changes of the wanted nodes")
            await away(swarm, 3, lose_disk=False)
            before = swarm.last_cycle
            await away(swarm, 2, lose_disk=True)
            assert swarm.last_cycle > before, "trading went on"
            await swarm.told("this node has lost its log")
            await until(lambda: votes(swarm, 2), 60, "node 2 votes again")
            assert not any("another state" in event for event in swarm.events())

    asyncio.run(run())


@pytest.mark.full  # In CI, `hosts/test_changing_members.py` replaces all four nodes.
def test_all_four_nodes_are_replaced_one_after_another_while_the_swarm_trades(tmp_path: Path) -> None:
    """Two in each mode. In the end a node joins that knows none of the members, of a log whose beginning is gone."""

    async def run() -> Session:
        console = Console(quiet=True)
        flags = {"checkpoint_interval_entries": INTERVAL, "pace": sized("8/s", full="20/s")}
        async with running_swarm(tmp_path, toggles="b,s,p,c,o,m=raft", **flags) as swarm:
            byzantine = replace(swarm.snapshot().toggles, consensus=Consensus.BFT)
            await until(lambda: status_of(swarm, 0).replica.first_index > INTERVAL, 60, "logs are cut")
            for old, new in enumerate(range(4, 8)):
                if new == 6:
                    await swarm.client.set_toggles(byzantine)
                    await until(lambda: swarm.client.cycles[-1].toggles == byzantine, 60, "a cycle in the other mode")
                assert await add_node(swarm.session, console) == new
                await swarm.told(f"node {new}: this node's state was restored from the snapshot")
                await until(lambda node=new: votes(swarm, node), 60, "it votes")
                await remove_node(swarm.session, old, console)
                await swarm.cycles(sized(2, full=10))
            await swarm.told("accepts signatures of nodes 4, 5, 6, 7")
            await until(lambda: status_of(swarm, 7).replica.voters == (4, 5, 6, 7), 2, "the next status of node 7")
            wrong = [event for event in swarm.events() if "refused orders" in event or "another state" in event]
            assert wrong == []
            await swarm.told("node 3, which is not a member, has disconnected")
            return swarm.session

    session = asyncio.run(run())
    assert [str(finding) for finding in verify(session).findings] == []
