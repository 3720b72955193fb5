"""Asks a command's user a question, if there is somebody to answer it."""

import os
import sys


def can_ask() -> bool:
    """Return whether somebody sees a question and can answer it. Reading would suspend a shell's background job."""
    if sys.stdin is None or not (sys.stdin.isatty() and sys.stderr.isatty()):
        return False
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError:  # The terminal has no job control.
        return True
