"""Splits a terminal's input into keys and whole escape sequences, so that no part of a sequence acts as a key.

Textual (8.2.8) turns a sequence into key presses if it does not know the sequence, or if the rest is 0.1 s late. The
digits of a mouse report would then switch toggles. Here a sequence ends where its grammar (ECMA-48) says so.

One case is ambiguous: the Escape key sends the byte with which every sequence begins. If that byte arrives alone, it
counts as the key, and so does each character that follows alone. Characters that follow together continue the sequence.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Final, Protocol

from textual import constants, events
from textual.message import Message

ESCAPE: Final = "\x1b"
SEQUENCE_LENGTH_MAX: Final = 32
"""Textual gives up on a longer sequence, and reports its characters as keys."""
STRING_WAIT_S: Final = 5.0
"""How long a control string may stay open. No letter ends it, so one typed by accident would block all keys."""

_PASTE_START: Final = "\x1b[200~"
_PASTE_END: Final = "\x1b[201~"
_FOCUS_REPORT: Final = "\x1b[I"
_STRING: Final = r"(?:\][0-9]|P[!-?]|_G)[^\x00-\x1f]*"
_OPEN_STRING: Final = re.compile(rf"\x1b{_STRING}")
_WHOLE: Final = re.compile(
    rf"""\x1b(?:
        \[M[^\x1b]{{3}}             # an X10 mouse report
      | \[\[[A-E]                   # a function key of the Linux console
      | \[[0-9]+\$                  # a shifted key of rxvt
      | \[(?![M\[])[ -?]*[@-~]      # any other control sequence (CSI)
      | O[0-9;]*[@-~]               # a function or keypad key (SS3)
      | {_STRING}(?:\x07|\x1b\\)    # a control string (OSC, DCS or APC)
    )""",
    re.VERBOSE,
)
_UNFINISHED: Final = re.compile(rf"\x1b(?:\[M[^\x1b]*|\[\[|\[[ -?]*|O[0-9;]*|[\]P_]|{_STRING}\x1b?)?")


class Parser(Protocol):
    """Textual's parser of terminal input. An empty string ends its input."""

    def feed(self, data: str) -> Iterable[Message]: ...


class SequenceParser:
    """Replaces the parser of a Textual driver. The original still interprets each key and each whole sequence."""

    def __init__(
        self, new_parser: Callable[[bool], Parser], debug: bool = False, *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._new_parser = new_parser
        self._parser = new_parser(debug)
        self._clock = clock
        self._reported = ""
        """The beginning of a possible sequence, whose characters arrived alone and were reported as keys."""
        self._held = ""
        """The characters of the unfinished sequence that follow `_reported`."""
        self._held_since_s = 0.0
        self._paste: list[str] | None = None
        """The characters of the bracketed paste in progress."""

    def feed(self, data: str) -> Iterator[Message]:
        """Yield the events that `data` completes."""
        for character in data:
            if self._paste is None:
                yield from self._take(character)
            else:
                yield from self._take_pasted(self._paste, character)

    def tick(self) -> Iterator[Message]:
        """Yield a held character as a key if nothing has followed it in time. The driver calls this periodically."""
        waited_s = self._clock() - self._held_since_s
        if len(self._held) == 1 and waited_s >= constants.ESCAPE_DELAY:
            yield from self._parse_key(self._held)
            self._reported += self._held
            self._held = ""
        elif waited_s >= STRING_WAIT_S and _OPEN_STRING.match(self._reported + self._held):
            self._reported = self._held = ""

    def _take(self, character: str) -> Iterator[Message]:
        held = self._held
        begun = self._reported + held
        sequence = begun + character
        is_whole = _WHOLE.fullmatch(sequence) is not None
        if not is_whole and _UNFINISHED.fullmatch(sequence):
            if not held:
                self._held_since_s = self._clock()
            self._held = held[:SEQUENCE_LENGTH_MAX] + character
            return
        self._reported = self._held = ""
        if not begun:
            yield from self._parser.feed(character)
        elif is_whole and held:
            yield from self._parse_sequence(sequence)
        elif begun == held == ESCAPE and character != ESCAPE:  # Alt with a key
            yield from self._parse_key(sequence)
        else:
            if begun != ESCAPE and begun.endswith(ESCAPE):  # Another sequence has interrupted a control string.
                yield from self._take(ESCAPE)
            elif len(held) == 1:
                yield from self._parse_key(held)
            yield from self._take(character)

    def _take_pasted(self, paste: list[str], character: str) -> Iterator[Message]:
        paste.append(character)
        if "".join(paste[-len(_PASTE_END) :]) == _PASTE_END:
            self._paste = None
            text = "".join(paste).removesuffix(_PASTE_END)
            yield events.Paste(_WHOLE.sub("", text).replace("\0", ""))

    def _parse_key(self, text: str) -> list[Message]:
        """Parse `text` with a parser of its own, which does not wait for more because its input ends."""
        parser = self._new_parser(False)
        return [*parser.feed(text), *parser.feed("")]

    def _parse_sequence(self, sequence: str) -> list[Message]:
        """Return the events of a whole sequence; none if Textual does not know it."""
        if sequence == _PASTE_START:
            self._paste = []
            return []
        if len(sequence) > SEQUENCE_LENGTH_MAX or _OPEN_STRING.match(sequence):
            return []
        messages = list(self._parser.feed(sequence))
        if not messages:
            # Textual keeps an unknown sequence, and reports it as keys when the next one begins. Discard those keys.
            list(self._parser.feed(_FOCUS_REPORT))
        return messages
