"""Asks a command's user a question, if there is somebody to answer it."""

import os
import sys
from collections.abc import Sequence

from core.runtime.errors import ConfigError


def can_ask() -> bool:
    """Return whether somebody sees a question and can answer it. Reading would suspend a shell's background job."""
    if sys.stdin is None or not (sys.stdin.isatty() and sys.stderr.isatty()):
        return False
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError:  # The terminal has no job control.
        return True


def confirm_warnings(warnings: Sequence[str]) -> None:
    """In a terminal, ask whether to start despite `warnings`. Raises ConfigError unless the user agrees."""
    if not warnings or not can_ask():
        return
    print(*warnings, "Start all the same? [y/N] ", sep="\n", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise ConfigError("the start was not confirmed, so no session was created")
