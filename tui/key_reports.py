"""Makes the keys of a terminal that reports all keys, as kitty does, look like those of any other terminal."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from textual import events

_MODIFIER: Final = re.compile(
    r"(left|right)_(shift|control|alt|super|hyper|meta)|iso_level[35]_shift|(caps|num|scroll)_lock"
)
_SHIFTED_LETTER: Final = re.compile(r"shift\+([a-z])")


def is_modifier(event: events.Key) -> bool:
    """Return whether the key only changes other keys, as Shift and Caps Lock do. Such a key is not "any key"."""
    name = event.key.rpartition("+")[2]
    return _MODIFIER.fullmatch(name) is not None


def as_typed(event: events.Key, keymap: Mapping[str, str]) -> events.Key:
    """Turn Shift with a letter into the capital letter, since a terminal may leave out a key's text.

    A key that the user's `keymap` binds by a name such as `shift+k` keeps that name.
    """
    shifted = _SHIFTED_LETTER.fullmatch(event.key)
    is_bound = any(event.key in keys.split(",") for keys in keymap.values())
    if shifted is None or is_bound:
        return event
    capital = shifted[1].upper()
    return events.Key(capital, capital)
