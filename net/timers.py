"""Rounds timer delays to the event loop's resolution."""

from __future__ import annotations

import math
from typing import Final

REST_TICK_S: Final = 1.0
"""Period of the routine work of a process that has nothing to do."""
REST_BEAT_S: Final = 0.2
"""Period of those heartbeats of such a process on which failover depends."""


def in_whole_milliseconds(delay_s: float) -> float:
    """Return `delay_s` rounded up to whole milliseconds, in seconds; 0 if it is negative.

    uvloop rounds a delay to the nearest millisecond. A timer that fires early and is set again for the remainder would
    fire immediately and repeatedly, so that the process spins for up to half a millisecond.
    """
    return max(0, math.ceil(delay_s * 1e3)) / 1e3


def next_multiple(time_s: float, period_s: float) -> float:
    """Round a time up to a multiple of `period_s`. Timers that are rounded alike share one wake-up of the process."""
    return math.ceil(time_s / period_s) * period_s


def until_next_tick_s(now_s: float, period_s: float) -> float:
    """Return the time until the next multiple of `period_s`. An imminent one is skipped, as timers can fire early."""
    return next_multiple(now_s + period_s / 20, period_s) - now_s
