"""Shortened output draws the same picture."""

from __future__ import annotations

from itertools import product

import pyte

from tui.terminal.colour_codes import shorten_colour_codes

PIECES = (
    "\x1b[38;2;1;2;3;48;2;4;5;6ma\x1b[0m",
    "\x1b[38;5;9;48;2;4;5;6m \x1b[0m",
    "\x1b[1;5H\x1b[38;5;9;48;5;4mb\x1b[0m",
    "\x1b[48;5;4mc\x1b[0m",
    "\x1b[7;38;5;2;48;5;4m \x1b[0m",
    "\x1b[31md\x1b[0m",
    "e",
)


def picture(output: str) -> list[pyte.screens.Char]:
    screen = pyte.Screen(10, 1)
    pyte.Stream(screen).feed(output + "z")
    cells = [screen.buffer[0][x] for x in range(10)]
    return [cell._replace(fg="unseen") if cell.data == " " and not cell.reverse else cell for cell in cells]


def test_any_three_pieces_look_the_same():
    for pieces in product(PIECES, repeat=3):
        output = "".join(pieces)
        assert picture(shorten_colour_codes(output)) == picture(output), pieces


def test_repeated_colours_and_the_text_colour_of_a_blank_are_left_out():
    assert shorten_colour_codes(PIECES[0] + PIECES[1] + PIECES[0]) == "\x1b[38;2;1;2;3;48;2;4;5;6ma a\x1b[0m"
