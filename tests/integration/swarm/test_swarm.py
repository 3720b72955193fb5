"""A swarm: toggles, killed leaders, a killed venue, and nothing left behind."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.records import OrderState, VenueState
from core.model.toggles import FIELD_OF_KEY, Consensus, differences, in_words, pressed
from core.session.store import Session, running_sessions
from tests.support.market.recordings import closes
from tests.support.processes.books import check_books
from tests.support.processes.swarm import BACK, RunningSwarm, running_swarm
from tests.support.tiers import sized
from tests.support.virtual.plugin import ALSO_REAL
from tests.support.waiting import block_until, until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(400)]


@pytest.mark.virtual
@ALSO_REAL
@pytest.mark.full  # In CI, `test_toggles_on_the_wire.py` switches the toggles.
def test_a_monitor_hears_of_orders_and_every_toggle_key_takes_effect(tmp_path: Path) -> None:
    """All eleven keys in a row and back; each following record runs under what was pressed, its decisions whole."""

    async def press_all() -> Session:
        # Few patterns: some cycles match them in plain Python.
        async with running_swarm(tmp_path, toggles="optimised", pattern_count=50) as swarm:
            await hears_of_an_order_and_of_each_process(swarm)
            toggles = swarm.snapshot().toggles
            for key in [*FIELD_OF_KEY, "0", "9", *sized([], full=[*BACK, "9"])]:
                answer = await swarm.client.press(key)
                before, toggles = toggles, pressed(toggles, key)
                changed = differences(toggles, before)
                assert answer == f"{key}: now {changed[0] if len(changed) == 1 else in_words(toggles)}"
                await until(lambda want=toggles: swarm.client.cycles[-1].toggles == want, 60, f"a cycle after {key}")
                record = swarm.client.cycles[-1]
                assert record.decisions_committed == 20
            return swarm.session

    session = asyncio.run(press_all())
    book = check_books(session, settled=False)
    assert book.state.cycles_done >= sized(11, full=22)


async def hears_of_an_order_and_of_each_process(swarm: RunningSwarm) -> None:
    filled = lambda: [each for each in swarm.snapshot().orders if each.state is OrderState.FILLED]  # noqa: E731
    await until(filled, 60, "an order is filled")
    ended = filled()[0]
    for _ in range(100):  # after a single round, the opinions are logged with a later entry than the order's
        found = await swarm.client.order_history(ended.client_order_id)
        assert found.decision is not None, found.decision_note
        if found.decision.opinions:
            break
        await swarm.cycles(1)
    assert {found.decision.proposer, *(each.node for each in found.decision.opinions)} <= {0, 1, 2, 3}
    assert len(found.decision.opinions) >= 2
    assert sum(each.quantity for each in found.changes) == pytest.approx(ended.quantity)
    assert 0 < found.received_ns <= found.sent_ns < found.answered_ns
    for node in range(4):
        await until(lambda node=node: swarm.client.is_linked(node), what=f"a link to node {node}")
        use = await swarm.client.process_use(node)
        assert min(use.memory_mb, use.processor_s) > 0.0
    denied = await swarm.client.denied_decisions()
    assert all(each.veto for each in denied)


async def kill_leader(swarm: RunningSwarm) -> None:
    """Wait until another node leads and trades, and the killed one follows."""
    leader = await swarm.leader()
    killed = swarm.kill(f"node-{leader}")
    await until(lambda: swarm.snapshot().leader not in (None, leader), 30, "another node leads")
    await swarm.cycles(2)  # beyond what the killed one had said and nobody had read yet

    def is_back() -> bool:
        status = next(each for each in swarm.snapshot().nodes if each.node == leader)
        best = max(each.replica.commit_index for each in swarm.snapshot().nodes if each.replica)
        is_new = status.reachable and status.pid != killed
        return is_new and status.replica is not None and status.replica.commit_index >= best - 5

    await until(is_back, 60, "it rejoins")


@pytest.mark.virtual
@ALSO_REAL
@pytest.mark.ci_cases("real")
def test_whatever_is_killed_comes_back_in_both_modes_and_no_order_is_lost_or_doubled(tmp_path: Path) -> None:
    """Leaders, the venue, the gateway, on a market whose instruments have ticks and lots of their own.

    How soon another node leads, `tests/simulation/test_switching.py` holds in virtual time.
    """
    coins = closes(700, BTC=(60_416.14, 2), PEPE=(1.21e-5, 8)).write(tmp_path / "coins.csv")

    async def kill_each() -> Session:
        async with running_swarm(tmp_path, toggles="b,s,m=raft,p", pace="10/s", data=str(coins)) as swarm:
            await swarm.cycles(5)
            await kill_leader(swarm)
            byzantine = replace(swarm.snapshot().toggles, consensus=Consensus.BFT)
            await swarm.client.set_toggles(byzantine)
            await until(lambda: swarm.client.cycles[-1].toggles == byzantine, 60, "a cycle in the other mode")
            await kill_leader(swarm)
            swarm.kill("venue")
            await until(lambda: swarm.snapshot().venue is not VenueState.CONNECTED, 60, "the monitor shows it")
            await until(lambda: any("paused" in s.activity for s in swarm.snapshot().nodes), 60, "trading pauses")
            await until(lambda: swarm.snapshot().venue is VenueState.CONNECTED, 60, "the venue is back")
            await swarm.cycles(5)
            # A monitor needs up to 2 s to notice the loss, and on a fast machine the gateway is back sooner.
            supervisor = swarm.session.running().supervisor_pid
            os.kill(supervisor, signal.SIGSTOP)
            try:
                swarm.kill("gateway")
                await until(lambda: not swarm.snapshot().gateway_connected, 60, "the monitor shows it")
            finally:
                os.kill(supervisor, signal.SIGCONT)
            await until(lambda: swarm.snapshot().venue is VenueState.CONNECTED, 60, "gateway and venue are back")
            await swarm.cycles(5)
            await until(lambda: sum(row.realised != 0 for row in swarm.snapshot().positions) == 2, 120, "both trade")
            await swarm.rest()
            return swarm.session

    book = check_books(asyncio.run(kill_each()))
    assert not book.state.open_decisions
    assert book.state.spec.tick_sizes == (0.01, 1e-12)
    assert all(book.state.portfolio.realised), "both were traded"


def started_processes() -> dict[str, int]:
    """Return the ids of the running swarm's processes so far, by name."""
    for session in running_sessions():
        if state := session.read_swarm():
            return {"supervisor": state.supervisor_pid} | {each.name: each.pid for each in state.processes if each.pid}
    return {}


def test_ctrl_c_of_run_leaves_no_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    command = [sys.executable, "-m", "tui.cli.commands", "run", "--cycles", "100000"]
    process = subprocess.Popen(command, stderr=subprocess.DEVNULL)
    try:
        block_until(lambda: len(started_processes()) >= 7, 120, "the supervisor, venue, gateway and nodes")
        pids = started_processes()
        assert len(pids.keys() - {"recorder"}) == 7
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 130
        assert [pid for pid in pids.values() if Path(f"/proc/{pid}").exists()] == []
    finally:
        process.kill()


def test_killed_owner_takes_its_swarm_along(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """SIGKILL of `tradetui run` reaches nobody, yet no process outlives it."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    process = subprocess.Popen(
        [sys.executable, "-m", "tui.cli.commands", "run", "--cycles", "100000"], stderr=subprocess.DEVNULL
    )
    try:
        block_until(running_sessions, what="the supervisor")
    finally:
        process.kill()
        process.wait()
    block_until(lambda: running_sessions() == [], 120, "the end of the swarm")
