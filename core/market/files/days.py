"""Matches the daily bars of several instruments by their day, although each exchange stamps them with its own hour."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.files.calendars import named
from core.market.files.table import Table
from core.market.files.zones import NS_PER_DAY
from core.model.market.errors import MarketDataError

_HOUR_NS: Final = NS_PER_DAY // 24
_SHORTEST_DAY_NS: Final = 23 * _HOUR_NS
_EAST_NS: Final = 13 * _HOUR_NS
"""A day begins this much earlier in New Zealand than in UTC."""
_LAST_MINUTE_NS: Final = NS_PER_DAY - _HOUR_NS // 60
_WEEKEND_SHARE_MIN: Final = 0.25
"""An instrument with this share of its bars on weekends trades every day."""


def match_days(table: Table, symbols: Sequence[str], choices: Choices, *, has_end_times: bool) -> tuple[str, ...]:
    """Give the daily bars of one day the same `time` in `table`, and return notices. Raises MarketDataError.

    The table is left alone if its bars already share their times, or if some are shorter than a day.
    """
    times = table["time"] - has_end_times  # A bar that ends at midnight belongs to the day before.
    is_intraday = len(times) > len(symbols) * (np.ptp(times) // NS_PER_DAY + 2)
    if len(symbols) == 1 or is_intraday or not np.ptp(times % NS_PER_DAY):
        return ()
    days = times // NS_PER_DAY
    eastern = []
    doubtful = []
    order = np.lexsort((times, table["instrument"]))
    for symbol, rows in zip(symbols, np.split(order, np.bincount(table["instrument"]).cumsum()[:-1]), strict=True):
        if len(rows) > 1 and np.median(np.diff(times[rows])) < _SHORTEST_DAY_NS:
            return ()
        later = (times[rows] + _EAST_NS) // NS_PER_DAY
        if (later == days[rows]).all() or (times[rows] % NS_PER_DAY >= _LAST_MINUTE_NS).all():
            continue
        if min(_weekend_share(later), _weekend_share(days[rows])) > _WEEKEND_SHARE_MIN:
            doubtful.append(symbol)
        elif _weekend_share(later) < _weekend_share(days[rows]):
            eastern.append(symbol)
            days[rows] = later
    if len(np.unique(days)) >= len(np.unique(times)):
        return ()
    if doubtful and choices.timezone is None and not has_end_times:
        raise MarketDataError(
            table.file,
            f"daily bars are matched by their day, but those of {named(doubtful)} are stamped so late in UTC that"
            " they may belong to the next day",
            "Write plain dates, or give the zone of their dates in data_reading: timezone=UTC or timezone=Asia/Tokyo",
        )
    table.columns["time"] = days * NS_PER_DAY + (_LAST_MINUTE_NS if has_end_times else 0)
    notice = "daily bars with different times of day are matched by their date in UTC"
    if eastern:
        notice += f", or by the next date where their weekends show a zone east of it: {named(eastern)}"
    return (notice,)


def _weekend_share(days: NDArray[np.int64]) -> float:
    """Return the share of Saturdays and Sundays among `days`, which count from a Thursday in 1970."""
    return float(np.isin(days % 7, (2, 3)).mean())
