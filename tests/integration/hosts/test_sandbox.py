"""The faults of the chaos tests really happen, and a sandbox leaves nothing behind."""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.hosts.host import Host
from tests.support.hosts.network import Network, inside
from tests.support.hosts.sandbox import in_sandbox, why_unavailable
from tests.support.paths import REPOSITORY

LISTEN = """
import socket, sys
server = socket.socket(type=socket.SOCK_DGRAM); server.bind(("", 9)); server.settimeout(2); print(flush=True)
sys.stdin.read()  # The datagrams wait in the socket until the sender has ended.
count = 0
try:
    while server.recv(9): count += 1
except TimeoutError: print(count)
"""
SEND = "import socket, sys\nfor _ in range(100): socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', (sys.argv[1], 9))"


@pytest.fixture(autouse=True)
def _needs_namespaces() -> None:
    if reason := why_unavailable():
        pytest.skip(reason)


def arriving(sender: str, receiver: str) -> int:
    """Return how many of 100 datagrams arrive."""
    listen = [*inside(receiver), sys.executable, "-c", LISTEN]
    with subprocess.Popen(listen, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        server.stdout.readline()
        subprocess.run([*inside(sender), sys.executable, "-c", SEND, receiver], check=True)
        server.stdin.close()
        return int(server.stdout.read())


def routes(host: str) -> list[str]:
    listed = subprocess.run([*inside(host), "ip", "route"], capture_output=True, text=True, check=True)
    return [line.split()[0] for line in listed.stdout.splitlines()]


async def try_network() -> dict[str, object]:
    network = Network()
    network.add("a"), network.add("b")
    with network.dropping([("a", "b")]):
        found = {"cut": arriving("a", "b"), "other way": arriving("b", "a")}
    with network.dropping([("a", "b")], 50):
        found["lossy"] = 10 < arriving("a", "b") < 90
    return found | {"healed": arriving("a", "b"), "routes": routes("a")}


@pytest.mark.slow
def test_links_are_cut_one_way_and_lead_nowhere_else() -> None:
    assert in_sandbox(try_network) == {
        "cut": 0,
        "other way": 100,
        "lossy": True,
        "healed": 100,
        "routes": ["10.77.0.0/24"],
    }


async def try_host(logs: Path) -> bytes:
    host = Host(Network(), "a", logs)
    with host.full_disk(), pytest.raises(OSError, match="No space"):
        (host.home / "file").write_bytes(b"x")
    await host.tradetui("init")
    host.set_clock(400 * 86_400 + 3_600)
    await asyncio.sleep(1.5)
    return await host.tradetui("sessions")


@pytest.mark.slow
def test_a_host_has_a_disk_and_a_clock_of_its_own(tmp_path: Path) -> None:
    assert b"400 d" in in_sandbox(try_host, tmp_path)


async def linger() -> None:
    Network().add("a")
    await asyncio.create_subprocess_exec(*inside("a"), "setsid", "sleep", "600")
    print("running", flush=True)
    await asyncio.sleep(600)


@pytest.mark.slow
def test_nothing_outlives_a_killed_caller() -> None:
    interfaces = socket.if_nameindex()
    script = f"from {__name__} import in_sandbox, linger; in_sandbox(linger)"
    with subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE, cwd=REPOSITORY) as caller:
        assert caller.stdout.readline() == b"running\n"
        assert socket.if_nameindex() == interfaces
        started = psutil.Process(caller.pid).children(recursive=True)
        caller.kill()
    _, left = psutil.wait_procs(started, timeout=10)
    assert len(started) >= 4
    assert [each for each in left if each.status() != psutil.STATUS_ZOMBIE] == []


def test_a_network_is_refused_outside_a_sandbox() -> None:
    with pytest.raises(RuntimeError, match="in_sandbox"):
        Network()
