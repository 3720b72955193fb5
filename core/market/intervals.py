"""Binance Spot's kline intervals, and the opening times of klines.

Source: Binance Spot API documentation, "Kline/Candlestick data": intervals, their letters and time zones.
"""

from __future__ import annotations

import datetime
import re
from functools import lru_cache
from typing import Final

_MS: Final = {"s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
INTERVALS: Final = (
    *("1s", "1m", "3m", "5m", "15m", "30m"),
    *("1h", "2h", "4h", "6h", "8h", "12h", "1d", "3d", "1w", "1M"),
)
_MONDAY_MS: Final = 4 * 86_400_000
"""Unix time of the first Monday of 1970; weekly klines are aligned to it."""
_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


@lru_cache
def length_ms(text: str) -> int:
    """Convert a duration such as `15m`, `24h` or `1w` to milliseconds. Raises ValueError if it is invalid."""
    found = re.fullmatch(r"(\d{1,9})(ms|[smhdw])", text)
    if found is None:
        raise ValueError(f"invalid duration {text!r}: expected a value such as 500ms, 10s, 5m, 24h or 1d")
    return int(found[1]) * (1 if found[2] == "ms" else _MS[found[2]])


def opening_ms(interval: str, time_ms: int, offset_ms: int = 0) -> int:
    """Return the opening time of the kline that contains `time_ms`, in the time zone with UTC offset `offset_ms`."""
    local_ms = time_ms + offset_ms
    if interval == "1M":
        moment = _EPOCH + datetime.timedelta(milliseconds=local_ms)
        first = moment.replace(day=1, hour=0, minute=0, second=0, microsecond=0)
        return round((first - _EPOCH).total_seconds() * 1_000) - offset_ms
    length = length_ms(interval)
    shift = _MONDAY_MS if interval == "1w" else 0
    return (local_ms - shift) // length * length + shift - offset_ms


def next_opening_ms(interval: str, opening: int, offset_ms: int = 0) -> int:
    if interval == "1M":
        return opening_ms(interval, opening + 32 * _MS["d"], offset_ms)
    return opening + length_ms(interval)


def zone_offset_ms(text: str) -> int:
    """Convert a UTC offset such as `0`, `-1:00` or `05:45` to ms. Raises ValueError outside -12:00 to +14:00."""
    found = re.fullmatch(r"([+-]?)(\d{1,2})(?::(\d{2}))?", text)
    if found is None:
        raise ValueError(f"invalid time zone {text!r}")
    minutes = int(found[2]) * 60 + int(found[3] or 0)
    minutes = -minutes if found[1] == "-" else minutes
    if not -12 * 60 <= minutes <= 14 * 60 or int(found[3] or 0) > 59:
        raise ValueError(f"invalid time zone {text!r}")
    return minutes * _MS["m"]
