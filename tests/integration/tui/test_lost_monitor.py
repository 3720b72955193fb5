"""What happens to a monitor and its swarm or program when the window closes, or when the monitor crashes."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys

import pytest

from core.node.leader.unattended import CAPTION
from core.session.store import Session, stop_session
from core.session.store.attendance import Attendance
from tests.support.paths import REPOSITORY
from tests.support.tui.installed import BOT
from tests.support.tui.terminal import Terminal
from tests.support.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]
TIMEOUT_S = 120
TRADETUI = [sys.executable, "-m", "tui.cli.commands"]
WITHOUT_SIGHUP = """
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP, signal.SIGCONT})
from tui.cli.commands import main
main()
"""
WITH_BROKEN_METHOD = """
import sys
from tui.app import MonitorApp
from tui.cli.commands import main
setattr(MonitorApp, sys.argv.pop(1), lambda *_, **__: 1 / 0)
main()
"""


@pytest.fixture
def session(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("PYTHONPATH", str(REPOSITORY))
    monkeypatch.chdir(tmp_path)
    session = Session(tmp_path.resolve() / "session")
    yield session
    subprocess.run([*TRADETUI, "stop", session.directory], capture_output=True, timeout=TIMEOUT_S)


def expect(terminal, words):
    assert terminal.pump(TIMEOUT_S, lambda text: words in text) is not None, terminal.text()


def wait_for_status(session, *, is_slowed):
    outputs = []

    def is_shown():
        status = subprocess.run([*TRADETUI, "status", session.directory], capture_output=True, encoding="utf-8")
        outputs.append(status.stdout)
        return status.returncode == 0 and (CAPTION in status.stdout) == is_slowed

    block_until(is_shown, TIMEOUT_S, lambda: outputs[-1])


def crash(method, *words):
    """Run a monitor in which `method` fails, and return what the terminal shows afterwards."""
    with Terminal([sys.executable, "-c", WITH_BROKEN_METHOD, method, *words], columns=500) as terminal:
        terminal.pump(TIMEOUT_S)
        assert terminal.wait(TIMEOUT_S) == 1, terminal.text()
        assert "ZeroDivisionError" in terminal.text()
        return terminal.text()


@pytest.mark.swarm
def test_a_demonstration_is_slow_without_its_window_unless_it_was_left_on_purpose(session):
    with Terminal([*TRADETUI, "--session", "./session"]) as terminal:
        expect(terminal, "cycles so far")
        terminal.hang_up()
        assert terminal.wait(TIMEOUT_S) == 0
    wait_for_status(session, is_slowed=True)

    with Terminal([sys.executable, "-c", WITHOUT_SIGHUP, "attach", "./session"]) as terminal:
        expect(terminal, "the demonstration kept running")
        wait_for_status(session, is_slowed=False)
        terminal.hang_up()
        assert terminal.wait(TIMEOUT_S) == 0
    wait_for_status(session, is_slowed=True)

    for flags, is_slowed in ((["--read-only"], True), ([], False)):
        with Terminal([*TRADETUI, "attach", "./session", *flags]) as terminal:
            expect(terminal, "cycles so far")
            terminal.send(b"q")
            expect(terminal, "back to the screen")
            terminal.send(b"l")
            assert terminal.wait(TIMEOUT_S) == 0
        assert Attendance(session).is_unattended() == is_slowed
        wait_for_status(session, is_slowed=is_slowed)


@pytest.mark.swarm
def test_a_crashed_monitor_says_how_to_stop_its_swarm(session):
    for method in ("tick", "__init__"):  # Textual catches only the first of these errors.
        text = crash(method, "--session", "./session")
        assert "trading continues in session, at one cycle every 10 s" in text
        assert f"`tradetui stop {session.directory}` ends it" in text
    wait_for_status(session, is_slowed=True)

    asyncio.run(stop_session(session))
    subprocess.run([*TRADETUI, "start", session.directory], check=True, timeout=TIMEOUT_S)
    assert not Attendance(session).is_unattended(), "`start` needs no monitor"


def test_a_crashed_monitor_says_how_to_stop_its_program(session):
    (session.directory.parent / "bot.py").write_text(BOT, encoding="utf-8")
    text = crash("tick", "profile", "--session", "./session", "--", sys.executable, "bot.py")
    assert "the program keeps running" in text
    assert f"`tradetui stop {session.directory}` interrupts it" in text
    assert session.running() is not None


@pytest.mark.swarm
def test_the_monitor_of_a_web_page_exits_when_its_server_is_gone(session):
    command = [*TRADETUI, "--session", "./session", "--pace", "1/s"]
    environment = os.environ | {"TEXTUAL_DRIVER": "textual.drivers.web_driver:WebDriver"}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as monitor:
        try:
            assert any(b"quit" in line for line in monitor.stdout)
            monitor.stdin.close()
            monitor.stdout.close()
            monitor.wait(TIMEOUT_S)
        finally:
            monitor.kill()
    assert session.running() is not None
