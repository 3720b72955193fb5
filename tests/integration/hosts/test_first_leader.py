"""The first leader of a swarm on several hosts is node 0, beside which the guide places the gateway."""

from __future__ import annotations

import argparse
import asyncio
import io
import json
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.hosts.founding import init_swarm
from core.commands.hosts.status import run_status
from core.node.node import Node
from core.session.settings import load_settings
from core.session.store import GATEWAY_ID
from tests.support.processes.joined_hosts import FOUNDERS, found_swarm
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


@pytest.mark.parametrize("mode", ["raft", "auto", "bft"])
@pytest.mark.parametrize("pause_s", [1.03, *(pytest.param(each, marks=pytest.mark.full) for each in (0.01, 0.57))])
def test_node_0_leads_first_if_the_hosts_start_in_turn(tmp_path: Path, mode: str, pause_s: float) -> None:
    async def work() -> None:
        settings = load_settings(pattern_count=10, toggles=f"m={mode}", link="delay=5ms")
        hosts = await found_swarm(init_swarm(settings, tmp_path / "operator"), FOUNDERS)
        nodes = []
        joining = []
        try:
            for number in range(4):
                nodes.append(node := Node(number, hosts[f"node-{number}"]))
                await node.start()
                joining.append(asyncio.create_task(node.take_part_when_confirmed()))
                await asyncio.sleep(pause_s)
            await asyncio.gather(*joining)
            await until(lambda: all(each._agreement.leader is not None for each in nodes), what="a leader")
            assert [each._agreement.leader for each in nodes] == [0] * 4
            if mode != "bft":
                assert nodes[0]._agreement.place() == (1, 1), "node 0 has won a later election by chance"
        finally:
            for each in nodes:
                await each.close()

    asyncio.run(work())


def test_status_says_when_an_election_has_separated_leader_and_gateway(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work() -> None:
        async with virtual_swarm(tmp_path, toggles="optimised,m=bft", pace="1/s") as swarm:
            addresses = {each.id: each.address for each in swarm.session.roster() if each.address}
            names = {port: f"n{member % GATEWAY_ID}.example" for member, (_, port) in addresses.items()}
            monkeypatch.setattr(
                "core.observe.client.remote.contacts.host_port", lambda host, port: f"{names[port]}:{port}"
            )

            async def status() -> tuple[bool | None, bool]:
                output = io.StringIO()
                file = tmp_path / "status.json"
                arguments = argparse.Namespace(session=swarm.session.directory, json=file)
                await asyncio.to_thread(run_status, arguments, Console(file=output, width=200))
                return json.loads(file.read_text())["leader_beside_gateway"], "on different hosts" in output.getvalue()

            assert await status() == (True, False)
            with swarm.cut("node-0"):
                await until(lambda: swarm.client.cycles[-1].leader != 0, what="another leader's cycle")
            await swarm.cycles(2)
            assert await status() == (False, True)

    asyncio.run(work())
