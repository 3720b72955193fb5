"""Checks that a table which was read as one column per instrument does not hold one instrument's bars."""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.files.calendars import named
from core.market.files.prices import Prices
from core.market.files.recognise import Kind
from core.model.market.errors import MarketDataError

_SIDES: Final = {"bid", "ask"}
_FIELD_WORDS: Final = (_SIDES, {"volume"}, {"open", "close"}, {"open", "high", "low"}, {"high", "low", "close"})
"""Words that together reveal the fields of a bar. Others do not: OPEN and LOW are tickers, and High Yield is a fund."""
_COLUMNS_MAX: Final = 30
_ROWS_MIN: Final = 20
_ROWS_MAX: Final = 500
_INSIDE_SHARE_MIN: Final = 0.98
_SWING_MIN: Final = 0.15
"""Mean change from row to row of a close's place in its bar, as a share of the range. It is about a third for real
bars, and far less for a share that stays between a dearer and a cheaper one."""


def check_wide(prices: Prices, choices: Choices) -> None:
    """Refuse a wide table whose columns are the parts of a bar, judging by their names or by their values."""
    symbols = [symbol for symbol in prices.symbols if symbol not in choices.without]
    if prices.kind is not Kind.WIDE or choices.layout == "wide" or len(symbols) < 2:
        return
    words = set().union(*map(_words, symbols))
    if prices.bars:
        # The header has already named the fields, as `bid_open` and `ask_open` do.
        if words >= _SIDES:
            ask = next(symbol for symbol in symbols if "ask" in _words(symbol))
            problem = f"{named(symbols)} look like the sides of one instrument's quotes, not like instruments"
            raise MarketDataError(prices.table.file, problem, f"Set data_reading to without={ask}")
    elif any(words >= fields for fields in _FIELD_WORDS) or _holds_bars(prices, symbols):
        close = next((symbol for symbol in symbols if _words(symbol) & {"close", "last"}), "COLUMN")
        raise MarketDataError(
            prices.table.file,
            f"the columns {named(symbols)} look like the parts of one instrument's bars, not like instruments",
            f"Rename them to open, high, low, close and volume, or set data_reading to price={close} to trade only"
            " that column, or to layout=wide if each is an instrument",
        )


def _words(name: str) -> set[str]:
    """Split a name such as `PX_OPEN`, `1. open` or `BidOpen` into words in lower case."""
    return {word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", name)}


def _holds_bars(prices: Prices, symbols: Sequence[str]) -> bool:
    """Return whether two columns enclose others in the first rows, as a high and a low do."""
    if len(symbols) > _COLUMNS_MAX:
        return False
    head = slice(_ROWS_MAX * len(prices.symbols))
    times, rows = np.unique(prices.table[prices.time][head], return_inverse=True)
    table = np.full((len(times), len(symbols) + 1), np.nan)
    table[rows, prices.places(symbols)[head]] = prices.table[prices.price][head]
    columns = table[:, :-1].T  # The last column took the omitted instruments, whose place is -1.
    # Among many instruments, one may stay between two others by chance.
    needed = 1 if len(symbols) <= 4 else 2
    return any(_count_enclosed(columns, high, low) >= needed for high, low in itertools.permutations(columns, 2))


def _count_enclosed(columns: NDArray[np.float64], high: NDArray[np.float64], low: NDArray[np.float64]) -> int:
    """Count the `columns`, float64 [columns, rows], that swing between `low` and `high` without leaving them."""
    has_range = (high > low) & np.isfinite(high) & np.isfinite(low)
    if has_range.sum() < _ROWS_MIN or (high < low).mean() > 1.0 - _INSIDE_SHARE_MIN:
        return 0
    with np.errstate(all="ignore"):
        places = ((columns - low) / (high - low))[:, has_range]
        is_inside = (places >= 0.0) & (places <= 1.0)
        swings = np.abs(np.diff(np.where(is_inside, places, 0.5))).mean(axis=1)
    return int(np.count_nonzero((is_inside.mean(axis=1) >= _INSIDE_SHARE_MIN) & (swings > _SWING_MIN)))
