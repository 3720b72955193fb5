"""Marks the bars that an instrument lacks because it is listed late, delisted or has gaps."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.files.calendars import day, named

NO_BAR: Final = 1
DELISTED: Final = 2
INACTIVE: Final = 3
"""These are values of `core.model.instrument_state.Cause`, which lies in a higher layer."""


def missing_bars(
    ts_ns: NDArray[np.int64], symbols: Sequence[str], has_bar: NDArray[np.bool_]
) -> tuple[NDArray[np.int8] | None, tuple[str, ...]]:
    """Return `MarketData.causes` and notices for the user. `has_bar` is bool [steps, instruments]."""
    if has_bar.all():
        return None, ()
    causes = np.where(has_bar, np.int8(0), np.int8(NO_BAR))
    late, gone, gaps = [], [], []
    for symbol, column in zip(symbols, causes.T, strict=True):
        rows = np.flatnonzero(column == 0)
        if rows[0]:
            column[: rows[0]] = INACTIVE
            late.append(f"{symbol} on {day(ts_ns[rows[0]])}")
        # The data may end in one of the instrument's usual gaps, such as a weekend.
        if len(column) - rows[-1] > np.diff(rows).max(initial=1):
            column[rows[-1] + 1 :] = DELISTED
            gone.append(f"{symbol} on {day(ts_ns[rows[-1]])}")
        if count := np.count_nonzero(column == NO_BAR):
            gaps.append(f"{symbol} {count:,}")
    notices = {
        "listed late, and not traded before the first price": late,
        "delisted, and not traded after the last price": gone,
        "missing bars, at which the instrument is not traded (gaps=shared skips those times)": gaps,
    }
    return causes, tuple(f"{text}: {named(names)}" for text, names in notices.items() if names)
