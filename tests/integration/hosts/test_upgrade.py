"""Release 0.7 and this one in one swarm, with real processes: nothing unsafe happens, and `status` names the hosts.

Release 0.7 comes from this repository's history, or from the checkout that `RELEASE_0_7` names.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.local.events import OrderAccepted
from core.model.rules import NEWEST_RULES
from core.observe.client.alerts import alerts
from core.observe.client.client import running_epoch
from core.session.store import Session
from tests.support.processes.exchange import ExchangeProcess
from tests.support.processes.joined_hosts import (
    PATIENCE_S,
    Processes,
    check_against_exchange,
    orders_arrive,
    settle,
    trading_site,
    watching,
)
from tests.support.processes.releases import checkout, found_with, tradetui_of
from tests.support.status import read_status
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(900)]

MEMBERS = ("node-0", "node-1", "node-2", "node-3", "gateway")
QUIET_S = 5.0
"""A swarm that trades sends more than ten orders in this time."""


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return checkout(7, tmp_path_factory)


@dataclass
class Swarm:
    processes: Processes
    exchange: ExchangeProcess
    operator: Session
    hosts: dict[str, Session]
    outdated: set[str]

    async def upgrade(self, *names: str) -> None:
        for name in names:
            await self.processes.stop(name)
            self.processes.start(name, self.hosts[name], name.partition("-")[0])
            self.outdated.remove(name)

    async def status_is(self, state: str) -> dict[str, Any]:
        """Wait until `tradetui status` reports `state`, and names the hosts of exactly the outdated members."""
        deadline_s = time.monotonic() + PATIENCE_S
        while True:
            status = await read_status(self.operator)
            text = " ".join((status["reason"], *status["warnings"]))
            named = {each["name"] for each in status["members"] if f"{each['name']} at {each['host']}" in text}
            if (status["state"], named) == (state, self.outdated):
                return status
            assert time.monotonic() < deadline_s, status

    async def trades(self) -> None:
        await orders_arrive(self.exchange, f"while {sorted(self.outdated)} run release 0.7")
        await self.status_is("trading")

    async def does_not_trade(self) -> None:
        await self.status_is("not trading")
        await asyncio.sleep(QUIET_S)  # The gateway may still send orders that were decided earlier.
        before = self._orders()
        await asyncio.sleep(QUIET_S)
        assert self._orders() == before
        await self.status_is("not trading")

    def _orders(self) -> int:
        return sum(isinstance(event, OrderAccepted) for event in self.exchange.events())


@contextlib.asynccontextmanager
async def old_swarm(folder: Path, release: Path, mode: str) -> AsyncIterator[Swarm]:
    """Yield a trading swarm of release 0.7. The block must upgrade every member; no order may be doubled or lost."""
    async with trading_site(folder) as (processes, exchange, settings):
        operator = Session(folder / "operator")
        chosen = settings | {"venue_keys": str(exchange.keys_file), "toggles": f"optimised,m={mode}"}
        roles = [[name.partition("-")[0]] for name in MEMBERS]
        hosts = dict(zip(MEMBERS, await found_with(release, operator, chosen, roles), strict=True))
        for name, (role,) in zip(MEMBERS, roles, strict=True):
            processes.start(name, hosts[name], role, program=tradetui_of(release))
        await orders_arrive(exchange, "from release 0.7")
        swarm = Swarm(processes, exchange, operator, hosts, outdated=set(MEMBERS))

        yield swarm

        await swarm.trades()
        async with watching(operator) as client:

            def commit_indices() -> list[int]:
                return [each.replica.commit_index for each in client.snapshot().nodes if each.reachable]

            def have_caught_up() -> bool:
                indices = commit_indices()
                return len(indices) == 4 and len(set(indices)) == 1

            # A Raft follower stores its commit index with the next entry, so none may still be catching up at the halt.
            await until(lambda: len(commit_indices()) == 4, PATIENCE_S, "a status from every node")
            goal = max(commit_indices())
            await until(lambda: min(commit_indices(), default=0) >= goal, PATIENCE_S, "the last node's catch-up")
            await settle(client)
            await until(have_caught_up, PATIENCE_S, "the same log on every node")
            nodes = client.snapshot().nodes
            assert [(each.disagreements, each.accusations) for each in nodes] == [((), ())] * 4
        await asyncio.gather(*map(processes.stop, MEMBERS))
        for node in range(4):
            print(check_against_exchange(hosts[f"node-{node}"], node, exchange.events()))


@pytest.mark.parametrize("mode", ["raft", "auto", "bft"])
def test_members_are_upgraded_one_by_one_while_the_swarm_runs(tmp_path: Path, release: Path, mode: str) -> None:
    async def work() -> None:
        async with old_swarm(tmp_path, release, mode) as swarm:
            await swarm.upgrade("node-3")
            await swarm.trades()  # Release 0.7 still has a quorum and its gateway.

            await swarm.upgrade("node-2")
            await swarm.does_not_trade()
            async with watching(swarm.operator) as client:

                def banner() -> str:
                    return " ".join(each.text for each in alerts(client.snapshot(), time.time_ns()))

                await until(lambda: "not trading: node-0 at" in banner(), PATIENCE_S, "the monitor's alert")

            await swarm.upgrade("node-1")
            async with watching(swarm.operator) as client:
                await until(lambda: client.epochs().count(2) == 3, PATIENCE_S, "the upgrade of the log")
                # Node 0 cannot follow the upgrade, so it may claim the lead until the others have elected a leader.
                await until(lambda: client.snapshot().leader in (1, 2, 3), PATIENCE_S, "an upgraded leader")
                assert (await running_epoch(client)).rules == NEWEST_RULES
            await swarm.does_not_trade()  # The gateway is missing.

            await swarm.upgrade("gateway")
            await swarm.trades()
            await swarm.upgrade("node-0")

    asyncio.run(work())


def test_a_new_gateway_does_not_trade_for_old_nodes_and_a_stopped_node_is_not_called_outdated(
    tmp_path: Path, release: Path
) -> None:
    async def work() -> None:
        async with old_swarm(tmp_path, release, "bft") as swarm:
            await swarm.upgrade("gateway")
            await swarm.does_not_trade()

            await swarm.upgrade("node-0", "node-1", "node-2")
            await swarm.trades()
            await swarm.processes.stop("node-3")
            swarm.outdated.clear()
            await swarm.trades()
            swarm.processes.start("node-3", swarm.hosts["node-3"], "node")

    asyncio.run(work())
