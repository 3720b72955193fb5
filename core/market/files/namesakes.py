"""Tells from a file's first rows whether a column named like a standard one, such as `code`, is the user's own.

`adjusted` is the price only if it moves with the close. `code` is not the instrument if it holds a small number for
each bar, and `vol` is not the volume if it holds only small fractions.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import median
from typing import Final

from core.market.files.values import parse_number

_CODE_DIGITS_MIN: Final = 3
"""Exchanges that number their shares use at least this many digits."""
_CENT: Final = 0.01
_ROUNDED_SHARE_MIN: Final = 0.9


def _number(text: str) -> float | None:
    value = parse_number({"true": "1", "false": "0"}.get(text.lower(), text))
    return value if value is not None and math.isfinite(value) else None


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
    fits_rounding: list[bool] = []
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
            if value != last_value:
                is_same_way = (value - last_value) * (close - last_close) > 0
                fits_rounding.append(is_same_way and mismatches[-1] * last_value <= _CENT and value == round(value, 2))
        latest[instrument] = (close, value)
    if values and (median(values) <= 0 or set(values) <= {0.0, 1.0}):
        return False
    # After many splits, an early adjusted close is a few cents, and rounding hides most of its moves.
    if fits_rounding and sum(fits_rounding) >= _ROUNDED_SHARE_MIN * len(fits_rounding):
        return True
    return not moves or median(mismatches) <= median(moves) / 2
