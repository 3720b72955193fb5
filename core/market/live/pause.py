"""A pause in requests demanded by an exchange, shared by all processes of a session."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import Final

from net.transport.retry_after import PAUSE_S_MAX

BANNED: Final = 418
REPORTED_S: Final = 10.0
"""A refusal is still reported this long after the pause has ended, so that a short pause raises an alert too."""


class Pause:
    """Tracks how long requests must stop after an exchange has refused one for exceeding its rate limit.

    Processes share the pause through a file, because an exchange counts requests per IP address.
    """

    def __init__(self, file: Path | None = None) -> None:
        self._file = file
        self._until_s = 0.0
        """End of this process's pause, on the monotonic clock."""

    def _shared(self) -> tuple[float, int, float]:
        """Read the pause from the shared file: (seconds left, negative once it is over; HTTP status; total seconds)."""
        if self._file is not None:
            with contextlib.suppress(OSError, ValueError):
                # A file from the future was written before the clock was set back.
                if self._file.stat().st_mtime < time.time() + 1:
                    until_s, status, length_s, *_ = *self._file.read_text(encoding="ascii").split(), "0", "0"
                    return float(until_s) - time.time(), int(status), float(length_s)
        return 0.0, 0, 0.0

    def left_s(self) -> float:
        return min(max(0.0, self._until_s - time.monotonic(), self._shared()[0]), PAUSE_S_MAX)

    def refusal(self) -> tuple[int, float]:
        """Return (HTTP status, seconds of pause) for the exchange's latest rate-limit refusal to any session process.

        Return (0, 0.0) if there was no refusal, or if its pause ended more than `REPORTED_S` ago.
        """
        left_s, status, length_s = self._shared()
        return (status, length_s) if left_s > -REPORTED_S else (0, 0.0)

    def begin(self, wait_s: float, status: int = 0) -> None:
        """Begin a pause of `wait_s`, unless a longer one is running. `status` is the HTTP status, if known."""
        left_s = self.left_s()
        if wait_s <= left_s and status != BANNED:
            return
        wait_s = max(wait_s, left_s)
        self._until_s = time.monotonic() + wait_s
        if self._file is not None:
            with contextlib.suppress(OSError):
                self._file.write_text(f"{time.time() + wait_s:.3f} {status} {wait_s:.3f}", encoding="ascii")
