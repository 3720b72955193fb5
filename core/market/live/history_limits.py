"""The limits on past bars that ccxt does not state, or states wrongly."""

from __future__ import annotations

from typing import Final, NamedTuple


class HistoryLimits(NamedTuple):
    searched_bars: int = 100
    """The intervals that one request is known to search. An empty response says nothing about later ones."""
    oldest_bars: int | None = None
    """The exchange refuses a request that starts more than this many bars ago. Most others return what they have."""


_LIMITS: Final = {
    "binance": HistoryLimits(1_000),
    "bitget": HistoryLimits(200),
    "bitvavo": HistoryLimits(1_440),
    "bybit": HistoryLimits(1_000),
    "cryptocom": HistoryLimits(300),
    "gate": HistoryLimits(1_000, oldest_bars=10_000),
    "htx": HistoryLimits(1_000),
    "kraken": HistoryLimits(720),
    "kucoin": HistoryLimits(1_500),
    "mexc": HistoryLimits(500),
    "okx": HistoryLimits(300),
    "whitebit": HistoryLimits(1_440),
}


def history_limits(kind: type) -> HistoryLimits:
    """Return the limits of a ccxt exchange class. A regional branch, such as `myokx`, inherits those of its parent."""
    return next((_LIMITS[each.__name__] for each in kind.__mro__ if each.__name__ in _LIMITS), HistoryLimits())
