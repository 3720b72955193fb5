"""Checks that a file's opens, highs and lows fit its closes, and derives the parts of a bar that it lacks."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.files.calendars import named
from core.market.files.prices import Prices
from core.market.files.table import Table
from core.market.units import PriceRange
from core.model.market.errors import MarketDataError

BARS: Final = ("open", "high", "low", "volume")
_ROUNDING: Final = 1e-4
"""Share of its price by which an open or close may lie outside its bar, in addition to the last decimal place."""
_LAST_PLACE_SHARE_MAX: Final = 0.002
"""A last place above a cent counts only up to this share of the price, because a price may be round by chance."""
_DRIFT_MIN: Final = 0.01
_DRIFT_BARS_MIN: Final = 10


def last_place(prices: NDArray[np.float64]) -> float:
    """Return the value of the last decimal place that `prices` use, such as 0.01. They must be finite and above 0."""
    return float(10.0 ** -np.count_nonzero(~PriceRange.of(prices).exact))


def check_ranges(table: Table, prices: Prices, symbols: Sequence[str]) -> None:
    """Refuse closes and opens that lie outside their bars by more than rounding explains."""
    parts = (("close", "price"), ("open", "open"))
    bounds = (("low", -1.0, "below"), ("high", 1.0, "above"))
    for (part, column), (bound, sign, side) in itertools.product(parts, bounds):
        if column not in table.columns or bound not in table.columns:
            continue
        rows = _rows_beyond(table[column], table[bound], sign)
        if len(rows):
            row = int(rows[0])
            problem = (
                f"the {part} {table[column][row]:g} of {symbols[table['instrument'][row]]} lies {side} the bar's"
                f" {bound} {table[bound][row]:g}, as in {len(rows):,} of {len(table):,} bars"
            )
            remedy = (
                "If only the closes are adjusted, set data_reading to bars=closes, which reads no open, high and low;"
                " if a few highs or lows are wrong, to bars=widen, which extends them to the open and the close"
            )
            table.refuse(row, prices.bars[bound], problem, remedy)


def _rows_beyond(values: NDArray[np.float64], bounds: NDArray[np.float64], sign: float) -> NDArray[np.intp]:
    """Return the rows in which `values` lie above (`sign` 1) or below (-1) `bounds`, apart from rounding."""
    with np.errstate(invalid="ignore"):
        beyond = sign * (values - bounds) - _ROUNDING * values
    rows = np.flatnonzero(beyond > 0.0)
    rows = rows[np.isfinite(beyond[rows]) & (values[rows] > 0.0) & (bounds[rows] > 0.0)]  # Others mark a missing price.
    if not len(rows):
        return rows
    coarser = max(last_place(values[rows]), last_place(bounds[rows]))
    place_max = np.maximum(0.01, _LAST_PLACE_SHARE_MAX * values[rows])
    return rows[beyond[rows] > np.minimum(coarser, place_max)]


def check_opens(table: Table, prices: Prices) -> None:
    """Refuse opens that drift away from the closes, as raw ones do from adjusted ones, where no range reveals it."""
    if "open" not in table.columns or {"high", "low"} <= table.columns.keys():
        return
    known = np.flatnonzero(np.isfinite(table["open"]) & (table["open"] > 0.0))
    known = known[np.argsort(table["time"][known], kind="stable")]
    count = len(known) // 10
    if count < _DRIFT_BARS_MIN:
        return
    early, late = (np.log(table["open"][rows] / table["price"][rows]) for rows in (known[:count], known[-count:]))
    if abs(np.median(early) - np.median(late)) > max(_DRIFT_MIN, 2 * max(early.std(), late.std())):
        problem = (
            f"the opens are {np.exp(np.median(early)):.3g} times the closes at first, and"
            f" {np.exp(np.median(late)):.3g} times at the end, as if only one of them were adjusted"
        )
        remedy = "Set data_reading to bars=closes, which reads no opens, or to bars=widen, which keeps them"
        raise MarketDataError(table.file, problem, remedy, column=prices.bars["open"])


def complete_bars(tables: Sequence[Table]) -> tuple[str, ...]:
    """Derive the parts of a bar that a table lacks, unless all tables have only closes. Return notices."""
    present = {name for table in tables for name in BARS if name in table.columns}
    if not present:
        return ()
    notices = []
    for name in BARS:
        lacking = [Path(table.file).name for table in tables if name not in table.columns and len(table)]
        if lacking and name in present:
            notices.append(f"unlike the other files, these have no {name}: {named(lacking)}")
    for table in tables:
        columns = table.columns
        first = columns.setdefault("open", table["price"])
        if "high" not in columns:
            columns["high"] = np.maximum(first, table["price"])
        if "low" not in columns:
            columns["low"] = np.minimum(first, table["price"])
        if "volume" not in columns:
            columns["volume"] = np.zeros(len(table))
    return tuple(notices)
