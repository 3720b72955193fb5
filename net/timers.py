"""Delays as an event loop can wait for them."""

from __future__ import annotations

import math


def in_whole_milliseconds(delay_s: float) -> float:
    """`delay_s` rounded up, in seconds; 0 for a time that has passed.

    uvloop rounds a delay to the nearest millisecond. A timer that then fires early and is set again for the rest fires
    at once, again and again: the process spins for up to half a millisecond.
    """
    return max(0, math.ceil(delay_s * 1e3)) / 1e3
