"""Readiness and watchdog messages arrive on a real notify socket, and the health routes respond over HTTP."""

from __future__ import annotations

import asyncio
import os
import socket
import urllib.error
import urllib.request

import pytest

from core.commands.launch import process
from core.session.hosts.health import Health
from core.session.hosts.systemd import watchdog_interval_s
from core.session.store import Session
from tests.released.ports import free_port
from tests.support.command_line import said


@pytest.fixture(params=["path", "abstract"])
def manager(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    name = "notify" if request.param == "path" else f"@tradetui-test-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
        channel.bind(name.replace("@", "\0"))
        channel.setblocking(False)
        monkeypatch.setenv("NOTIFY_SOCKET", name)
        monkeypatch.setenv("WATCHDOG_USEC", "20000")
        yield channel


def test_a_process_reports_readiness_and_feeds_the_watchdog(manager, tmp_path, monkeypatch):
    received = []

    async def body(session, stopping, ready):
        ready()
        while received.count(b"WATCHDOG=1") < 3:
            received.append(await asyncio.get_running_loop().sock_recv(manager, 100))

    monkeypatch.setattr(process, "_body", lambda *arguments: body)
    monkeypatch.setattr(process, "tune_garbage_collection", lambda: None)
    asyncio.run(process._run("venue", Session(tmp_path), False, None, None, None))
    assert received.count(b"READY=1") == 1


def test_another_process_s_watchdog_is_not_fed(manager, monkeypatch):
    assert watchdog_interval_s() == 0.005
    monkeypatch.setenv("WATCHDOG_PID", str(os.getppid()))
    assert watchdog_interval_s() == 0


def test_bad_settings_end_a_service_with_the_code_that_prevents_a_restart(manager, tmp_path, capsys, monkeypatch):
    (tmp_path / "session.toml").write_text("nodes = [\n", encoding="utf-8")
    code, _, errors = said(capsys, monkeypatch, "gateway", str(tmp_path))
    assert (code, "is not valid TOML" in " ".join(errors.split())) == (78, True)
    assert manager.recv(1_000).startswith(b"STATUS=")
    monkeypatch.delenv("NOTIFY_SOCKET")
    assert said(capsys, monkeypatch, "gateway", str(tmp_path))[0] == 2


def test_a_process_that_is_not_ready_is_still_alive():
    address = f"127.0.0.1:{free_port()}"

    def get(route):
        try:
            response = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/{route}")
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.read()

    async def main():
        health = Health()
        async with health.served(address):
            assert await asyncio.to_thread(get, "healthz") == (200, b"ok\n")
            assert await asyncio.to_thread(get, "readyz") == (503, b"starting\n")
            health.why_not_ready = lambda: ""
            assert await asyncio.to_thread(get, "readyz") == (200, b"ok\n")
            assert (await asyncio.to_thread(get, "status"))[0] == 404
            with pytest.raises(OSError, match="choose another address"):
                await Health().served(address).__aenter__()

    asyncio.run(main())
