"""Charts in the font of a text console."""

from __future__ import annotations

from rich.segment import Segment
from textual.color import Color

from tui.terminal.console_font import ConsoleFont, is_console


def shown(text: str) -> str:
    (segment,) = ConsoleFont().apply([Segment(text)], Color(0, 0, 0))
    return segment.text


def test_a_line_keeps_its_height_and_text_stays():
    assert shown("⣀⠤⠒⠉⡇⣿ 12 µs") == "_.-':# 12 µs"


def test_every_dot_and_bar_stays_visible_in_one_cell_of_the_consoles_font():
    drawn = "".join(map(chr, [*range(0x2801, 0x2900), *range(0x2580, 0x2596)]))
    assert len(shown(drawn).replace(" ", "").encode("cp437")) == len(drawn)


def test_only_a_console_loses_braille():
    assert list(filter(is_console, ["linux-16color", "xterm-kitty", "vte-256color", ""])) == ["linux-16color"]
