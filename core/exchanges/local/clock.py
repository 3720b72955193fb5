"""The local exchange's clock: this machine's clock plus an injected offset."""

from __future__ import annotations

import time


def unix_ms() -> int:
    return time.time_ns() // 1_000_000


class SkewedClock:
    """A clock with an adjustable offset. It never moves backwards, because trades and klines cannot be undone."""

    def __init__(self, ahead_ms: int = 0) -> None:
        self.target_ms = self._from_ms = ahead_ms
        """The offset that the clock has, or is moving to."""
        self._began_ms = self._length_ms = 0

    def now_ms(self) -> int:
        machine_ms = unix_ms()
        return machine_ms + self._ahead_ms(machine_ms)

    @property
    def ahead_ms(self) -> int:
        return self._ahead_ms(unix_ms())

    def move(self, ahead_ms: int, over_ms: int = 0) -> None:
        """Change the clock's offset to `ahead_ms`, linearly over `over_ms`.

        Setting the clock back takes longer if necessary, so that the clock never runs below half speed.
        """
        machine_ms = unix_ms()
        self._from_ms = self._ahead_ms(machine_ms)
        self.target_ms, self._began_ms = ahead_ms, machine_ms
        self._length_ms = max(over_ms, 2 * (self._from_ms - ahead_ms))

    def _ahead_ms(self, machine_ms: int) -> int:
        elapsed_ms = machine_ms - self._began_ms
        if not 0 <= elapsed_ms < self._length_ms:
            return self.target_ms
        return self._from_ms + (self.target_ms - self._from_ms) * elapsed_ms // self._length_ms
