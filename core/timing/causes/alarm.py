"""The watchdog's timer, which an event loop postpones for as long as it makes progress.

Waking a thread and handing it the interpreter lock takes about 0.15 ms of processor time. A fixed tick in every member
therefore cost 5 % of a cycle. A Linux timer descriptor can be postponed without waking the thread that waits for it.
"""

from __future__ import annotations

import ctypes
import os
import time
from typing import Final

SILENCE_NS: Final = 17_000_000
"""The watchdog wakes this long after the event loop's last progress."""
STEP_NS: Final = 5_000_000
"""The timer is moved only by at least this much, to save system calls."""
PROMPT_NS: Final = 2_000_000
"""A wait that begins this soon after the last one was due ends by the timer's own period, and so this much early.
Setting the timer again would be a fifth of an idle tick's cost."""
SLEEP_MAX_NS: Final = 1_000_000_000
"""The watchdog is never postponed for longer. Each wake costs processor time, even if it finds nothing."""


class Alarm:
    """One thread calls `wait`, and another one `postpone`. Without timer descriptors, `wait` simply sleeps."""

    def __init__(self) -> None:
        library = ctypes.PyDLL(None)  # Unlike CDLL, it keeps the interpreter lock, so `postpone` is not interrupted.
        has_timers = hasattr(library, "timerfd_create")
        self._descriptor: int = library.timerfd_create(time.CLOCK_MONOTONIC, os.O_CLOEXEC) if has_timers else -1
        self._library = library
        self._times = (ctypes.c_long * 4)()
        """A `struct itimerspec`: the period and the delay, each in seconds and nanoseconds."""
        self._due_ns = self._latest_ns = 0
        self._process_ns: int | None = None

    def wait(self, seconds: float) -> tuple[int, int] | None:
        """Sleep for `seconds`, which must be less than one, or longer if the alarm is postponed.

        In that case, return when an ordinary sleep with the same end would have begun, and the last `process_ns`.
        """
        if self._descriptor < 0:
            time.sleep(seconds)
            return None
        now_ns, delay_ns = time.perf_counter_ns(), int(seconds * 1e9)
        self._process_ns = None
        if delay_ns == self._times[1] and 0 <= now_ns - self._due_ns < PROMPT_NS:
            self._due_ns += delay_ns
        else:
            self._times[1] = delay_ns
            self._set(now_ns, delay_ns)
        self._latest_ns = now_ns + SLEEP_MAX_NS
        os.read(self._descriptor, 8)
        self._latest_ns = 0
        return None if self._process_ns is None else (self._due_ns - delay_ns, self._process_ns)

    def postpone(self, now_ns: int, process_ns: int) -> None:
        """Report progress at `now_ns`, when the process had used `process_ns` of processor time.

        An alarm that is already due stays due: after a freeze, the watchdog must see how late it is.
        """
        if now_ns < self._due_ns and self._due_ns + STEP_NS < now_ns + SILENCE_NS < self._latest_ns:
            self._process_ns = process_ns
            self._set(now_ns, SILENCE_NS)

    def _set(self, now_ns: int, delay_ns: int) -> None:
        self._due_ns, self._times[3] = now_ns + delay_ns, delay_ns
        self._library.timerfd_settime(self._descriptor, 0, self._times, None)
