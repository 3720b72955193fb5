"""A whole sitting at a real terminal: start, toggle keys, freeze, a profile, leave, come back, stop."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from core.model.toggles import BASELINE, Toggles, pressed
from core.observe.client.client import SwarmClient
from core.session.store import Session, running_sessions, stop_session
from tests.support.paths import REPOSITORY
from tests.support.processes.swarm import process_ids
from tests.support.tui.terminal import Terminal
from tests.support.waiting import block_until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(400)]
MONITOR = [sys.executable, "-m", "tui.cli.commands"]


class Watcher:
    """A second monitor without a screen, on a thread of its own: what the swarm itself says of its cycles."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._stop = threading.Event()
        self._client: SwarmClient | None = None
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), daemon=True)

    async def _run(self) -> None:
        self._client = SwarmClient(self._session, owns_swarm=False)
        await self._client.connect()
        while not self._stop.is_set():
            await asyncio.sleep(0.02)
        await self._client.close()

    def last_toggles(self) -> Toggles | None:
        return self._client.cycles[-1].toggles if self._client and self._client.cycles else None

    def last_cycle(self) -> int:
        return self._client.cycles[-1].cycle if self._client and self._client.cycles else 0

    @contextmanager
    def watching(self) -> Iterator[Watcher]:
        self._thread.start()
        try:
            yield self
        finally:
            self._stop.set()
            self._thread.join(10)


def wait(terminal: Terminal, condition: Callable[[], object], timeout_s: float, what: str) -> None:
    """Keep drawing until `condition` holds."""

    def holds_after_drawing() -> object:
        terminal.pump(0.1)
        return condition()

    block_until(holds_after_drawing, timeout_s, lambda: f"{what}\n{terminal.text()}")


def gives_way(pid: int) -> bool:
    return os.sched_getscheduler(pid) == os.SCHED_BATCH


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A home of its own. A sitting that fails halfway leaves a swarm that nobody owns: it is stopped here."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    for session in running_sessions():
        asyncio.run(stop_session(session))


def test_a_whole_sitting(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(REPOSITORY))
    terminal = Terminal([*MONITOR, "--pace", "10/s"], columns=120, rows=40)
    try:
        wait(terminal, lambda: "cycles/s" in terminal.text() and "leader" in terminal.text(), 120, "the first cycles")
        (session,) = running_sessions()
        assert gives_way(terminal.pid), "the monitor interrupts nobody"
        wait(terminal, lambda: gives_way(process_ids(session)["recorder"]), 30, "so does the recorder, once it runs")
        assert [name for name, pid in process_ids(session).items() if gives_way(pid)] == ["recorder"]
        with Watcher(session).watching() as watcher:
            toggles = BASELINE
            wait(terminal, lambda: watcher.last_toggles() == toggles, 60, "the first record")
            for key in "bm09":  # what each key does, tests/tui and test_swarm.py hold
                toggles = pressed(toggles, key)
                terminal.send(key.encode())
                wait(terminal, lambda want=toggles: watcher.last_toggles() == want, 60, f"a cycle after {key}")
            terminal.send(b" ")
            wait(terminal, lambda: "FROZEN" in terminal.text(), 60, "the view freezes")
            before = watcher.last_cycle()
            wait(terminal, lambda: watcher.last_cycle() > before + 5, 30, "data flows on")
            terminal.send(b" ")
            wait(terminal, lambda: "FROZEN" not in terminal.text(), 60, "the view goes on")
            terminal.send(b"?")
            wait(terminal, lambda: "escape closes" in terminal.text(), 60, "the help")
            terminal.send(b"\x1b")
            wait(terminal, lambda: "escape closes" not in terminal.text(), 60, "the help is closed")
            terminal.send(b"jY")
            wait(terminal, lambda: list((session.directory / "tables").glob("monitor-spans-*.csv")), 60, "a table")
            terminal.send(b"KK")
            wait(terminal, lambda: "R or `tradetui resume` ends it" in terminal.text(), 60, "trading halts")
            terminal.send(b"RR")
            wait(terminal, lambda: "HALTED" not in terminal.text(), 60, "trading resumes")
            terminal.send(b"e")
            wait(terminal, lambda: list(home.glob("profiles/*/report.html")), 60, "the profile folder")
            (folder,) = home.glob("profiles/*")
            names = {path.name for path in folder.iterdir()}
            assert names >= {"report.html", "profile.html", "profile.pyisession", "trace.json"}
            terminal.send(b"q")
            wait(terminal, lambda: "keep trading" in terminal.text(), 60, "the question")
            terminal.send(b"k")
            assert terminal.wait(60) == 0
            before = watcher.last_cycle()
            block_until(lambda: watcher.last_cycle() > before + 5, what="trading goes on without a monitor")
    finally:
        terminal.close()
    again = Terminal(MONITOR, columns=80, rows=24)
    try:
        wait(again, lambda: "cycles/s" in again.text(), 60, "the running swarm is shown again")
        again.send(b"q")
        wait(again, lambda: "stop the swarm" in again.text(), 60, "the question")
        again.send(b"s")
        deadline = time.monotonic() + 60
        while running_sessions():
            assert time.monotonic() < deadline, "the swarm stops"
            again.pump(0.1)
    finally:
        again.close()
    state = session.read_swarm()
    assert state is not None
    assert [p.name for p in state.processes if Path(f"/proc/{p.pid}").exists()] == []
