"""Estimates an exchange's clock from the timestamps on its messages and from requests for its time. No I/O.

The estimate advances with the monotonic clock and by the time that the machine was suspended, so setting this machine's
clock does not affect it. A message gives a lower bound, because it may have been delayed; only a request and its
response also give an upper bound.
"""

from __future__ import annotations

import math
import time
from time import clock_gettime
from typing import Final

MEMORY_S: Final = 60.0
CHECK_EVERY_S: Final = 30.0
LATE_MS: Final = 200
"""A message older than this triggers a time request, to see whether the network is slow or the estimate ahead."""
PAUSES_S: Final = (1.0, 4.0)
"""The shortest and the longest pause between requests while messages are late or the exchange's time is unknown."""
HOLD_MS: Final = 250
"""After a backward correction smaller than this, the clock holds still, so timestamps and nonces never decrease."""
JUMP_MS_MAX: Final = 5_000
"""A timestamp this far beyond the latest possible exchange time is ignored, and triggers a time request."""
SUSPENDED_S_MIN: Final = 1.0
_WITH_SLEEP: Final = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
_WITHOUT_SLEEP: Final = getattr(time, "CLOCK_UPTIME_RAW", time.CLOCK_MONOTONIC)
"""The clock that stops during a suspend. CLOCK_BOOTTIME exists on Linux, and CLOCK_UPTIME_RAW on macOS."""
SHOWN_MS: Final = 250
"""Smallest clock skew that is reported."""
SKEW_LIMIT_MS: Final = 1_000
"""A larger skew raises an alert, which clears below half this value. Binance refuses timestamps this far ahead."""


class ExchangeClock:
    """An estimate of the exchange's Unix time in ms. Until the first timestamp arrives, it is the machine's time."""

    def __init__(self) -> None:
        self._offsets_ms: tuple[float, float] | None = None
        """Best lower bounds on the exchange's time minus monotonic time: (previous minute, current minute)."""
        self._upper_ms: float | None = None
        self._since_s = 0.0
        self._last_ms = 0
        self._is_doubted = False
        self._checked_s = -CHECK_EVERY_S
        self._pause_s = PAUSES_S[0]
        self._is_skewed = False
        self._suspended_s = _suspended_s()
        self._resumed_s = -math.inf
        """The monotonic time at which the last suspend was noticed."""

    @property
    def is_known(self) -> bool:
        return self._offsets_ms is not None

    def now_ms(self) -> int:
        self._add_suspended_time()
        if self._offsets_ms is None:
            return time.time_ns() // 1_000_000
        now_ms = int(time.monotonic() * 1e3 + max(self._offsets_ms))
        if not 0 < self._last_ms - now_ms < HOLD_MS:
            self._last_ms = now_ms
        return self._last_ms

    def now_ns(self) -> int:
        return self.now_ms() * 1_000_000

    def _add_suspended_time(self) -> None:
        """Advance the estimate by the time spent suspended, so that an old decision does not look recent on resume."""
        slept_s = _suspended_s() - self._suspended_s
        if slept_s < SUSPENDED_S_MIN:
            return
        self._suspended_s += slept_s
        self._resumed_s = time.monotonic()
        if self._offsets_ms is not None:
            self._offsets_ms = self._offsets_ms[0] + slept_s * 1e3, self._offsets_ms[1] + slept_s * 1e3
        self._upper_ms = None

    def heard(self, sent_ms: int) -> None:
        """Update the estimate of the exchange's time from a message's timestamp.

        The message with the least delay determines the estimate. Only recent messages count, because clocks drift.
        """
        self._add_suspended_time()
        now_s = time.monotonic()
        offset_ms = sent_ms - now_s * 1e3
        if self._upper_ms is not None and offset_ms > self._upper_ms + JUMP_MS_MAX:
            self._is_doubted = True
            return
        before, current = self._offsets_ms or (offset_ms, offset_ms)
        if now_s - self._since_s > MEMORY_S:
            self._since_s, before, current = now_s, current, offset_ms
        self._offsets_ms = before, max(current, offset_ms)
        self._is_doubted = max(self._offsets_ms) - offset_ms > LATE_MS

    def measured(self, exchange_ms: int, asked_s: float) -> None:
        """Record the response to a time request that was sent at the monotonic time `asked_s`."""
        self._add_suspended_time()
        if asked_s < self._resumed_s:  # The response may date from before the suspend, so it gives no upper bound.
            self.heard(exchange_ms)
            return
        resolution_ms = 1 if exchange_ms % 1_000 else 1_000  # some exchanges report whole seconds
        self._upper_ms = exchange_ms + resolution_ms - asked_s * 1e3
        if self._offsets_ms is not None and max(self._offsets_ms) > self._upper_ms:
            self._offsets_ms, self._pause_s = None, PAUSES_S[0]
        self.heard(exchange_ms)
        self._is_doubted = False

    def begin_check(self) -> bool:
        """Return whether a time request is due, and if so, record that one is being made."""
        now_s = time.monotonic()
        is_in_doubt = self._is_doubted or self._upper_ms is None
        if now_s - self._checked_s < (self._pause_s if is_in_doubt else CHECK_EVERY_S):
            return False
        self._checked_s, self._pause_s = now_s, min(2 * self._pause_s, PAUSES_S[1])
        return True

    # Skew

    @property
    def ahead_ms(self) -> int:
        """The exchange's time minus this machine's."""
        return 0 if self._offsets_ms is None else self.now_ms() - time.time_ns() // 1_000_000

    @property
    def skew_ms(self) -> int:
        """How far this machine's clock is ahead of the exchange's; 0 if that is small, or may be network delay."""
        return -self.ahead_ms if self._certain_ms() >= SHOWN_MS else 0

    @property
    def is_skewed(self) -> bool:
        self._is_skewed = self._certain_ms() > (SKEW_LIMIT_MS // 2 if self._is_skewed else SKEW_LIMIT_MS)
        return self._is_skewed

    def _certain_ms(self) -> float:
        """Return the part of the clock skew that network delay cannot explain, as an absolute value."""
        ahead_ms = self.ahead_ms
        if ahead_ms >= 0 or self._offsets_ms is None or self._upper_ms is None:
            return abs(ahead_ms)
        return max(0.0, -ahead_ms - max(0.0, self._upper_ms - max(self._offsets_ms)))


def _suspended_s() -> float:
    return clock_gettime(_WITH_SLEEP) - clock_gettime(_WITHOUT_SLEEP)


def skew_text(skew_ms: float) -> str:
    """Describe a clock that is `skew_ms` ahead, such as `1.5 s ahead of the exchange's`."""
    return f"{abs(skew_ms) / 1e3:,.1f} s {'ahead of' if skew_ms > 0 else 'behind'} the exchange's"
