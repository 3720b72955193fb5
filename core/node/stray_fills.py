"""Counts the fills that match no open decision. The swarm's positions do not include them."""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Final

from net.storage.files import replace_file

_STORED: Final = struct.Struct("<QQ")
"""A log index, and the count up to that entry."""


class StrayFills:
    """A count that survives restarts. It lacks the entries that this node skipped with a peer's snapshot."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._last_index = 0
        self.count = 0
        try:
            self._last_index, self.count = _STORED.unpack(file.read_bytes())
        except FileNotFoundError:
            pass  # The file is written only after a stray fill.
        except struct.error:
            self.count = 1  # The file is damaged, but it exists only after a stray fill.

    def add(self, index: int, fills: int) -> None:
        """Count the stray fills of log entry `index`, unless they were counted before a restart."""
        if fills and index > self._last_index:
            self._last_index = index
            self.count += fills

    def acknowledge(self, index: int) -> None:
        """Forget the fills before log entry `index`, with which an operator resumed trading."""
        if index > self._last_index:
            self._last_index = index - 1
            self.count = 0

    def save(self, *, durable: bool) -> None:
        """Store the count, before a checkpoint drops its entries from the log. Raises OSError."""
        if self.count or self._last_index:
            replace_file(self._file, _STORED.pack(self._last_index, self.count), durable=durable)
