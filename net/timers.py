"""Rounds timer delays to the event loop's resolution."""

from __future__ import annotations

import math


def in_whole_milliseconds(delay_s: float) -> float:
    """Return `delay_s` rounded up to whole milliseconds, in seconds; 0 if it is negative.

    uvloop rounds a delay to the nearest millisecond. A timer that fires early and is set again for the remainder would
    fire immediately and repeatedly, so that the process spins for up to half a millisecond.
    """
    return max(0, math.ceil(delay_s * 1e3)) / 1e3
