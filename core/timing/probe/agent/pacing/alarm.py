"""A timer that each punctual cycle postpones, so that the probe's thread sleeps until a cycle could be slow.

Postponing a Linux timer descriptor wakes nobody. `core/timing/causes/alarm.py` does the same for a swarm, but here the
program may close the descriptor and reuse its number. So it is never read, and used only while it is still a timer.
"""

from __future__ import annotations

import os
import sys
import time
from _struct import calcsize, pack

from ..spans import now_ns
from ..system.libc import c_function, can_call_libc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

DELAY_NS = 20_000_000
STEP_NS = 5_000_000
"""The timer is moved only by at least this much, to save system calls."""
_SETTING = pack("4l", 0, 0, 0, DELAY_NS)
"""A `struct itimerspec` without a period."""
_POLLIN = 1


class Alarm:
    """The probe's thread calls `arm` and then `wait`, and the program's threads call `postpone`."""

    cycle_max_ns = DELAY_NS
    """Longer cycles must not postpone the alarm. It would always fire at the same place, which biases the samples."""

    def __init__(self) -> None:
        self._is_supported = sys.platform == "linux" and calcsize("l") == 8
        self._descriptor = -1
        self._set_time: Any = None
        self._get_time: Any = None
        self._poll: Any = None
        self._set_ns = 0
        self._latest_ns = 0
        self._process_ns: int | None = None

    @property
    def due_ns(self) -> int:
        """When the current or latest `wait` should end."""
        return min(self._set_ns + DELAY_NS, self._latest_ns)

    def arm(self, latest_ns: int) -> bool:
        """Start the timer, which cannot be postponed beyond `latest_ns`. Return False if there is no timer."""
        if self._is_supported and self._descriptor < 0:
            try:
                self._set_time = c_function("timerfd_settime")
                self._get_time = c_function("timerfd_gettime")
                self._poll = c_function("poll", keeps_lock=False)
                self._descriptor = c_function("timerfd_create")(time.CLOCK_MONOTONIC, os.O_CLOEXEC)
            except Exception:  # Python was built without ctypes, or an audit hook forbids it.
                self._is_supported = False
        if self._is_supported:
            self._process_ns = None
            self._latest_ns = latest_ns
            self._set(now_ns())
        return self._is_supported

    def wait(self, seconds: float) -> tuple[int, int] | None:
        """Sleep until the timer is due, as the `wait` of `Watch.tick`. `seconds` must equal `DELAY_NS`."""
        timeout_ms = max((self._latest_ns - now_ns()) // 1_000_000 + 1, 0)
        self._poll(pack("ihh", self._descriptor, _POLLIN, 0), 1, timeout_ms)
        if self._process_ns is None:
            return None
        start_ns = self.due_ns - DELAY_NS
        # The time before the last cycle began counts as processor time, so that it cannot be taken for a freeze.
        return start_ns, self._process_ns - (self._set_ns - start_ns)

    def postpone(self, now: int, process_ns: int) -> None:
        """Note that a cycle begins. A due alarm stays due: after a freeze, the thread must see how late it is."""
        if STEP_NS < now - self._set_ns < DELAY_NS and now < self._latest_ns and self._descriptor >= 0:
            self._process_ns = process_ns
            self._set(now)

    def _set(self, now: int) -> None:
        self._set_ns = now
        if not can_call_libc() or self._set_time(self._descriptor, 0, _SETTING, None):
            self._descriptor = -1
            self._is_supported = False

    def close(self) -> None:
        """Close the descriptor without changing the timer, which a forked child shares with its parent."""
        descriptor = self._descriptor
        self._descriptor = -1
        if descriptor >= 0 and can_call_libc() and not self._get_time(descriptor, bytes(len(_SETTING))):
            os.close(descriptor)
