"""Links come up where loopback loses large datagrams, and keep their size elsewhere."""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from core.commands.doctor.machine import CHECKS, DoctorError
from core.commands.launch.system_warnings import report_small_datagrams
from core.session.settings import Settings
from core.session.store import create_session
from net.identity import Identity
from net.transport.connection import Configurations
from net.transport.loopback import IPV4
from net.transport.loopback_probe import delivers, delivers_large_datagrams, fallback_warning
from net.transport.settings import TransportSettings
from tests.bench.quic.measure import bench_quic
from tests.support.net.endpoints import pair

NODES = TransportSettings(loopback_datagram_bytes=8_192)
SEND = socket.socket.sendto


@pytest.fixture(autouse=True)
def untested_loopback() -> Iterator[None]:
    delivers_large_datagrams.cache_clear()
    yield
    delivers_large_datagrams.cache_clear()


def limit_datagrams(monkeypatch: pytest.MonkeyPatch, bytes_max: int, fate: str = "lost") -> None:
    def send(sock: socket.socket, data: bytes, address: Any) -> int:
        if len(data) <= bytes_max or fate == "truncated":
            return SEND(sock, data[:bytes_max], address)
        if fate == "refused":
            raise OSError(errno.EMSGSIZE, "Message too long")
        return len(data)

    monkeypatch.setattr(socket.socket, "sendto", send)


def test_an_ordinary_loopback_keeps_large_datagrams(caplog: pytest.LogCaptureFixture) -> None:
    assert Configurations(Identity.generate(0), NODES).acceptor((IPV4, 1)).max_datagram_size == 8_192
    assert not caplog.messages


def test_one_lost_datagram_is_no_size_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    def lose_once(*_: object) -> None:
        monkeypatch.setattr(socket.socket, "sendto", SEND)

    monkeypatch.setattr(socket.socket, "sendto", lose_once)
    assert delivers(IPV4, 8_192)


@pytest.mark.slow
@pytest.mark.parametrize("fate", ["lost", "refused", "truncated"])
def test_a_monitor_connects_to_a_node_with_one_warning(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, fate: str
) -> None:
    async def connect() -> None:
        async with pair(TransportSettings(), NODES) as (monitor, _):
            assert monitor.endpoint.connected(1)

    limit_datagrams(monkeypatch, 1_472, fate)
    asyncio.run(connect())
    assert caplog.messages.count(fallback_warning(IPV4)) == 1


def test_the_fallback_is_among_the_sessions_events(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    session = create_session(Settings(), tmp_path / "session")
    limit_datagrams(monkeypatch, 1_472)
    report_small_datagrams(session)
    assert session.read_events()[0][-1].text == fallback_warning(IPV4)


def test_a_benchmark_warns_of_the_fallback(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    async def measure_nothing() -> None:
        assert not [rows async for rows in bench_quic(Mock(), ["none"], rounds=1, soak_s=0)]

    limit_datagrams(monkeypatch, 1_472)
    asyncio.run(measure_nothing())
    assert caplog.messages == [fallback_warning(IPV4)]


def test_doctor_tests_the_sizes_that_links_use(monkeypatch: pytest.MonkeyPatch) -> None:
    check = dict(CHECKS)["ports"]
    assert check(Settings()).endswith("a datagram of 8,192 bytes arrived")
    limit_datagrams(monkeypatch, 1_472)
    assert check(Settings()).endswith(f"a datagram of 1,200 bytes arrived; {fallback_warning(IPV4)}")
    limit_datagrams(monkeypatch, 1_000)
    with pytest.raises(DoctorError, match="1,200 bytes"):
        check(Settings())
