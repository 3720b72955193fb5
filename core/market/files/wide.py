"""Checks that a table which was read as one column per instrument does not hold one instrument's bars or figures."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.files.calendars import named
from core.market.files.names import quote_currency
from core.market.files.prices import Prices
from core.market.files.recognise import Kind
from core.model.market.errors import MarketDataError

_SIDES: Final = {"bid", "ask"}
_FIELD_WORDS: Final = (_SIDES, {"volume"}, {"open", "close"}, {"open", "high", "low"}, {"high", "low", "close"})
"""Words that together reveal the fields of a bar. Others do not: OPEN and LOW are tickers, and High Yield is a fund."""
_FIGURE: Final = re.compile(
    r"\b(dividends?|earnings|revenues?|eps|p ?e|cpi|inflation|rates?|ratio|(?<!high )yield|interest|funding|supply"
    r"|m(arket)? ?cap|book ?value|volume|turnover|(?<!low )volatility|(?<!total )returns?|signal|sentiment"
    r"|score|rsi|macd|[se]ma|ma \d+|moving average)\b"
)
"""Matches the words of a name that denotes a figure, which cannot be bought."""
_TICKER: Final = re.compile(r"[a-z]{1,4}|\^?[A-Z]{1,5}|[A-Z0-9]+[-.=:/][A-Z]+")
_CASH: Final = re.compile(r"\b(cash|t?bills?|money market|deposits?|tether|usd ?coin)\b(?! flow)")
"""Matches the words of a name that denotes an instrument whose price hardly moves."""
_CORRELATIONS: Final = (-0.4, 0.6)
"""Bounds of the correlation between a price's consecutive moves. Noise has -0.5, and a smooth series nearly 1."""
_MOVING_SHARE_MIN: Final = 0.25
_MOVES_MIN: Final = 100
_COLUMNS_MAX: Final = 30
_ROWS_MIN: Final = 20
_ROWS_MAX: Final = 500
_INSIDE_SHARE_MIN: Final = 0.98
_SWING_MIN: Final = 0.15
"""Mean change from row to row of a close's place in its bar, as a share of the range. It is about a third for real
bars, and far less for a share that stays between a dearer and a cheaper one."""


def check_wide(prices: Prices, choices: Choices, *, is_only_file: bool) -> None:
    """Refuse a wide table whose columns are the parts of a bar or figures, judging by their names or their values."""
    symbols = [symbol for symbol in prices.symbols if symbol not in choices.without]
    if prices.kind is not Kind.WIDE or choices.layout == "wide" or len(symbols) < 1 + is_only_file:
        return
    words = set().union(*map(_words, symbols))
    columns = _first_rows(prices, symbols) if len(symbols) <= _COLUMNS_MAX else np.empty((0, 0))
    if prices.bars:
        # The header has already named the fields, as `bid_open` and `ask_open` do.
        if words >= _SIDES:
            ask = next(symbol for symbol in symbols if "ask" in _words(symbol))
            problem = f"{named(symbols)} look like the sides of one instrument's quotes, not like instruments"
            raise MarketDataError(prices.table.file, problem, f"Set data_reading to without={ask}")
    elif any(words >= fields for fields in _FIELD_WORDS) or _holds_bars(columns):
        close = next((symbol for symbol in symbols if {"close", "last"} & set(_words(symbol))), "COLUMN")
        raise MarketDataError(
            prices.table.file,
            f"the columns {named(symbols)} look like the parts of one instrument's bars, not like instruments",
            f"Rename them to open, high, low, close and volume, or set data_reading to price={close} to trade only"
            " that column, or to layout=wide if each is an instrument",
        )
    elif figures := _figures(dict(zip(symbols, columns, strict=False))):
        price = next((symbol for symbol in symbols if symbol not in figures), "COLUMN")
        raise MarketDataError(
            prices.table.file,
            f"these columns look like figures, not like the prices of instruments: {named(figures)}",
            f"Set data_reading to price={price} to trade only that column and read the others as market.columns, to"
            f" without={figures[0]} to leave one out, or to layout=wide if each is an instrument",
        )


def _figures(columns: Mapping[str, NDArray[np.float64]]) -> list[str]:
    """Return the columns that are named like a figure, or that neither look like a ticker nor move like a price."""
    priced = [name for name, values in columns.items() if _moves_like_price(values)]
    figures = []
    for name in columns:
        words = " ".join(_words(name))
        is_instrument = _TICKER.fullmatch(name) or quote_currency(name) or _CASH.search(words)
        if _FIGURE.search(words) or (priced and name not in priced and not is_instrument):
            figures.append(name)
    return figures


def _moves_like_price(values: NDArray[np.float64]) -> bool:
    """Return whether `values` change often, and one move says little about the next; True if they are too few."""
    moves = np.diff(np.log(values[np.isfinite(values) & (values > 0.0)]))
    if len(moves) < _MOVES_MIN:
        return True
    if np.count_nonzero(moves) < _MOVING_SHARE_MIN * len(moves):
        return False
    correlation = (moves[1:] @ moves[:-1]) / (moves @ moves)
    return bool(_CORRELATIONS[0] < correlation < _CORRELATIONS[1])


def _words(name: str) -> list[str]:
    """Split a name such as `PX_OPEN`, `1. open` or `BidOpen` into words in lower case."""
    return [word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+", name)]


def _first_rows(prices: Prices, symbols: Sequence[str]) -> NDArray[np.float64]:
    """Return the first prices of `symbols`, float64 [symbols, rows], with NaN in the gaps."""
    head = slice(_ROWS_MAX * len(prices.symbols))
    times, rows = np.unique(prices.table[prices.time][head], return_inverse=True)
    table = np.full((len(times), len(symbols) + 1), np.nan)
    table[rows, prices.places(symbols)[head]] = prices.table[prices.price][head]
    return table[:, :-1].T  # The last column took the omitted instruments, whose place is -1.


def _holds_bars(columns: NDArray[np.float64]) -> bool:
    """Return whether two columns enclose others, as a high and a low do."""
    # Among many instruments, one may stay between two others by chance.
    needed = 1 if len(columns) <= 4 else 2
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
