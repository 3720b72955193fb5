"""Decides when the probe's thread wakes, and whether it then does more than look for an overdue cycle.

The thread needs the interpreter lock. A wake is free while the program waits, but it is *forced* if the program has to
hand the lock over, and then the program stands still until the thread sleeps again.
"""

from __future__ import annotations

import sys

from ..overdue import ON_TIME_MAX_NS, OverdueSampler
from ..points import NEVER_NS
from ..recording import Recorder
from ..spans import now_ns
from ..watch import TICK_S
from .alarm import DELAY_NS, Alarm

COMPUTING_WAKES = 25
"""The program counts as computing once this many consecutive wakes were forced.

Fewer would include programs with brief waits, after each of which this thread misses a switch interval.
"""
CALM_TICK_S = 2 * TICK_S


class Wakes:
    def __init__(self, recorder: Recorder, overdue: OverdueSampler) -> None:
        self._recorder = recorder
        self._overdue = overdue
        self._alarm = recorder.watch.alarm = Alarm()
        self._forced = 0
        """The number of consecutive forced wakes."""

    @property
    def is_forced(self) -> bool:
        return self._forced > 0

    @property
    def is_computing(self) -> bool:
        return self._forced >= COMPUTING_WAKES

    @property
    def is_costly(self) -> bool:
        """Whether the last wake interrupted cycles that only compute and are on time."""
        return self._forced > 0 and self._overdue.is_calm

    @property
    def _sample_due_ns(self) -> int:
        """When a stack sample is worth a costly wake: never while the program's threads take the samples."""
        points = self._recorder.points
        return points.next_ns if points.due_ns == NEVER_NS else NEVER_NS

    def sleep(self, seconds: float, may_put_off_until_ns: int) -> None:
        """Sleep for `seconds`, but wake about every `TICK_S` to sample the cycles in progress.

        While wakes are costly, the sleep goes on until a stack sample is due or `may_put_off_until_ns` has come, and
        punctual cycles postpone the ticks. If that time is 0, nothing is put off.
        """
        recorder = self._recorder
        now = now_ns()
        end_ns = now + seconds * 1e9
        if self._overdue.is_calm and any(0 < each.start < now - ON_TIME_MAX_NS for each in list(recorder.open)):
            # A cycle has become late while this thread was sending, and could be over after another whole tick.
            recorder.watch.tick(0.0, self._overdue.sample, lambda seconds: None)
            now = now_ns()
        while recorder.pid:
            tick_s = CALM_TICK_S if self._overdue.is_calm else TICK_S
            left_s = max(end_ns - now, 0) / 1e9
            is_put_off = self.is_costly and now < may_put_off_until_ns
            latest_ns = min(self._sample_due_ns, may_put_off_until_ns)
            # This thread gets the lock a switch interval after it asks. A tick that ended in the interval before the
            # sample is due would take the sample early, and the times of ticks depend on the cycles.
            ticks_end_ns = self._sample_due_ns - int(1e9 * sys.getswitchinterval())
            if is_put_off and min(latest_ns, ticks_end_ns) > now + DELAY_NS and self._alarm.arm(latest_ns):
                is_late = recorder.watch.tick(DELAY_NS / 1e9, self._overdue.sample, self._alarm.wait)
                self._count_wake(self._alarm.due_ns)
            else:
                if is_put_off:
                    tick_s += TICK_S * (recorder.points.jitter() - 1)  # Samples must not lock onto the loop.
                elif left_s < 1.4 * tick_s:
                    tick_s = left_s
                if self.is_forced and now + 1e9 * tick_s > ticks_end_ns:
                    tick_s = max(self._sample_due_ns - now, 0) / 1e9
                is_late = recorder.watch.tick(tick_s, self._overdue.sample)
                self._count_wake(now + int(tick_s * 1e9))
            now = now_ns()
            if self.is_costly and may_put_off_until_ns:
                is_due = now >= min(self._sample_due_ns, may_put_off_until_ns)
            else:
                is_due = end_ns - now < 0.3e9 * TICK_S
            if is_due or is_late:
                return

    def _count_wake(self, due_ns: int) -> None:
        if (now_ns() - due_ns) / 1e9 >= sys.getswitchinterval():
            self._forced += 1
        else:
            self._forced = 0

    def close(self) -> None:
        self._alarm.close()
