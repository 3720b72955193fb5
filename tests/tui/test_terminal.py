"""The monitor on a real pseudo-terminal, over the invented session."""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

import pytest

from tests.support.paths import REPOSITORY
from tests.support.tui.terminal import Terminal
from tests.support.waiting import TIMEOUT_S

DEMO = [sys.executable, "-m", "tests.support.tui.demo", "20"]
HERE = {"PYTHONPATH": str(REPOSITORY)}


def showing(word: str):
    return lambda text: word in text


def wait_for(terminal: Terminal, shown) -> None:
    assert terminal.pump(60, shown) is not None, terminal.text()


def demo(report: Path, columns: int, rows: int, **env: str) -> Terminal:
    return Terminal([*DEMO, str(report)], columns, rows, {**HERE, **env})


@pytest.mark.slow
def test_a_short_sitting(tmp_path):
    with demo(tmp_path / "report", 120, 40) as terminal:
        wait_for(terminal, showing("cycles/s"))
        wait_for(terminal, showing("Slowest: consensus"))
        terminal.send(b"b")
        wait_for(terminal, showing("batching        ━━● on"))
        terminal.send(b" ")
        wait_for(terminal, showing("FROZEN"))
        terminal.resize(80, 24)
        wait_for(terminal, lambda text: "b batching   ━━● on" in text and "other" in text)
        terminal.send(b" \t\t")
        wait_for(terminal, showing("equity"))
        terminal.send(b"q")
        wait_for(terminal, showing("keep trading"))
        terminal.send(b"s")
        assert terminal.wait(15) == 0
    assert "stop=True" in (tmp_path / "report").read_text(encoding="utf-8")


def hidden(terminal: Terminal) -> list[str]:
    """Characters in the colour of their background; a full block is meant to be seen as its colour."""
    cells = [terminal.screen.buffer[y][x] for y in range(24) for x in range(80)]
    return [cell.data for cell in cells if cell.data.strip() and cell.fg == cell.bg]


def lost(terminal: Terminal, word: str) -> list[str]:
    return [cell for cell in hidden(terminal) if cell.isalnum() or word != "nodes"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("env", "few"),
    [({"TERM": "xterm", "COLORTERM": ""}, True), ({"NO_COLOR": "1"}, False)],
)
def test_legible_without_many_colours(tmp_path, env, few):
    with demo(tmp_path / "report", 80, 24, **env) as terminal:
        wait_for(terminal, showing("market data"))
        terminal.pump(2, showing("rounds/cycle"))
        assert hidden(terminal) == []
        steps = ((b"4", "quantity"), (b"\t", "drawdown"), (b"\t", "filled"), (b"\t", "spread"))
        # The last text is above "nodes", so even a half-drawn dialog has covered it.
        steps += ((b"5", "over time"), (b"S", "nodes"), (b"\x1b", "Where to start"))
        for keys, word in steps:
            terminal.send(keys)
            wait_for(terminal, showing(word))
            # Behind a dialog the frames of the panels may fade away, words may not. A word may be seen while its
            # screen is still being drawn: then what is hidden comes with the rest.
            terminal.pump(10, lambda _, word=word: not lost(terminal, word))
            assert lost(terminal, word) == [], word
        terminal.send(b"1")
        wait_for(terminal, showing("rounds/cycle"))
        colours = terminal.colours()
        if few:
            assert not any(len(colour) == 6 and all(c in "0123456789abcdef" for c in colour) for colour in colours)
        else:
            grey = [c for c in colours if len(c) == 6]
            assert all(c[0:2] == c[2:4] == c[4:6] for c in grey), grey


def test_the_harness_ends_what_it_started_and_says_how():
    with Terminal(
        [sys.executable, "-c", "import time; print('ready', flush=True); time.sleep(600)"], 40, 5
    ) as terminal:
        wait_for(terminal, showing("ready"))
        assert terminal.wait(0.1) is None
    assert terminal.exit_code == -15
    with pytest.raises(ChildProcessError):
        os.waitpid(terminal.pid, 0)
    assert terminal.close() == -15


def test_the_harness_reports_a_program_that_ends_by_itself():
    with Terminal([sys.executable, "-c", "print('hello'); raise SystemExit(3)"], 40, 5) as terminal:
        began = time.monotonic()
        assert terminal.pump(60, showing("never shown")) is None
        assert terminal.wait(TIMEOUT_S) == 3
        assert "hello" in terminal.text()
        assert time.monotonic() - began < 60
    with Terminal(["/no/such/program"], 40, 5) as terminal:
        assert terminal.wait(TIMEOUT_S) == 127


LEAVING = """
import os, signal, time
from textual.app import App
from tui.textual_mends import leave_terminal

class Brief(App):
    def on_mount(self):
        self.exit()

Brief().run()
leave_terminal()
os.kill(os.getpid(), signal.SIGCONT)
"""


@pytest.mark.slow
def test_a_terminal_that_closes_behind_the_monitor_lets_its_process_end():
    with Terminal([sys.executable, "-c", LEAVING], 40, 5, HERE) as terminal:
        terminal.pump(60, lambda _: False)
        assert terminal.wait(20) == 0
