"""Estimates an exchange's clock from the timestamps on its messages."""

from __future__ import annotations

import time
from typing import Final

MEMORY_S: Final = 60.0


class ExchangeClock:
    """Times are Unix milliseconds. Until something was heard, it is this machine's time."""

    def __init__(self) -> None:
        self._ahead_ms = 0
        """The exchange's clock against ours, less the shortest way from there, over the last minute or two."""
        self._ahead: tuple[int, int] | None = None
        self._since_s = 0.0

    @property
    def ahead_ms(self) -> int:
        return self._ahead_ms

    def now_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self._ahead_ms

    def heard(self, sent_ms: int) -> None:
        """The fastest message counts. Either clock may be set, so old ones are forgotten."""
        ahead_ms, now_s = sent_ms - time.time_ns() // 1_000_000, time.monotonic()
        before, now = self._ahead or (ahead_ms, ahead_ms)
        if now_s - self._since_s > MEMORY_S:
            self._since_s, before, now = now_s, now, ahead_ms
        self._ahead = before, max(now, ahead_ms)
        self._ahead_ms = max(self._ahead)
