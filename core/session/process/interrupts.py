"""Handles Ctrl-C and SIGTERM in code that runs outside an event loop."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from types import FrameType

_last_words = ""


def set_last_words(text: str) -> None:
    """Make `ended_by_interrupt` print `text` before it ends this process, and do the same on SIGTERM."""
    global _last_words
    _last_words = text


@contextlib.contextmanager
def ended_by_interrupt() -> Iterator[None]:
    """Let Ctrl-C end the process immediately while the block runs.

    KeyboardInterrupt would print a traceback during an import, and DuckDB turns it into another error. An existing
    SIGINT handler is left in place.
    """
    handler = _end_with_last_words if _last_words else signal.SIG_DFL
    with _handled(signal.SIGINT, handler), _handled(signal.SIGTERM, handler):
        yield


def interrupted_by_sigterm() -> contextlib.AbstractContextManager[None]:
    """Raise KeyboardInterrupt if SIGTERM arrives while the block runs."""
    return _handled(signal.SIGTERM, signal.default_int_handler)


@contextlib.contextmanager
def _handled(number: int, handler: Callable[[int, FrameType | None], object] | signal.Handlers) -> Iterator[None]:
    before = signal.getsignal(number)
    is_main = threading.current_thread() is threading.main_thread()
    if not is_main or before not in (signal.default_int_handler, signal.SIG_DFL):
        yield
        return
    signal.signal(number, handler)
    try:
        yield
    finally:
        signal.signal(number, before)


def _end_with_last_words(number: int, _: FrameType | None) -> None:
    with contextlib.suppress(OSError):
        os.write(2, f"{_last_words}\n".encode())  # `print` may be what was interrupted.
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
