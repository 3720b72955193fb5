"""Reads HTTP's Retry-After header (RFC 9110, 10.2.3)."""

from __future__ import annotations

import re
import time
from datetime import UTC
from email.utils import parsedate_to_datetime
from typing import Final, TypeVar

PAUSE_S_MAX: Final = 7 * 86_400
"""The longest pause that a server can demand. Binance bans for up to three days."""

_Default = TypeVar("_Default", float, None)


def retry_after_s(header: str, default_s: _Default) -> float | _Default:
    """Return the wait that the header asks for, as seconds or as a date, or `default_s` if it names none.

    A date in the past names no wait: the clocks may differ, and retrying at once could earn a ban.
    """
    if re.fullmatch(r"\d+(\.\d+)?", header.strip()):
        return min(float(header), PAUSE_S_MAX)
    try:
        date = parsedate_to_datetime(header)
    except (ValueError, OverflowError):
        return default_s
    wait_s = date.replace(tzinfo=date.tzinfo or UTC).timestamp() - time.time()
    return min(wait_s, PAUSE_S_MAX) if wait_s > 0 else default_s
