"""Shortens the colour codes in a frame, which are most of its bytes.

Textual sets both colours before each piece of text and resets them after it, although the next piece usually has the
same background, and a blank one needs no text colour.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

_RESET: Final = "\x1b[0m"
_PIECE: Final = re.compile(r"((?:\x1b\[\d+;\d+H)?)\x1b\[([\d;]+)m([^\x1b]*)")
"""An optional move of the cursor, a style and a text."""
_COLOUR: Final = r"(?:2;\d+;\d+;\d+|5;\d+)"
_ONLY_COLOURS: Final = re.compile(rf"(?:(38;{_COLOUR});)?(48;{_COLOUR})")
_DEFAULT_FOREGROUND: Final = "39"

_Colours = tuple[str, str]
"""The codes of the foreground and the background."""


def shorten_colour_codes(output: str) -> str:
    """Return output that draws the same as `output`, without the codes that repeat the current colours."""
    *pieces, rest = output.split(_RESET)
    if not pieces:
        return output
    shortened: list[str] = []
    current: _Colours | None = None
    for piece in pieces:
        match = _PIECE.fullmatch(piece)
        wanted = _colours_of(match[2]) if match else None
        if match and wanted and current:
            move, _, text = match.groups()
            if not text.strip(" "):
                wanted = current[0], wanted[1]
            shortened.append(move + _change(current, wanted) + text)
        else:
            shortened.append(_RESET + piece if shortened else piece)
        current = wanted
    return "".join(shortened) + _RESET + rest


@lru_cache(maxsize=1_024)
def _colours_of(style: str) -> _Colours | None:
    """Return the colours of a style; None if it has no background, or also sets an attribute such as bold."""
    match = _ONLY_COLOURS.fullmatch(style)
    return (match[1] or _DEFAULT_FOREGROUND, match[2]) if match else None


@lru_cache(maxsize=4_096)
def _change(current: _Colours, wanted: _Colours) -> str:
    codes = ";".join(new for old, new in zip(current, wanted, strict=True) if new != old)
    return f"\x1b[{codes}m" if codes else ""
