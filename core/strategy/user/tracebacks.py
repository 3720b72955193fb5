"""Formats the traceback of an exception in the user's code, and writes it to a process's log."""

from __future__ import annotations

import sys
import traceback
from collections import Counter
from contextlib import suppress
from typing import Final

from core.model.text.plain_text import without_controls

CHARACTERS_MAX: Final = 50_000
PLACES_MAX: Final = 20
"""Maximum number of different tracebacks that one strategy writes to a log."""
_CALLERS: Final = ("core.", "tradetui.", "importlib", "contextlib")
"""The modules through which tradetui calls the user's code."""


class WorkerError(Exception):
    """Stands for an exception that may have been raised in another process. Its message is that one's traceback."""


def user_traceback(error: BaseException) -> str:
    """Return the traceback of `error` or its cause, from the user's outermost frame on.

    It is empty if the exception did not pass through the user's code, as with an invalid result.
    """
    if isinstance(error, WorkerError):
        return str(error)
    frames = error.__traceback__
    while frames is not None and str(frames.tb_frame.f_globals.get("__name__")).startswith(_CALLERS):
        frames = frames.tb_next
    if frames is None:
        return "" if error.__cause__ is None else user_traceback(error.__cause__)
    text = "".join(traceback.format_exception(type(error), error, frames))
    if (excess := len(text) - CHARACTERS_MAX) > 0:
        half = CHARACTERS_MAX // 2
        text = f"{text[:half]}\n[{excess:,} characters omitted]\n{text[-half:]}"
    return without_controls(text).rstrip()


class TracebackLog:
    """Writes each different traceback to standard error once, and counts its repetitions at each power of ten."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._counts = Counter[object]()

    def write(self, error: BaseException, when: str) -> None:
        """Log `error`. `when` completes the heading, such as "at step 7"."""
        # The message is no part of the key, because it may hold a price or a step.
        lines = tuple((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
        place: object = (type(error).__name__, lines[-3:])
        if place not in self._counts and len(self._counts) >= PLACES_MAX:
            place = None
        self._counts[place] += 1
        count = self._counts[place]
        if str(count).rstrip("0") != "1" or not (text := user_traceback(error)):
            return
        if place is None:
            text = f"tracebacks omitted after {PLACES_MAX} different ones: {count:,}"
        elif count > 1:
            text = f"the same {type(error).__name__} has now been raised {count:,} times"
        with suppress(OSError):  # a full disk
            sys.stderr.write(f"{self._name} failed {when}:\n{text}\n")
            sys.stderr.flush()
