"""How fast a recording is played."""

from __future__ import annotations

import math
import re

_RATE = re.compile(r"(\d+(?:\.\d+)?|\.\d+)\s*/\s*s")


def seconds_per_step(pace: str) -> float:
    """Convert a rate such as `20/s` to the interval between steps, and `max` to 0. Raises ValueError."""
    cleaned = pace.strip().lower()
    if cleaned == "max":
        return 0.0
    match = _RATE.fullmatch(cleaned)
    steps_per_second = float(match.group(1)) if match else 0.0
    if steps_per_second <= 0.0 or not math.isfinite(1.0 / steps_per_second):
        raise ValueError(
            f"pace {pace!r} is invalid: expected `max` or steps per second above 0, such as `1/s`, `20/s` or `0.5/s`"
        )
    return 1.0 / steps_per_second
