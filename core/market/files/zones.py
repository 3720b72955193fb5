"""Converts local times to UTC: time zone names and abbreviations, and the hour that repeats when clocks go back."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime, timedelta, timezone, tzinfo
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import zone_named

NS_PER_DAY: Final = 86_400 * 10**9
_NS_PER_MINUTE: Final = 60 * 10**9
_EPOCH: Final = datetime(1970, 1, 1)
_HOURS_AHEAD: Final = (
    {"UTC": 0, "EST": -5, "EDT": -4, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7}
    | {"WET": 0, "WEST": 1, "BST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "MSK": 3}
    | {"HKT": 8, "SGT": 8, "JST": 9, "KST": 9, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13}
)
"""UTC offsets of the unambiguous abbreviations. CST (Chicago, China) and IST (India, Ireland, Israel) are ambiguous."""
_REGIONS: Final = {"ET": "America/New_York", "CT": "America/Chicago", "PT": "America/Los_Angeles"}


def zone_of_suffix(suffix: str, others: Collection[str]) -> tzinfo | None:
    """Resolve a time's zone suffix, such as `EDT` or `US/Eastern`, given the file's other suffixes."""
    if suffix == "CST" and "CDT" in others:
        return timezone(timedelta(hours=-6))
    if suffix in _HOURS_AHEAD:
        return timezone(timedelta(hours=_HOURS_AHEAD[suffix]))
    return zone_named(_REGIONS.get(suffix, suffix)) if "/" in suffix or suffix in _REGIONS else None


def offsets_ns(local_ns: NDArray[np.int64], zone: tzinfo, fold: int) -> NDArray[np.int64]:
    """Return the zone's offset from UTC at each local time; `fold` is as in `datetime`.

    The offset with fold 0 is the larger one in an hour that repeats, and the smaller one in an hour that is skipped.
    """

    def at(minutes: NDArray[np.int64]) -> NDArray[np.int64]:
        times = ((_EPOCH + timedelta(minutes=minute)).replace(tzinfo=zone, fold=fold) for minute in minutes.tolist())
        return np.array([(time.utcoffset() or timedelta()).total_seconds() for time in times], np.int64) * 10**9

    days, day_of_row = np.unique(local_ns // NS_PER_DAY, return_inverse=True)
    at_start = at(days * 1440)
    offsets = at_start[day_of_row]
    changing = (at_start != at(days * 1440 + 1439))[day_of_row]
    minutes, minute_of_row = np.unique(local_ns[changing] // _NS_PER_MINUTE, return_inverse=True)
    offsets[changing] = at(minutes)[minute_of_row]
    return offsets


def second_pass(local_ns: NDArray[np.int64], instrument: NDArray[np.int64], *, bars: bool) -> NDArray[np.bool_]:
    """Return a mask of the times in the second occurrence of the hour that repeats when daylight saving time ends.

    Rows must be in chronological order. The second occurrence begins where an instrument's time steps back. If it never
    does and the rows are `bars`, a row with the same time as the previous row belongs to the second occurrence. Trades,
    in contrast, may share a timestamp.
    """
    later = np.zeros(len(local_ns), np.bool_)
    group = instrument * 1_000_000 + local_ns // NS_PER_DAY
    order = np.argsort(group, kind="stable")
    for rows in np.split(order, np.flatnonzero(np.diff(group[order])) + 1):
        steps = np.diff(local_ns[rows])
        later[rows[1:]] = np.cumsum(steps < 0) > 0 if (steps < 0).any() else (steps == 0) & bars
    return later


def may_be_clock_change(local_ns: NDArray[np.int64]) -> NDArray[np.bool_]:
    """Mark the times at which clocks commonly go back: early on a Sunday in spring or autumn."""
    month = local_ns.astype("datetime64[ns]").astype("datetime64[M]").astype(np.int64) % 12 + 1
    hour = local_ns % NS_PER_DAY // (60 * _NS_PER_MINUTE)
    marked: NDArray[np.bool_] = (local_ns // NS_PER_DAY % 7 == 3) & np.isin(hour, (1, 2, 3))
    return marked & np.isin(month, (3, 4, 9, 10, 11))
