"""Tells from a file's first rows whether a column named like a standard one, such as `code`, is the user's own."""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import median
from typing import Final

_CODE_DIGITS_MIN: Final = 3
"""Exchanges that number their shares use at least this many digits."""


def _number(text: str) -> float | None:
    flag = {"true": "1", "false": "0"}.get(text.lower(), text)
    try:
        value = float(flag.replace(",", ".").replace("\N{MINUS SIGN}", "-"))
    except ValueError:
        return None
    return value if math.isfinite(value) else None


def holds_measurements(texts: Sequence[str]) -> bool:
    """Return whether `texts` are varying numbers that are too short or too fractional to identify instruments."""
    distinct = set(texts)
    values = [value for value in map(_number, distinct) if value is not None]
    if len(distinct) < 2 or len(values) < len(distinct):
        return False
    return max(map(len, distinct)) < _CODE_DIGITS_MIN or any(value <= 0 or value % 1 for value in values)


def follows_close(rows: Sequence[tuple[str, str, str]]) -> bool:
    """Return whether a column could hold adjusted closes. Each row has an instrument, its close and that column.

    An adjusted close has the same returns as the close, except on the few days of a split or dividend.
    """
    latest: dict[str, tuple[float, float]] = {}
    values: list[float] = []
    moves: list[float] = []
    mismatches: list[float] = []
    for instrument, close_text, text in rows:
        close = _number(close_text)
        value = _number(text)
        if close is None or value is None or close <= 0:
            continue
        values.append(value)
        if value <= 0:
            continue
        if instrument in latest:
            last_close, last_value = latest[instrument]
            moves.append(abs(close / last_close - 1.0))
            mismatches.append(abs(close / last_close - value / last_value))
        latest[instrument] = (close, value)
    if values and (median(values) <= 0 or set(values) <= {0.0, 1.0}):
        return False
    return not moves or median(mismatches) <= median(moves) / 2
