"""Judges the user's own columns by their values: unadjusted prices, dividends, and namesakes of standard columns."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.files.calendars import named
from core.market.files.recognise import CLOSES, SPLITS, plain_name

_DIVIDENDS: Final = (
    *("dividends", "dividend", "div", "divs", "divcash", "div_cash", "divamt", "dividend_amount", "cash_dividend"),
    *("ex_dividend", "distributions", "capital_gains"),
)
_PRICE_RATIO_MAX: Final = 1.3
_PRICE_SHARE_MIN: Final = 0.8
"""A column looks like a price if this share of its values lies within `_PRICE_RATIO_MAX` of the close."""
_VOLUME_PEAK_MIN: Final = 10.0
"""Fractions that all stay below this are a volatility or a score rather than a volume."""


def has_only_counts(values: NDArray[np.float64]) -> bool:
    """Return whether all finite values are whole numbers, and none is negative."""
    finite = values[np.isfinite(values)]
    return bool((finite == np.abs(np.rint(finite))).all())


def may_be_volume(values: NDArray[np.float64]) -> bool:
    """Return whether a column with an ambiguous name, such as `vol`, could hold traded quantities."""
    finite = values[np.isfinite(values)]
    return has_only_counts(finite) or bool(finite.min() >= 0.0 and finite.max() >= _VOLUME_PEAK_MIN)


def unadjusted_prices(
    own: Mapping[str, NDArray[np.float64]], raw: NDArray[np.float64], adjusted: NDArray[np.float64]
) -> Iterator[str]:
    """Warn of columns that follow the file's `raw` closes, although strategies see the `adjusted` ones."""
    names = [name for name, values in own.items() if not _names_its_basis(name) and _follows(values, raw, adjusted)]
    if names:
        yield (
            f"prices are adjusted, but these columns look like prices and are not: {named(names)}; before comparing"
            " them with market.closes, compute them from adjusted prices, or store them as a ratio to the close"
        )


def _names_its_basis(name: str) -> bool:
    plain = plain_name(name)
    return "adj" in plain or plain in (*CLOSES, *SPLITS)


def _follows(values: NDArray[np.float64], raw: NDArray[np.float64], adjusted: NDArray[np.float64]) -> bool:
    usable = (values > 0.0) & (raw > 0.0) & (adjusted > 0.0) & np.isfinite(raw) & np.isfinite(adjusted)
    logs = np.log(values[usable])
    from_raw = logs - np.log(raw[usable])
    from_adjusted = logs - np.log(adjusted[usable])
    if np.allclose(from_raw, from_adjusted, rtol=0.0, atol=1e-6):
        return False
    is_near = np.mean(np.abs(from_raw) < np.log(_PRICE_RATIO_MAX)) >= _PRICE_SHARE_MIN
    is_adjusted = 2 * from_adjusted.std() + 1e-9 < from_raw.std()
    return bool(is_near and not is_adjusted)


def unbooked_dividends(data: MarketData) -> Iterator[str]:
    """Warn of each column of dividends. Call it only if the prices do not come from a column of adjusted closes."""
    # yfinance lists dividends and splits beside a column `Close` that may be adjusted already.
    may_be_adjusted = "stock_splits" in map(plain_name, data.columns)
    for name, values in data.columns.items():
        if plain_name(name) not in _DIVIDENDS:
            continue
        count = np.count_nonzero(values > 0.0)
        if count and not (may_be_adjusted and _prices_ignore(data, values)):
            yield (
                f"the dividends in the column {name} ({count:,}) are not booked; unless the prices already include"
                " them, long positions earn too little and short ones too much: add a column Adj Close"
            )


def _prices_ignore(data: MarketData, dividends: NDArray[np.float64]) -> bool:
    """Return whether prices clearly do not fall by the `dividends`, [steps, instruments], on their dates.

    The regression of returns on dividend yields has the slope -1 for raw prices, and 0 for adjusted ones.
    """
    closes = data.closes(0, len(dividends)).T
    returns = closes[1:] / closes[:-1] - 1.0
    yields = np.nan_to_num(dividends[1:]) / closes[:-1]
    squares = float((yields * yields).sum())
    if not squares:
        return True
    slope = float((yields * returns).sum()) / squares
    standard_error = float(returns.std() / np.sqrt(squares))
    return slope + 1.0 > max(0.5, 3.0 * standard_error)
