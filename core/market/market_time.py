"""Formats market time: the timestamp of a bar in the data, as opposed to the time at which the swarm traded it."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.model.text.formats import TimeForm, format_time

_SECOND_NS: Final = 1_000_000_000
_DAY_NS: Final = 86_400 * _SECOND_NS


def step_time_ns(data: MarketData, step: int) -> int:
    """Return the Unix time at which the bar of a market step is complete."""
    return data.time_ns(data.layout.row_of(step))


def close_time_ns(data: MarketData, step: int) -> int:
    """Return `step_time_ns`, also for the bars before a live session's start, whose steps are negative."""
    return step_time_ns(data, max(step, 0)) + min(step, 0) * data.spec.step_ms * 1_000_000


def open_times_ns(data: MarketData) -> NDArray[np.int64]:
    """Return the time of each row's opening price, for `bar_time`. A bar that has only a date opens on that date."""
    times_ns = data.ts_ns
    length_ns = data.shift_ns or int(np.median(np.diff(times_ns)))
    if data.spec.step_label == "day" and is_date(times_ns.item(0)):
        is_end = data.has_end_times and not data.shift_ns  # `bar_time` takes a shift back by itself.
    else:
        is_end = bool(data.shift_ns) or length_ns < _DAY_NS
    opens_ns = times_ns - (length_ns if is_end and data.has_opens else 0)
    opens_ns[1:] = np.maximum(opens_ns[1:], times_ns[:-1])
    return opens_ns


def market_time(time_ns: int, *, daily: bool | None = None, with_zone: bool = False) -> str:
    """Format Unix time in UTC: `2020-10-07` for `daily` bars, else `2020-10-07 14:30:00`.

    By default a bar at midnight counts as daily. Pass `daily` to give all rows of a table the same format.
    """
    if daily is None:
        daily = is_date(time_ns)
    return format_time(time_ns, TimeForm.DATE if daily else TimeForm.SECOND, with_zone=with_zone)


def bar_time(data: MarketData, time_ns: int, *, with_zone: bool = False) -> str:
    """Format the time at which a bar of `data` is complete. A daily bar has only its date, as the data gave it."""
    if data.spec.step_label == "day" and is_date(time_ns):
        return market_time(time_ns - data.shift_ns, daily=True, with_zone=with_zone)
    return market_time(time_ns, daily=False, with_zone=with_zone)


def is_date(time_ns: int) -> bool:
    return time_ns % _DAY_NS == 0
