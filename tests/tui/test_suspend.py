"""Ctrl+Z and invalid input, on a real pseudo-terminal."""

from __future__ import annotations

import asyncio
import shlex
import sys

import pytest

from tests.support.paths import REPOSITORY
from tests.support.tui.pilot import SIZES, drive, settle
from tests.support.tui.terminal import Terminal

pytestmark = pytest.mark.slow
DEMO = [sys.executable, "-m", "tests.support.tui.demo", "20", "/dev/null"]
HERE = {"PYTHONPATH": str(REPOSITORY)}


def answers(terminal: Terminal, keys: bytes, word: str) -> None:
    terminal.send(keys)
    assert terminal.pump(60, lambda text: word in text) is not None, terminal.text()


def test_ctrl_z_returns_to_the_shell_and_fg_to_the_monitor_also_after_bg():
    with Terminal(["bash", "--norc", "-i", "-b"], env=HERE | {"HISTFILE": "/dev/null"}) as terminal:
        answers(terminal, f"{shlex.join(DEMO)}\n".encode(), "cycles/s")
        answers(terminal, b"\x1a", "Stopped")
        terminal.screen.reset()
        answers(terminal, b"bg\n", "Stopped")
        answers(terminal, b"fg\n", "cycles/s")
        answers(terminal, b"3", "nodes vote")
        answers(terminal, b"q", "keep trading")
        terminal.screen.reset()
        terminal.send(b"s")
        terminal.pump(60, lambda text: "bash-" in text)
        terminal.send(b"exit\n")
        assert terminal.wait(20) == 0


def test_ctrl_z_does_not_hang_a_terminal_without_a_shell():
    with Terminal(DEMO, env=HERE) as terminal:
        answers(terminal, b"", "cycles/s")
        terminal.send(b"\x1a")
        # The monitor resumes at once, so one read may hold both the message and the screen that replaces it.
        redrawn = terminal.pump(60, lambda _: b"cycles/s" in terminal.recent_output.partition(b"`fg` returns")[2])
        assert redrawn is not None, terminal.text()
        answers(terminal, b"3", "nodes vote")


def test_bytes_that_are_not_utf_8_are_ignored():
    with Terminal(DEMO, env=HERE) as terminal:
        answers(terminal, b"", "cycles/s")
        answers(terminal, b"\x1b[MC\x8c*\xe9\xff3", "nodes vote")
        assert "does nothing" not in terminal.text()
        assert "in control" not in terminal.text()


def test_a_monitor_says_why_it_cannot_be_suspended(monkeypatch):
    async def body(app, client, pilot):
        await pilot.press("ctrl+z")
        await settle(app, pilot)
        assert app.note == "cannot suspend: this monitor has no terminal"
        monkeypatch.setattr(type(app._driver), "can_suspend", True)
        monkeypatch.setattr(app, "suspend", pytest.fail)
        app.action_trading("halted")
        app.action_suspend_process()
        assert app.note == "cannot suspend while a key is waiting for a response"
        client.export_gate = asyncio.Event()
        await pilot.press("e", "ctrl+z")
        assert app.note == "cannot suspend during an experiment, a profile or a tuning"

    drive(SIZES[1], body)
