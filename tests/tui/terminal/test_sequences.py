"""A terminal's input, split and delayed as a poor link does it."""

from __future__ import annotations

import pytest
from textual import events
from textual._ansi_sequences import ANSI_SEQUENCES_KEYS
from textual._xterm_parser import XTermParser

from tui.terminal.sequences import STRING_WAIT_S, SequenceParser

SEQUENCES = {
    "\x1b[<35;90;12M": ["MouseMove"],
    "\x1b[<35;-9;12M": [],
    "\x1b[MCfm": [],
    "\x1b[107;2;75u": ["K"],
    "\x1b[1;2D": ["shift+left"],
    "\x1bOP": ["f1"],
    "\x1b[[A": ["f1"],
    "\x1b[9;90R": ["CursorPosition"],
    "\x1b[?2026;2$y": ["TerminalSupportsSynchronizedOutput"],
    "\x1b[?62;9c": [],
    "\x1b[?" + "90;" * 20 + "c": [],
    "\x1b]11;rgb:ffff/0000/9999\x07": [],
    "\x1bP>|" + "xterm" * 9 + "\x1b\\": [],
    "\x1b[200~fg\x1b[0m\x1b[201~": ["Paste"],
}


def names(messages) -> list[str]:
    return [each.key if isinstance(each, events.Key) else type(each).__name__ for each in messages]


def parsed(*pieces: str, pause_s: float = 0.6) -> list[str]:
    now_s = 0.0
    parser = SequenceParser(XTermParser, clock=lambda: now_s)
    messages = []
    for piece in pieces:
        messages += parser.feed(piece)
        now_s += pause_s
        messages += parser.tick()
    return names(messages)


@pytest.mark.parametrize("sequence", SEQUENCES)
def test_a_split_sequence_presses_no_other_key_and_swallows_none(sequence):
    expected = [*SEQUENCES[sequence], "b"]
    for at in range(2, len(sequence) + 1):
        assert parsed(sequence[:at], sequence[at:], "b") == expected, at
    assert parsed(*sequence, "b", pause_s=0.01) == expected
    assert parsed(sequence[0], sequence[1:], "b") == ["escape", *expected]


def test_every_key_that_textual_knows_keeps_its_name():
    for sequence in ANSI_SEQUENCES_KEYS:
        original = XTermParser()
        assert parsed(sequence) == names([*original.feed(sequence), *original.feed("")]), repr(sequence)


def test_keys_that_are_typed_after_escape_are_keys():
    assert parsed(*"\x1b[4K") == ["escape", "left_square_bracket", "4", "K"]
    assert parsed("\x1b", "]K") == ["escape", "right_square_bracket", "K"]


@pytest.mark.parametrize("begun", ["\x1b[<35;9", "\x1b[M9", "\x1b]11;rgb"])
def test_a_sequence_that_never_ends_gives_way_to_the_next(begun):
    assert parsed(begun, "\x1b[A", "K") == ["up", "K"]


def test_only_a_control_string_expires():
    assert parsed("\x1b]1", "K", pause_s=STRING_WAIT_S) == ["K"]
    assert parsed("\x1b[<35;", "90;12M", pause_s=600.0) == ["MouseMove"]


def test_a_paste_keeps_its_text_without_sequences():
    (paste,) = SequenceParser(XTermParser).feed("\x1b[200~a\x1b[31m b\x1b[201~")
    assert paste.text == "a b"
