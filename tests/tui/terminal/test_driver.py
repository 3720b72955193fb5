"""The monitor's driver, on a real pseudo-terminal."""

from __future__ import annotations

import re
import sys

import pytest

from tests.support.paths import REPOSITORY
from tests.support.tui.terminal import Terminal
from tui.terminal.receipts import REQUEST

pytestmark = pytest.mark.slow
DEMO = [sys.executable, "-m", "tests.support.tui.demo", "20", "/dev/null"]
HERE = {"PYTHONPATH": str(REPOSITORY)}
LINK_BYTES_PER_S = 128_000 // 8


def wait_for(terminal: Terminal, word: str) -> None:
    assert terminal.pump(60, lambda text: word in text) is not None, terminal.text()


def test_the_kill_switch_asks_within_two_seconds_worth_of_a_slow_links_bytes():
    with Terminal(DEMO, env=HERE) as terminal:
        wait_for(terminal, "Slowest: consensus")
        terminal.send(b"4")
        wait_for(terminal, "drawdown")
        terminal.pump(1)
        # The output after the next request counts as held in the buffers of a link.
        terminal.reports_cursor = False
        terminal.recent_output = b""
        assert terminal.pump(60, lambda _: REQUEST.encode() in terminal.recent_output) is not None
        terminal.pump(2)
        terminal.send(b"K")
        wait_for(terminal, "again within")
        _, _, backlog = terminal.recent_output.partition(REQUEST.encode())
        assert backlog.index(b"again within") < 2 * LINK_BYTES_PER_S


def test_a_console_gets_no_braille_and_its_reports_are_not_keys():
    with Terminal(DEMO, env=HERE | {"TERM": "linux", "COLORTERM": ""}) as terminal:
        wait_for(terminal, "Slowest: consensus")
        terminal.send(b"\x1b[0q4")  # As a key, the q would open a dialog.
        wait_for(terminal, "drawdown")
        wait_for(terminal, "##")
        assert not re.search("[\u2800-\u28ff]", terminal.recent_output.decode(errors="replace"))
        assert "keep trading" not in terminal.text()


def test_the_palette_releases_the_mouse_and_captures_it_again():
    with Terminal(DEMO, env=HERE) as terminal:
        wait_for(terminal, "Slowest: consensus")
        for note, switch in (("now selects text", b"\x1b[?1000l"), ("has the mouse again", b"\x1b[?1000h")):
            terminal.send(b"\x10")
            wait_for(terminal, "Search for commands")
            terminal.send(b"the mouse")
            assert terminal.pump(60, lambda text: "select and copy" in text and "Toggle" not in text) is not None
            terminal.recent_output = b""
            terminal.send(b"\r")
            wait_for(terminal, note)
            assert re.findall(rb"\x1b\[\?1000[hl]", terminal.recent_output)[-1] == switch
