"""A node that lost its key or its log never takes part under its old identity."""

from __future__ import annotations

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from core.commands.hosts.admitting import new_entry
from core.commands.hosts.founding import init_swarm
from core.node.node import Node, run_node_process
from core.orders.gateway.process import GatewayProcess
from core.session.hosts.request import JoinRequest
from core.session.settings import load_settings
from core.session.store import Session, SessionError, create_session
from tests.support.net.rosters import Signatories
from tests.support.processes.joined_hosts import PATIENCE_S, found_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("name", "start"), [("node-1", lambda host: Node(1, host)), ("gateway", GatewayProcess)])
def test_a_missing_key_is_reported_and_not_made_up(tmp_path: Path, name: str, start) -> None:
    session = create_session(load_settings(), tmp_path / "session")
    session.key_file(name).unlink()
    with pytest.raises(SessionError, match=f"{name}.key does not exist"):
        start(session)
    assert not session.key_file(name).exists()


@pytest.mark.swarm
@pytest.mark.virtual
@pytest.mark.real
def test_a_rebuilt_host_is_turned_away(tmp_path: Path) -> None:
    async def work() -> None:
        operator = init_swarm(load_settings(durability="none", pattern_count=10), tmp_path / "operator")
        hosts = await found_swarm(operator, ["node"] * 4 + ["gateway"])
        rebuilt = Session(Path(shutil.copytree(hosts["node-2"].directory, tmp_path / "rebuilt")))
        stops = [asyncio.Event() for _ in range(3)]
        running = [
            asyncio.create_task(run_node_process(node, hosts[f"node-{node}"], stops[node], lambda: None))
            for node in range(3)
        ]
        try:
            disks = hosts["node-2"].directory / "node-2" / "disks"
            await until(lambda: (disks / "own").exists() and not (disks / "unconfirmed").exists(), PATIENCE_S, "a vote")
            stops[2].set()
            await running[2]
            with pytest.raises(SessionError, match="node-2 has run before"):
                await asyncio.wait_for(run_node_process(2, rebuilt, asyncio.Event(), lambda: None), PATIENCE_S)

            shutil.rmtree(disks.parent)
            with pytest.raises(SessionError, match="admit --replace node-2"):
                Node(2, hosts["node-2"])
        finally:
            for stop in stops:
                stop.set()
            await asyncio.gather(*running)

    asyncio.run(work())


def test_nodes_can_be_replaced_without_end_and_an_id_returns_as_late_as_possible() -> None:
    swarm, ids = Signatories(), [0, 1, 2, 3]
    for _ in range(120):
        new = new_entry(swarm.chain, JoinRequest("node", b"a key", "127.0.0.1:1", None))
        swarm.change([replace(new, public_key=swarm.entry(new.id).public_key)], [ids[-4]])
        ids.append(new.id)
    assert ids == [*range(100), *range(24)]
