"""Every member of a swarm is replaced while it trades. The exchange's record is the judge."""

from __future__ import annotations

import asyncio
import shutil
import time
from pathlib import Path

import pytest

from core.commands.hosts.admitting import admit, move, revoke
from core.commands.hosts.founding import init_swarm
from core.commands.swarm.limits import set_limits
from core.exchanges.local.events import OrderAccepted
from core.observe.client.client import attached
from core.orders.accounting.orders.sources import Report, complete_reports, order_sources
from core.session.process.consoles import PlainConsole
from core.session.settings import load_settings
from core.session.store import Session, SessionError
from tests.support.processes.joined_hosts import (
    PATIENCE_S,
    check_against_exchange,
    found_swarm,
    free_address,
    join,
    longest_pause_s,
    orders_arrive,
    quiet,
    settle,
    trading_site,
    watching,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual]


async def replace_everybody(folder: Path, toggles: str) -> None:
    async with trading_site(folder) as (processes, exchange, settings):
        own = {"venue_keys": str(exchange.keys_file)}
        chosen = load_settings(toggles=toggles, checkpoint_interval_entries=64, order_lifetime_s=3, **settings)
        first = init_swarm(chosen, folder / "first-operator")
        hosts = await found_swarm(first, ["node"] * 4 + ["gateway", "operator", "observer"], **own)
        second, sleeper = hosts.pop("operator-1"), hosts.pop("observer-0")
        for name, host in hosts.items():
            processes.start(name, host, name.partition("-")[0])
        await orders_arrive(exchange, "after the founding")
        began_s = time.time()
        await set_limits(first, {"price_band_bps": 150.0}, PlainConsole(quiet=True))

        # The standby and the observer sleep through all that follows.
        standby = Session(folder / "standby")
        assert (await admit(first, join(first, standby, "gateway", **own), "", 0, quiet)).name == "gateway-1"

        third = Session(folder / "third-operator")
        async with watching(first) as stolen:
            await until(lambda: stolen.snapshot().leader is not None, PATIENCE_S, "the first operator's links")
            await admit(second, join(second, third, "operator"), "operator-0", 0, quiet)
            await until(lambda: not stolen.is_linked(0) and not stolen.is_linked(100), 5, "the end of its links")
        with pytest.raises(SessionError):
            await revoke(first, "operator-1")

        for old in range(4):
            host, lost = Session(folder / f"host-{old}"), second.roster().get(old)
            processes.kill(f"node-{old}")
            shutil.rmtree(hosts[f"node-{old}"].directory)
            request = join(second, host, "node", "" if old else f"127.0.0.1:{lost.address[1]}")
            processes.start(f"node-{old + 4}", host, "node")
            entry = await admit(second if old < 2 else third, request, f"node-{old}", PATIENCE_S, quiet)
            hosts[entry.name] = host
            await orders_arrive(exchange, f"after node-{old} was replaced")

        processes.start("gateway-1", standby, "gateway")
        async with attached(sleeper, PATIENCE_S, read_only=True) as client:
            # The observer can hear of a leader before it has fetched the last of the changes that it missed.
            await until(lambda: [entry.id for entry in client.roster.of_role("node")] == [4, 5, 6, 7], 5, "the roster")
            states = ["active", "standby"]
            await until(lambda: [each.state for each in client.snapshot().gateways] == states, PATIENCE_S, "a standby")
        await revoke(third, "gateway")
        assert "an operator revoked gateway" in await processes.ended("gateway")
        await orders_arrive(exchange, "from the standby")

        await move(third, "node-5", free_address())
        assert "node-5 was moved" in await processes.ended("node-5")
        processes.start("node-5", hosts["node-5"], "node")
        async with watching(third) as client:
            await until(lambda: client.is_linked(5), PATIENCE_S, "the moved node")
            processes.kill("node-6")
            await orders_arrive(exchange, "with the vote of the moved node")
            assert client.snapshot().limits["price_band_bps"] == 150
            ended_s = time.time()
            await settle(client)
            assert not any(each.history_problem for each in client.snapshot().nodes if each.reachable)
        await processes.stop("node-7")
        summary = check_against_exchange(hosts["node-7"], 7, events := exchange.events())
        with order_sources(hosts["node-7"]) as sources:
            assert sources.longest.base_index > 0
            on_record = {report.name for report in complete_reports(sources) if isinstance(report, Report)}
        assert {each.client_order_id for each in events if isinstance(each, OrderAccepted)} <= on_record
        print(f"{summary}; longest pause {longest_pause_s(events, began_s, ended_s):.1f} s")


@pytest.mark.timeout(600)
@pytest.mark.parametrize("toggles", ["optimised,m=bft", "optimised,m=raft"])
@pytest.mark.ci_cases("optimised,m=bft")
@pytest.mark.events_max(90_000, "seven members change in turn")
def test_every_member_is_replaced_while_the_swarm_trades(tmp_path: Path, toggles: str) -> None:
    asyncio.run(replace_everybody(tmp_path, toggles))
