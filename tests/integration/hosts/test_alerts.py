"""Recorders tell somebody: through a failing webhook, with damaged files, and from two hosts."""

from __future__ import annotations

import asyncio
import os
import subprocess
import time

import aiohttp
import pytest

from core.commands.hosts.admitting import revoke
from core.commands.hosts.founding import init_swarm
from core.model.state.signed_changes import TradingState
from core.observe.client.client import attached
from core.session.settings import load_settings
from core.session.store import stop_session
from tests.released.ports import free_port
from tests.support.processes.joined_hosts import PATIENCE_S, THIS_RELEASE, Processes, found_swarm
from tests.support.processes.swarm import running_swarm
from tests.support.processes.webhook import Response, Webhook, webhook
from tests.support.waiting import until

pytestmark = pytest.mark.swarm

OUTAGE_S = 120
QUIET = {"toggles": "optimised", "pace": "1/s"}


async def told(hook: Webhook, words: str) -> None:
    await until(lambda: any(words in text for text in hook.texts()), PATIENCE_S, f"{words!r} after {hook.texts()}")


async def outage_of_the_webhook(folder, hook):
    async with running_swarm(folder, on_alert=hook.url, **QUIET) as swarm:
        back_s = time.monotonic() + OUTAGE_S
        refusals = (Response(429, "5"), Response(503))
        hook.respond = lambda body: refusals[len(hook.requests) % 2] if time.monotonic() < back_s else Response()
        await swarm.client.change_trading(TradingState.HALTED, "a test")
        await until(lambda: sum(b"HALTED" in each.body for each in hook.requests) > 2, PATIENCE_S, "three attempts")
        # The halt ends, so only the queue on disk can tell the next recorder of it.
        await swarm.client.change_trading(TradingState.ACTIVE, "a test")
        swarm.kill("recorder")
        await asyncio.sleep(back_s - time.monotonic())
        await told(hook, "HALTED, ")
    halts = [each for each in hook.requests if each.json()["kind"] == "halted"]
    assert {each.status for each in halts[:-1]} == {429, 503}
    assert len({each.json()["id"] for each in halts}) == 1
    print(f"{len(halts)} attempts; delivered {halts[-1].at_s - back_s:.0f} s after the webhook was back")


async def damaged_files(folder, hook):
    async with running_swarm(folder, on_alert=hook.url, **QUIET) as swarm:
        await swarm.cycles(5)
    session = swarm.session
    with (session.directory / "node-1" / "log").open("r+b") as log:
        byte = os.pread(log.fileno(), 1, 2_000)[0]
        os.pwrite(log.fileno(), bytes([byte ^ 4]), 2_000)
    for file in (session.recording_file, session.events_file):
        file.write_bytes(os.urandom(20_000))
    try:
        command = [*THIS_RELEASE, "start", session.directory]
        started = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
        assert started.returncode == 0, started
        await told(hook, "nothing is being recorded")
        assert (session.directory / "node-1" / "log.damaged").exists()
        async with attached(session, PATIENCE_S) as client:
            cycles = client.snapshot().cycles_total
            await until(lambda: client.snapshot().cycles_total > cycles + 1, PATIENCE_S, "further cycles")
            await client.change_trading(TradingState.HALTED, "a test")
        await told(hook, "HALTED, ")
    finally:
        await stop_session(session)


def free_tcp_address() -> str:
    return f"127.0.0.1:{free_port()}"


async def status_of(address: str, route: str) -> int:
    try:
        async with asyncio.timeout(9), aiohttp.request("GET", f"http://{address}/{route}") as response:
            return response.status
    except (OSError, aiohttp.ClientError):
        return 0


async def until_readiness(address: str, status: int, what: str) -> None:
    deadline_s = time.monotonic() + PATIENCE_S
    while await status_of(address, "readyz") != status:
        assert time.monotonic() < deadline_s, what
        await asyncio.sleep(0.1)


async def losses_with_two_recorders(folder, hook):
    operator, processes = init_swarm(load_settings(**QUIET), folder / "operator"), Processes(folder)
    own = {"on_alert": hook.url, "heartbeat_url": f"{hook.url}/beat", "alert_rate_max_minute": "60"}
    hosts = await found_swarm(operator, ["node"] * 4 + ["gateway", "recorder", "recorder", "operator"], **own)
    health = {name: free_tcp_address() for name in hosts if name != "operator-1"}
    try:
        processes.start("venue", hosts["gateway"], "venue")
        for group in (("node", "gateway"), ("recorder",)):
            names = [name for name in health if name.startswith(group)]
            for name in names:
                processes.start(name, hosts[name], name.partition("-")[0], "--health", health[name])
            for name in names:
                await until_readiness(health[name], 200, f"{name} is ready")
        await until(lambda: sum(each.path == "/beat" for each in hook.requests) >= 2, PATIENCE_S, "the heartbeats")
        await asyncio.sleep(5)  # The recorders get to know each other.
        await revoke(operator, "operator-1")
        await told(hook, "operator-1 was revoked")
        processes.kill("node-3")
        await told(hook, "node 3 is unreachable")
        await asyncio.sleep(5)  # A duplicate would arrive now.
        processes.kill("recorder-0", "gateway")
        await told(hook, "recorder-0 is unreachable")
        await told(hook, "gateway is unreachable")
        processes.kill("node-2", "node-1")
        await until_readiness(health["node-0"], 503, "a node without a quorum")
        assert await status_of(health["node-0"], "healthz") == 200
    finally:
        processes.kill(*processes.running)
        print(*hook.texts(), sep="\n")
    for words in ("operator-1 was revoked", "node 3 is unreachable", "recorder-0 is", "gateway is unreachable"):
        assert sum(words in text for text in hook.texts()) == 1, words


@pytest.mark.prove
def test_a_halt_outlasts_two_minutes_of_429_and_503_and_a_killed_recorder(tmp_path):
    with webhook() as hook:
        asyncio.run(outage_of_the_webhook(tmp_path, hook))


@pytest.mark.virtual
@pytest.mark.real
def test_a_damaged_log_and_recording_stop_neither_trading_nor_alerts(tmp_path):
    with webhook() as hook:
        asyncio.run(damaged_files(tmp_path, hook))


@pytest.mark.virtual
@pytest.mark.real
@pytest.mark.events_max(50_000, "each loss must last until it is reported")
def test_two_recorders_report_each_loss_once(tmp_path):
    with webhook() as hook:
        asyncio.run(losses_with_two_recorders(tmp_path, hook))
