"""A pause in requests demanded by an exchange, shared by all processes of a session."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path


class Pause:
    """An exchange counts the requests of an address, not those of a process."""

    def __init__(self, file: Path | None = None) -> None:
        """`file` is shared by the processes of a session."""
        self._file = file
        self._until_s = 0.0

    def left_s(self) -> float:
        """0: it may be asked."""
        if self._file is not None:
            with contextlib.suppress(OSError, ValueError):
                self._until_s = max(self._until_s, float(self._file.read_text(encoding="ascii")))
        return max(0.0, self._until_s - time.time())

    def begin(self, wait_s: float) -> None:
        """The exchange refused a request, and says when the next may come."""
        if wait_s <= self.left_s():
            return
        self._until_s = time.time() + wait_s
        if self._file is not None:
            with contextlib.suppress(OSError):
                self._file.write_text(f"{self._until_s:.3f}", encoding="ascii")
