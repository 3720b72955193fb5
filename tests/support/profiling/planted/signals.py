"""The slow function that every bot in this folder calls, and a stopwatch for its true share.

The bots run in their frameworks' environments. With STOPWATCH set, they write their own times to that file.
"""

import atexit
import functools
import json
import math
import os
from pathlib import Path
from time import perf_counter

CYCLES = 2_400
"""A busy program is sampled about ten times per second. With 600 cycles, chance alone moves a line's share of the cycle
by two points, and the tests allow three."""
PRICES = [round(100 + 10 * math.sin(k / 10), 2) for k in range(CYCLES)]
seconds = {"cycles": 0.0, "function": 0.0, "line": 0.0}


def slow_score(price):
    began = perf_counter()
    level = sum(math.sin(price + k) for k in range(8_000))
    middle = perf_counter()
    score = sum(math.sin(level + k) for k in range(80_000))  # the slow line
    ended = perf_counter()
    seconds["function"] += ended - began
    seconds["line"] += ended - middle
    return score


def threshold(price):
    return sum(math.cos(price + k) for k in range(50_000))


def time_cycles(owner, name):
    """Add the time of a method's calls to the cycles' time. Does nothing in a profiled run."""
    method = getattr(owner, name)

    @functools.wraps(method)
    def timed(*args, **kwargs):
        began = perf_counter()
        try:
            return method(*args, **kwargs)
        finally:
            seconds["cycles"] += perf_counter() - began

    if "STOPWATCH" in os.environ:
        setattr(owner, name, timed)


def bars(frequency):
    import pandas as pd

    columns = dict.fromkeys(("open", "high", "low", "close"), PRICES) | {"volume": 1e6}
    return pd.DataFrame(columns, pd.date_range("2013-01-02", periods=CYCLES, freq=frequency))


if "STOPWATCH" in os.environ:
    atexit.register(lambda: Path(os.environ["STOPWATCH"]).write_text(json.dumps(seconds), encoding="utf-8"))
