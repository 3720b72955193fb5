"""Commands on the operator's machine, with every member on a host of its own; judged by the exchange's record."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from core.observe.client.client import linked
from core.session.process.process_care import EXIT_STOPPED
from tests.support.chaos import judge
from tests.support.hosts.host import CommandError, Host
from tests.support.hosts.network import inside
from tests.support.hosts.sandbox import in_sandbox, why_unavailable
from tests.support.hosts.swarm import HostedSwarm, session_of
from tests.support.waiting import NO_TIMEOUT, until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(600)]

KILLS = int(os.environ.get("KILLS", "10"))
SETTLE_S = 3.0


@pytest.fixture(autouse=True)
def _needs_namespaces() -> None:
    if reason := why_unavailable():
        pytest.skip(reason)


def order_times_s(swarm: HostedSwarm) -> list[float]:
    return [order.time_s for order in judge.read_orders(swarm.exchange.record())]


async def until_orders_flow(swarm: HostedSwarm, orders: int = 10) -> None:
    before = len(order_times_s(swarm))
    async with asyncio.timeout(120):
        while len(order_times_s(swarm)) < before + orders:
            await asyncio.sleep(0.2)


async def status(host: Host) -> dict:
    file = host.home / "status.json"
    try:
        await host.tradetui("status", "--json", file)
    except CommandError:
        assert json.loads(file.read_text())["state"] != "trading"
    return json.loads(file.read_text())


async def until_status(host: Host, condition: Callable[[dict], bool]) -> dict:
    """Run `tradetui status` until its result meets `condition`, and return that result."""
    deadline_s = time.monotonic() + 120
    while not condition(found := await status(host)):
        assert time.monotonic() < deadline_s, found
        await asyncio.sleep(1)
    return found


def trades_with_every_member(found: dict) -> bool:
    expected = ["leader", "voter", "voter", "voter", "active", "standby", "recording"]
    return found["state"] == "trading" and sorted(each["state"] for each in found["members"]) == sorted(expected)


def has_halted_member(found: dict) -> bool:
    return any(each["detail"].startswith("halted") for each in found["members"])


async def kill_from_a_new_process(host: Host) -> float:
    """Run `tradetui kill` with all its imports, unlike `Host.tradetui`, and return when it was started."""
    started_s = time.time()
    command = (*inside(host.name), Path(sys.executable).with_name("tradetui"), "kill")
    process = await asyncio.create_subprocess_exec(*command, env=os.environ | host.environment)
    assert await process.wait() == 0
    return started_s


async def kills(logs: Path) -> list[float]:
    swarm = HostedSwarm(logs, lambda host, code: None)
    await swarm.found({"toggles": "optimised", "pace": "8/s"})
    await until_orders_flow(swarm)
    delays_s = []
    async with linked(session_of(swarm.operator), push_interval_s=1.0):  # an open monitor holds the same key
        for _ in range(KILLS):
            await until_orders_flow(swarm)
            started_s = await kill_from_a_new_process(swarm.operator)
            await asyncio.sleep(1)
            sent = order_times_s(swarm)
            await asyncio.sleep(1)
            assert order_times_s(swarm) == sent
            delays_s.append(max(sent) - started_s)
            await swarm.operator.tradetui("resume")

    await until_orders_flow(swarm)
    nodes, gateways = swarm.hosts("node"), swarm.hosts("gateway")
    with swarm.network.dropping((node.name, other) for node in nodes[:2] for other in swarm.network.addresses):
        await asyncio.sleep(SETTLE_S)
        await until_status(swarm.operator, lambda found: found["reason"].startswith("no quorum"))
        assert "committed: trading is halted" not in (await swarm.operator.tradetui("kill")).decode()
        sent = order_times_s(swarm)
        killed = [host.process for host in gateways]
        for host in gateways:
            host.signal(signal.SIGKILL)
        await until(lambda: all(host.process not in killed and host.is_ready() for host in gateways), NO_TIMEOUT)
    await until_status(swarm.operator, has_halted_member)
    await asyncio.sleep(SETTLE_S)
    assert order_times_s(swarm) == sent
    await swarm.operator.tradetui("resume")
    await until_orders_flow(swarm)
    return delays_s


def test_no_order_leaves_after_a_kill_even_without_a_quorum_and_across_restarts(tmp_path: Path) -> None:
    delays_s = in_sandbox(kills, tmp_path)
    print(
        f"\nfrom starting `tradetui kill` to the exchange's last order, {len(delays_s)} kills: "
        f"median {statistics.median(delays_s):.2f} s, maximum {max(delays_s):.2f} s"
    )


async def commands(logs: Path) -> None:
    exits: dict[Host, int] = {}
    swarm = HostedSwarm(logs, exits.__setitem__)
    await swarm.found({"toggles": "optimised", "pace": "8/s", "checkpoint_interval_entries": 128}, "recorder")
    home = swarm.operator.home

    async def run(*words: object) -> str:
        return (await swarm.operator.tradetui(*words)).decode()

    await until_orders_flow(swarm, 80)
    found = await until_status(swarm.operator, trades_with_every_member)
    assert "committed" in await run("limits", "order_notional_max=26000")
    for words in (("limits",), ("parameters",), ("members",), ("resolve",), ("reduce",), ("resume",)):
        await run(*words)
    async with linked(session_of(swarm.operator)) as monitor:
        await until(lambda: monitor.snapshot().leader is not None, NO_TIMEOUT)
        assert set(monitor.snapshot().hosts) >= {"node-0", "gateway"}
        assert (await monitor.export_profile(home / "profiles", 0.3) / "profile.html").exists()
    assert "replicates" in await run("experiment", "aa", "--attach", "--replicates", 6)
    await run("report", "--json", home / "report.json")
    assert list((session_of(swarm.operator).directory / "fetched").rglob("recording.duckdb"))
    await run("export", home / "export")
    assert (home / "export" / "settled_orders.parquet").exists()

    active = next(each["name"] for each in found["members"] if each["state"] == "active")
    lost = [next(host for host, name in swarm.names.items() if name == active), *swarm.hosts("recorder")]
    for host in (swarm.hosts("node")[0], *lost):
        await host.destroy()
        if host in lost[:1]:
            assert f"not checked: the records of {active}: it did not respond" in await run("verify")
        await swarm.replace(host, host)
    await until_orders_flow(swarm, 40)
    verdict = await run("verify")
    assert "nodes\t4" in verdict
    assert "did not respond" not in verdict
    assert "equity" in await run("pnl")

    assert (await run("stop")).endswith("desk: stopped\n")
    await asyncio.wait_for(until(lambda: len(exits) == len(swarm.roles), NO_TIMEOUT), 60)
    assert set(exits.values()) == {EXIT_STOPPED}


def test_every_command_works_from_the_operators_machine_also_after_hosts_were_replaced(tmp_path: Path) -> None:
    in_sandbox(commands, tmp_path)
