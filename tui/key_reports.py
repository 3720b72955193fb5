"""Makes the keys of a terminal that reports all keys, as kitty does, look like those of any other, and names them."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping
from typing import Final

from textual import events
from textual.keys import format_key

_MODIFIER: Final = re.compile(
    r"(left|right)_(shift|control|alt|super|hyper|meta)|iso_level[35]_shift|(caps|num|scroll)_lock"
)
_SHIFTED_LETTER: Final = re.compile(r"shift\+([a-z])")
_KEYPAD: Final = {
    "add": ("plus", "+"),
    "subtract": ("minus", "-"),
    "multiply": ("asterisk", "*"),
    "divide": ("slash", "/"),
    "decimal": ("full_stop", "."),
    "separator": ("comma", ","),
    "equal": ("equals_sign", "="),
}
"""For each sign on the keypad, the name and character of the same sign on the main keyboard."""


def is_modifier(event: events.Key) -> bool:
    """Return whether the key only changes other keys, as Shift and Caps Lock do. Such a key is not "any key"."""
    name = event.key.rpartition("+")[2]
    return _MODIFIER.fullmatch(name) is not None


def as_typed(event: events.Key, keymap: Mapping[str, str]) -> events.Key:
    """Turn Shift with a letter into the capital letter, and a sign on the keypad into the ordinary sign.

    A key that the user's `keymap` binds by a name such as `shift+k` keeps that name.
    """
    if any(event.key in keys.split(",") for keys in keymap.values()):
        return event
    if event.key in _KEYPAD:
        name, character = _KEYPAD[event.key]
        return events.Key(name, event.character or character)
    shifted = _SHIFTED_LETTER.fullmatch(event.key)  # A terminal may leave out a key's text.
    if shifted is None:
        return event
    capital = shifted[1].upper()
    return events.Key(capital, capital)


def unbound_note(event: events.Key) -> str:
    """Return the note for a key that does nothing. A letter of another script suggests the wrong keyboard layout."""
    *modifiers, key = event.key.split("+")
    name = "+".join([*modifiers, format_key(key).replace("_", " ")])
    if not name.isprintable():
        name = "this key"
    elif event.is_printable and not modifiers and key != "space":
        name = event.character or name
    is_other_script = len(key) == 1 and key.isalpha() and not unicodedata.name(key, "").startswith("LATIN")
    advice = "switch to a Latin keyboard layout" if is_other_script else "? lists the keys"
    return f"{name} does nothing here: {advice}"
