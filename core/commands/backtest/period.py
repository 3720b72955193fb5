"""Chooses the bars that a backtest trades, from `--from`, `--until` and the history that the strategy needs."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Final

import numpy as np

from core.market.choices import is_plain_date, utc_time
from core.market.events import MarketData, steps_per_year
from core.market.layout import Layout
from core.market.market_time import bar_time
from core.session.settings import ConfigError
from net.bounded import shorten

BARS_MIN: Final = 2
"""The shortest period: one bar to open a position, and the last bar, which only closes positions."""
LESS_HISTORY: Final = "or set `history` in the strategy's class to fewer bars"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_DAY_NS: Final = 86_400 * 10**9


@dataclass(frozen=True, slots=True)
class Period:
    """The rows of a recording that a backtest trades: `first` to `stop - 1`."""

    first: int
    stop: int

    def __len__(self) -> int:
        return self.stop - self.first

    def of(self, data: MarketData) -> MarketData:
        """Return `data` limited to this period, so that step 0 is the period's first bar. Earlier bars are history."""
        history_rows = min(self.first, data.layout.history_rows)
        layout = Layout(self.stop, self.first - history_rows, history_rows)
        times_ns = data.ts_ns[min(self.first, self.stop - BARS_MIN) : self.stop]
        spec = replace(data.spec, annualisation=data.stated_steps_per_year or steps_per_year(times_ns))
        return replace(data, spec=spec, layout=layout)


def parse_time(flag: str, text: str, *, end_of_day: bool = False) -> int:
    """Parse an ISO date or time (UTC unless it has an offset) as Unix nanoseconds. Raises ConfigError.

    With `end_of_day`, a date without a time stands for the last instant of that day.
    """
    time = utc_time(text.strip())
    if time is None:
        raise ConfigError(
            f"{flag} {shorten(text)!r} is not a date; write it as 2024-01-31, or as 2024-01-31T09:30 (UTC)"
        )
    time_ns = (time - _EPOCH) // timedelta(microseconds=1) * 1_000
    return time_ns + _DAY_NS - 1 if end_of_day and is_plain_date(text.strip()) else time_ns


def time_text(data: MarketData, row: int, *, with_zone: bool = False) -> str:
    """Return the time of a bar in UTC, or only the date of a daily bar. Without the zone, `--from` accepts it."""
    return bar_time(data, int(data.ts_ns[row]), with_zone=with_zone)


def choose_period(
    data: MarketData, history: int, start: str = "", until: str = "", remedy: str = LESS_HISTORY
) -> Period:
    """Return the bars from `start` to `until`, both included. Raises ConfigError if too few remain.

    Without `start`, trading begins after `history` bars. `remedy` ends the error message if the history is too short.
    """
    rows = len(data.ts_ns)
    span = f"the data runs from {time_text(data, 0)} to {time_text(data, rows - 1)}"
    if rows < history + BARS_MIN:
        raise ConfigError(
            f"the data has {rows:,} bars, but the strategy needs {history:,} bars of history and a backtest at least"
            f" {BARS_MIN} more; give a longer file, {remedy}"
        )
    first = _rows_before(data, start, parse_time("--from", start)) if start else history
    stop = _rows_before(data, until, parse_time("--until", until, end_of_day=True) + 1) if until else rows
    if first > rows - BARS_MIN:
        raise ConfigError(f"--from {start} leaves no bars to trade: {span}; choose an earlier date")
    if first < history:
        raise ConfigError(
            f"--from {start} leaves {first:,} bars of history, but the strategy needs {history:,}; use --from"
            f" {time_text(data, history).replace(' ', 'T')} or later, {remedy}"
        )
    if stop < first + BARS_MIN:
        raise ConfigError(
            f"--until {until} leaves no bars to trade: trading starts at {time_text(data, first)}, and {span}; choose"
            " a later date"
        )
    return Period(first, stop)


def _rows_before(data: MarketData, text: str, time_ns: int) -> int:
    if is_plain_date(text.strip()):
        time_ns += data.shift_ns  # a bar that ends at midnight belongs to the day before
    bounds = np.iinfo(np.int64)
    return int(np.searchsorted(data.ts_ns, min(max(time_ns, bounds.min), bounds.max)))
