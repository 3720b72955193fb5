"""The clocks that the probe reads. They are wrapped, because freezegun replaces the bare functions in every module."""

import time
from functools import partial

now_ns = partial(time.perf_counter_ns)
time_ns = partial(time.time_ns)
