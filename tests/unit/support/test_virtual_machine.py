"""The virtual machine behaves like the system that it replaces, wherever a swarm's test relies on that."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import sqlite3
import threading
import time
from contextlib import closing

import aiohttp
import pytest
from aiohttp import web
from textual.clock import Clock
from textual.notifications import Notification

from net.storage.files import try_lock_file
from tests.support.processes.joined_hosts import free_address
from tests.support.virtual.processes import Globals
from tests.support.virtual.scheduler import DeadlockError
from tests.support.virtual.stand_ins import virtual_machine
from tests.support.waiting import block_until

pytestmark = pytest.mark.slow

DAY_S = 86_400


def test_a_killed_process_does_not_clean_up_but_loses_its_lock_port_and_transaction(tmp_path):
    steps = []

    def main():
        with try_lock_file(tmp_path / "lock") as file, socket.socket(type=socket.SOCK_DGRAM) as udp:
            file.write("buffered")
            udp.bind(("127.0.0.1", 20_000))
            database = sqlite3.connect(tmp_path / "db", isolation_level=None)
            database.executescript("CREATE TABLE t (n); INSERT INTO t VALUES (1); BEGIN; INSERT INTO t VALUES (2)")
            try:
                steps.append("started")
                time.sleep(10)
            finally:
                steps.append("cleaned up")

    with virtual_machine(0) as machine, socket.socket(type=socket.SOCK_DGRAM) as udp:
        process = machine.start("victim", main, Globals.current())
        block_until(lambda: steps)
        assert try_lock_file(tmp_path / "lock") is None
        with pytest.raises(OSError, match="in use"):
            udp.bind(("127.0.0.1", 20_000))

        os.kill(process.pid, signal.SIGKILL)
        time.sleep(DAY_S)
        assert process.returncode == -signal.SIGKILL
        assert steps == ["started"]
        udp.bind(("127.0.0.1", 20_000))
        with try_lock_file(tmp_path / "lock"), closing(sqlite3.connect(tmp_path / "db")) as database:
            assert (tmp_path / "lock").read_bytes() == b""
            database.execute("INSERT INTO t VALUES (3)")
            assert database.execute("SELECT n FROM t").fetchall() == [(1,), (3,)]


def test_a_paused_process_runs_only_after_it_is_continued():
    with virtual_machine(0) as machine:
        process = machine.start("sleeper", lambda: asyncio.run(asyncio.sleep(10)), Globals.current())
        time.sleep(5)
        os.kill(process.pid, signal.SIGSTOP)
        assert not process.ended.wait(DAY_S)
        os.kill(process.pid, signal.SIGCONT)
        assert process.ended.wait(0.01)
        assert process.returncode == 0


def test_the_clock_stands_still_while_a_thread_computes():
    async def compute():
        async with asyncio.timeout(0.001):
            return await asyncio.to_thread(sum, range(1_000_000))

    with virtual_machine(0):
        assert asyncio.run(compute()) == 499_999_500_000


def test_an_idle_http_connection_expires_in_virtual_time():
    async def respond(request):
        return web.Response(text=str(request.transport.get_extra_info("peername")))

    async def client_addresses():
        await asyncio.get_running_loop().create_server(web.Server(respond), "127.0.0.1", 20_000)
        addresses = []
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(keepalive_timeout=30)) as client:
            for idle_s in (0, 29, 31):
                await asyncio.sleep(idle_s)
                async with client.get("http://127.0.0.1:20000") as response:
                    addresses.append(await response.text())
        return addresses

    with virtual_machine(0):
        first, second, third = asyncio.run(client_addresses())
    assert second == first
    assert third != first


def test_a_free_address_does_not_depend_on_earlier_tests():
    with virtual_machine(0):
        first = free_address()
    with virtual_machine(0):
        assert free_address() == first


def test_a_failure_names_its_seed_and_the_real_machine_is_back_afterwards():
    real = (time.monotonic, socket.socket, os.environ, os.urandom)
    with pytest.raises(DeadlockError, match="--seed 7"), virtual_machine(7):
        threading.Event().wait()
    assert (time.monotonic, socket.socket, os.environ, os.urandom) == real


def test_textual_uses_the_virtual_clock():
    with virtual_machine(0):
        clock = Clock()
        notification = Notification("saved", timeout=5)
        time.sleep(2)
        assert clock.time == pytest.approx(2)
        assert notification.time_left == pytest.approx(3)
