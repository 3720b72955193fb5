"""Checks that a file's opens, highs and lows fit its closes, and derives the parts of a bar that it lacks."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import numpy as np

from core.market.errors import MarketDataError
from core.market.files.calendars import named
from core.market.files.prices import Prices
from core.market.files.table import Table
from core.market.units import PriceRange

BARS: Final = ("open", "high", "low", "volume")
_ROUNDING: Final = 1e-4
"""Share of its price by which a close may lie outside its bar, in addition to its last decimal place."""
_DRIFT_MIN: Final = 0.01
_DRIFT_BARS_MIN: Final = 10


def check_closes(table: Table, prices: Prices, symbols: Sequence[str]) -> None:
    """Refuse closes that lie outside their bars by more than rounding explains."""
    close = table["price"]
    for name, sign, side in (("low", 1.0, "below"), ("high", -1.0, "above")):
        if name not in table.columns:
            continue
        beyond = sign * (table[name] - close) - _ROUNDING * close
        rows = np.flatnonzero(beyond > 0.0)
        rows = rows[np.isfinite(table[name][rows]) & (table[name][rows] > 0.0)]  # Others mark a missing price.
        if len(rows):
            last_place = 10.0 ** -np.count_nonzero(~PriceRange.of(close[rows]).exact)
            rows = rows[beyond[rows] > np.minimum(last_place, 0.01)]
        if len(rows):
            row = int(rows[0])
            problem = (
                f"the close {close[row]:g} of {symbols[table['instrument'][row]]} lies {side} the bar's {name}"
                f" {table[name][row]:g}, as in {len(rows):,} of {len(table):,} bars"
            )
            remedy = (
                "If only the closes are adjusted, set data_reading to bars=closes, which reads no open, high and low;"
                " if a few highs or lows are wrong, to bars=widen, which extends them to the close"
            )
            table.refuse(row, prices.bars[name], problem, remedy)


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
