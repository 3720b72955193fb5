"""Keeps charts readable on a text console, whose font has neither braille nor eighths of blocks.

Widgets draw as usual. One filter then replaces each such character with the closest shape in code page 437, the
character set of the console's built-in font.
"""

from __future__ import annotations

from typing import Final

from rich.segment import Segment
from textual.color import Color
from textual.filter import LineFilter

_CONSOLES: Final = ("linux", "vt100", "vt102", "vt220", "cons25", "wsvt25")
_BRAILLE: Final = 0x2800
_DOT_ROWS: Final = (0x09, 0x12, 0x24, 0xC0)
"""The bits of a braille character's two dots in each row, from the top."""
_SOLID_DOTS_MIN: Final = 7
_SHAPES: Final = {
    "_": "▁▂",
    "▄": "▃▅",
    "█": "▆▇▊▉",
    "▌": "▍▋",
    "│": "▏▎▕┊╵╷",
    "─": "━▔",
    "-": "┄╌╍",
    "■": "●◆▪",
    "o": "○□",
    ">": "▶\N{SINGLE RIGHT-POINTING ANGLE QUOTATION MARK}",
    "<": "◀",
    "√": "✓",
    "┌": "╭",
    "┐": "╮",
    "└": "╰",
    "┘": "╯",
}
"""For each character of the console's font, the characters that it replaces."""


def is_console(term: str) -> bool:
    """Return whether `term`, a value of TERM, names a text console. A terminal cannot be asked about its font."""
    return term.partition("-")[0] in _CONSOLES


def _shape_of(dots: int) -> str:
    """Return a character with about the height and the weight of a braille character's `dots`."""
    rows = [row for row, bits in enumerate(_DOT_ROWS) if dots & bits]
    if not rows:
        return " "
    if dots.bit_count() >= _SOLID_DOTS_MIN:
        return "#"
    top = rows[0]
    bottom = rows[-1]
    if bottom - top > 1:
        return ":"
    return "''--.._"[top + bottom]


_REPLACEMENTS: Final = {
    **{_BRAILLE + dots: _shape_of(dots) for dots in range(256)},
    **{ord(missing): shape for shape, replaced in _SHAPES.items() for missing in replaced},
}


class ConsoleFont(LineFilter):
    """Replaces the drawing characters that a console lacks, cell for cell."""

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        return [segment._replace(text=segment.text.translate(_REPLACEMENTS)) for segment in segments]
