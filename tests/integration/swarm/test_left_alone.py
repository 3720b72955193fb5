"""Swarms that nobody looks after: forgotten beside another, without a folder, or with a hung member."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from core.commands.hosts.status import query_status
from core.model.records import Fault
from core.model.state.signed_changes import FOLDER_LOST, TradingState
from core.observe.client.alerts import alerts
from core.orders.accounting.verify import verify
from core.session.store import sessions_root
from tests.support.market.in_turn import flat_market
from tests.support.processes.swarm import is_paused, running
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

DEMONSTRATION = {"toggles": "optimised", "pace": "1/s"}


@pytest.fixture(autouse=True)
def _empty_home(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


async def tradetui(*words: object, code: int = 0) -> str:
    command = [Path(sys.executable).with_name("tradetui"), *words]
    done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def alert_text(swarm: VirtualSwarm, kind: str) -> str:
    return next((each.text for each in alerts(swarm.snapshot(), time.time_ns()) if each.kind == kind), "")


async def reaches(swarm: VirtualSwarm, state: TradingState) -> None:
    await until(lambda: swarm.snapshot().trading == state, what=f"trading is {state}")


@pytest.mark.events_max(80_000, "two swarms run at once")
def test_bare_commands_name_the_other_swarm_and_kill_all_halts_it(tmp_path):
    async def trade():
        async with (
            virtual_swarm(tmp_path, **DEMONSTRATION) as elsewhere,
            virtual_swarm(sessions_root(), **DEMONSTRATION) as default,
        ):
            path = str(elsewhere.session.directory)
            assert f"tradetui flatten {path}" in await tradetui("flatten", code=2)
            output = await tradetui("kill")
            assert f"tradetui kill {path}" in output
            assert "this applies to session session at the embedded venue" in output
            await reaches(default, TradingState.HALTED)
            assert elsewhere.snapshot().trading == TradingState.ACTIVE

            keys = (default.session.directory / "keys").rename(tmp_path / "keys")
            assert "tradetui: session may still send orders" in await tradetui("kill", "--all", code=1)
            await reaches(elsewhere, TradingState.HALTED)
            keys.rename(default.session.directory / "keys")
            assert f"{path}: swarm: " in await tradetui("kill", "--all")

            assert f"tradetui stop {path}" in await tradetui("stop")
            assert f"--session {path}" in await tradetui("stop", code=2)
            assert f"using session {path}" in await tradetui("kill")
            await tradetui("sessions", "--json", tmp_path / "list.json")
            listed = json.loads((tmp_path / "list.json").read_bytes())["elsewhere"]
            assert listed == [{"directory": path, "state": "running", "has_folder": True}]

    asyncio.run(trade())


def test_two_swarms_on_one_account_name_each_other_until_one_stops(tmp_path):
    data = flat_market(tmp_path)

    async def trade():
        async with running_exchange(tmp_path / "exchange", "--bar", "1m", "--data", str(data)) as (venue, address):
            settings = {"market": "binance:S00,S01", "market_address": f"http://{address}", "step": "1m"}
            settings |= {"venue_address": f"ws://{address}", "venue_keys": str(venue.settings.keys_file)}
            async with virtual_swarm(tmp_path / "first", toggles="optimised", **settings) as first:
                async with virtual_swarm(tmp_path / "second", toggles="optimised", **settings) as second:
                    await until(lambda: "first/session also trades S00" in alert_text(second, "shared account"))
                    await until(lambda: "second/session also trades S00" in alert_text(first, "shared account"))
                await until(lambda: not alert_text(first, "shared account"))

    asyncio.run(trade())


@pytest.mark.events_max(120_000, "three swarms run at once")
def test_a_bare_kill_halts_every_swarm_at_an_exchange_even_if_one_fails(tmp_path):
    data = flat_market(tmp_path)

    async def trade():
        async with running_exchange(tmp_path / "exchange", "--bar", "1m", "--data", str(data)) as (venue, address):
            settings = {"market_address": f"http://{address}", "step": "1m"}
            settings |= {"venue_address": f"ws://{address}", "venue_keys": str(venue.settings.keys_file)}
            async with (
                virtual_swarm(tmp_path / "first", market="binance:S00", **settings) as first,
                virtual_swarm(tmp_path / "second", market="binance:S01", **settings) as second,
                virtual_swarm(sessions_root(), **DEMONSTRATION) as newest,
            ):
                keys = (second.session.directory / "keys").rename(tmp_path / "keys")
                output = await tradetui("kill", code=1)
                keys.rename(second.session.directory / "keys")
                assert f"{first.session.directory}: swarm: " in output
                assert f"{second.session.directory} may still send orders" in output
                await reaches(first, TradingState.HALTED)

                assert "not affected: swarm session at the embedded venue" in await tradetui("kill")
                await reaches(second, TradingState.HALTED)
                for command in ("reduce", "resume", "stop"):
                    assert "add --session NAME" in await tradetui(command, code=2)
                assert newest.snapshot().trading == TradingState.ACTIVE

    asyncio.run(trade())


def test_a_second_flatten_names_what_the_first_leaves_open():
    async def trade():
        async with virtual_swarm(sessions_root(), **DEMONSTRATION) as swarm:
            await until(lambda: any(row.quantity for row in swarm.snapshot().positions), what="a position")
            os.kill(gateway := swarm.pid("gateway"), signal.SIGSTOP)
            await asyncio.sleep(1)  # until the fills that were under way are reported
            other, *_, held = sorted(swarm.snapshot().positions, key=lambda row: abs(row.quantity))
            command = ("flatten", "--yes", "--wait", "0", "--symbols")
            first = await tradetui(*command, held.instrument, code=1)
            assert "this applies to session session at the embedded venue" in first
            assert "replaces" not in first
            second = await tradetui(*command, other.instrument, code=1 if other.quantity else 0)
            assert f"{held.instrument} open; " in second
            os.kill(gateway, signal.SIGCONT)

    asyncio.run(trade())


@pytest.mark.parametrize("words", [("stop",), ("kill", "session")], ids=" ".join)
def test_a_swarm_without_its_folder_halts_and_can_be_stopped(words):
    async def trade():
        async with virtual_swarm(sessions_root(), **DEMONSTRATION) as swarm:
            pids = swarm.pids()
            shutil.rmtree(sessions_root())
            await until(lambda: FOLDER_LOST in alert_text(swarm, "halted"), 3, "the halt")
            assert "its swarm still runs" in await tradetui("flatten", "session", code=2)
            output = await tradetui(*words)
            assert "stopped" in output
            assert "position" in output
            assert running(pids) == []

    asyncio.run(trade())


@pytest.mark.events_max(70_000, "a process counts as hung only after 30 s")
def test_status_shows_a_hung_recorder_until_it_is_replaced(tmp_path):
    async def recorder_state(swarm):
        document, _ = await query_status(swarm.session)
        (state,) = [each["state"] for each in document["members"] if each["name"] == "recorder"]
        return state, document["warnings"]

    async def trade():
        async with virtual_swarm(tmp_path, toggles="optimised", pace="0.1/s") as swarm:
            await until(lambda: swarm.session.running().processes[-1].state == "running", what="the recorder")
            assert await recorder_state(swarm) == ("recording", [])
            os.kill(hung := swarm.pid("recorder"), signal.SIGSTOP)
            await asyncio.sleep(10)
            assert await recorder_state(swarm) == ("unknown", ["no recorder responds, so no alert may be sent"])
            await swarm.told("recorder: started again")
            assert running([hung]) == []
            assert await recorder_state(swarm) == ("recording", [])

    asyncio.run(trade())


def test_hung_members_are_replaced_but_an_injected_pause_and_a_suspension_are_no_hangs(tmp_path):
    async def trade():
        async with virtual_swarm(tmp_path, **DEMONSTRATION) as swarm:
            await swarm.client.set_fault(1, Fault.PAUSED)
            hung = [swarm.pid("gateway"), swarm.pid("node-2")]
            for pid in hung:
                os.kill(pid, signal.SIGSTOP)
            swarm.machine.suspend(3_600)
            await swarm.told("gateway: started again")
            await swarm.told("node-2: started again")
            assert running(hung) == []
            filled = swarm.snapshot().orders_filled_total
            await swarm.cycles(5)
            await until(lambda: swarm.snapshot().orders_filled_total > filled, what="another fill")
            assert is_paused(swarm.pid("node-1"))
            assert [each.name for each in swarm.session.running().processes if each.restarts] == ["gateway", "node-2"]
            await swarm.rest()
            return swarm.session

    assert verify(asyncio.run(trade())).findings == []
