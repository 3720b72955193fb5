"""Finds changes of unit in prices, such as splits, and adjusts the earlier bars.

Shares and coins do lose half their price in a day, so the size of a jump proves nothing. A jump counts as a change of
unit if it has a split's ratio, lies between two bars rather than within one, and dwarfs the moves around it: a crash
leaves the market restless, and a split does not. Such a jump is refused until the user says what it is.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.files.bars import last_place
from core.market.files.calendars import day, named
from core.market.files.names import quote_currency
from core.market.files.table import Table
from core.model.market.errors import MarketDataError

_SPLITS: Final = np.array(
    [1.5, 2.5, *range(2, 11), 12, 15, 20, 25, 30, 35, 40, 50, 60, 75, 100, 200, 1e3, 1e4, 1e6, 1e9], dtype=np.float64
)
_FACTOR_MIN: Final = 1.4
_ANY_RATIO: Final = 3.0
"""A larger jump is reported whatever its ratio: reverse splits have odd ones, and move the price too."""
_UNIT_FACTOR_MIN: Final = 50.0
"""From this factor on, a jump needs no simple ratio. Pairs, which have no splits, are suspected only beyond it."""
_SPLIT_TOLERANCE: Final = 0.06
"""Relative tolerance around a split ratio, because the jump also includes that day's return."""
_LONG_BAR_NS: Final = 20 * 86_400 * 10**9
_LONG_BAR_RATIO_MIN: Final = 0.55
"""Within a month, shares do lose a third or double. Ratios from this one up to `_ANY_RATIO` then suggest no split."""
_ORDINARY_TICKS_MAX: Final = 2
_COMMON_JUMPS_MIN: Final = 3
"""A jump up to `_ANY_RATIO` is common if its size occurs this often in each direction, which splits do not."""
_NEARBY_BARS: Final = 10
_CONTRAST_MIN: Final = 6.5
_INEXACT_CONTRAST_MIN: Final = 10.0
"""A change of unit is this many times the largest nearby move; the second applies if it misses its ratio by over half
the tolerance. No crash in the bundled shares stands out so far."""


@dataclass(frozen=True, slots=True)
class _Jump:
    index: int
    """Index of the first bar after the jump, among the ordered rows."""
    ratio: float
    """New shares per old share, if the jump is a split."""
    text: str
    is_change_of_unit: bool


def _are_ordinary(prices: NDArray[np.float64], jumps: NDArray[np.intp]) -> NDArray[np.bool_]:
    """Mark the jumps that span only a tick or two, as those of a penny share do, or that are common in `prices`.

    `prices` are one instrument's, and `jumps` holds the index of the price before each jump.
    """
    before = prices[jumps]
    after = prices[jumps + 1]
    is_small = np.rint(np.abs(after - before) / last_place(prices)) <= _ORDINARY_TICKS_MAX
    moves = np.sort(np.log(after / before))
    sizes = np.abs(np.log(after / before))
    is_common = sizes <= np.log(_ANY_RATIO)
    for move in (sizes, -sizes):
        alike = np.searchsorted(moves, move + _SPLIT_TOLERANCE) - np.searchsorted(moves, move - _SPLIT_TOLERANCE)
        is_common &= alike >= _COMMON_JUMPS_MIN
    return np.asarray(is_small | is_common)


class Histories:
    """A panel's rows, ordered by instrument and time. Adjustments change the table's columns."""

    def __init__(self, table: Table, symbols: Sequence[str], order: NDArray[np.int64]) -> None:
        self._table = table
        self._symbols = symbols
        self._order = order
        self._instrument = table["instrument"][order]
        self._continues = self._instrument[1:] == self._instrument[:-1]

    def adjust_for_listed_splits(self, ratios: NDArray[np.float64]) -> list[str]:
        """Adjust the bars before each split, and list those splits. `ratios` holds the new shares per old share.

        A split counts only if the price jumps accordingly: yfinance lists splits beside prices that are adjusted.
        """
        price = self._table["price"][self._order]
        ratios = ratios[self._order]
        rows = 1 + np.flatnonzero((ratios[1:] > 0) & self._continues)
        jumps = np.log(price[rows] / price[rows - 1])
        rows = rows[2 * np.abs(jumps + np.log(ratios[rows])) < np.abs(jumps)]
        self._adjust(rows, ratios[rows])
        return [self._label(row) for row in rows]

    def settle_jumps(self, choice: str, *, may_refuse: bool) -> tuple[str, ...]:
        """Apply the option `jumps`, and return notices. Raises MarketDataError for an unexplained change of unit."""
        if choice == "real":
            return ()
        jumps = list(self._jumps())
        changes = [jump for jump in jumps if jump.is_change_of_unit]
        listed = named([jump.text for jump in changes])
        notices = []
        if changes and choice == "splits":
            self._adjust(np.array([jump.index for jump in changes]), np.array([jump.ratio for jump in changes]))
            notices.append(f"earlier prices and volumes are adjusted for these splits: {listed}")
            jumps = [jump for jump in jumps if not jump.is_change_of_unit]
        elif changes and may_refuse:
            raise MarketDataError(
                self._table.file,
                f"prices jump as at a split or a change of unit: {listed}",
                "Use adjusted prices, or set data_reading to jumps=splits to adjust by these ratios, or to jumps=real"
                " if the prices did move so",
            )
        if jumps:
            listed = named([jump.text for jump in jumps])
            notices.append(f"these jumps are taken as real: {listed}; if one is a split, use adjusted prices")
        return tuple(notices)

    def _jumps(self) -> Iterator[_Jump]:
        price = self._table["price"][self._order]
        ratios = np.where(self._continues, price[1:] / price[:-1], 1.0)
        large = np.flatnonzero((ratios > _FACTOR_MIN) | (ratios < 1.0 / _FACTOR_MIN))
        for instrument in np.unique(self._instrument[large]):
            start, stop = np.searchsorted(self._instrument, [instrument, instrument + 1])
            own = large[(start <= large) & (large < stop)]
            for at in own[~_are_ordinary(price[start:stop], own - start)].tolist():
                if self._is_between_bars(at + 1, ratios[at]) and (jump := self._judged(at, ratios)):
                    yield jump

    def _is_between_bars(self, index: int, ratio: float) -> bool:
        """Return whether most of the move by `ratio` happened before the bar `index` opened."""
        table = self._table
        before, row = self._order[index - 1 : index + 1]
        if table["time"][row] - table["time"][before] >= _LONG_BAR_NS:
            # A split may fall inside so long a bar.
            return not _LONG_BAR_RATIO_MIN < ratio < _ANY_RATIO
        if "open" not in table.columns or not table["open"][row] > 0.0:
            return True
        return bool(2 * abs(np.log(table["price"][row] / table["open"][row])) < abs(np.log(ratio)))

    def _judged(self, at: int, ratios: NDArray[np.float64]) -> _Jump | None:
        """Return the jump `ratios[at]`, or None if it resembles no split."""
        ratio = float(ratios[at])
        factor = max(ratio, 1.0 / ratio)
        nearest = float(_SPLITS[np.abs(_SPLITS / factor - 1.0).argmin()])
        nearby = self._largest_move_near(at, ratios)
        error = abs(nearest / factor - 1.0)
        contrast_min = _CONTRAST_MIN if 2 * error < _SPLIT_TOLERANCE else _INEXACT_CONTRAST_MIN
        stands_out = np.log(factor) > contrast_min * nearby
        tolerance = max(_SPLIT_TOLERANCE * min(1.0, nearest - 1.0), nearby if stands_out else 0.0)
        is_simple = error < tolerance
        if not is_simple and factor <= _ANY_RATIO:
            return None
        is_pair = bool(quote_currency(self._symbols[self._instrument[at]]))
        may_be_split = not is_pair and (is_simple or ratio > 1.0)
        is_change_of_unit = bool(stands_out and (may_be_split or factor >= _UNIT_FACTOR_MIN))
        label = self._label(at + 1)
        if not is_simple:
            return _Jump(at + 1, 1.0 / ratio, f"{label} (price × {ratio:.3g})", is_change_of_unit)
        shares = Fraction(nearest) if ratio < 1.0 else 1 / Fraction(nearest)
        return _Jump(at + 1, float(shares), f"{label} ({shares.denominator}:{shares.numerator})", is_change_of_unit)

    def _largest_move_near(self, at: int, ratios: NDArray[np.float64]) -> float:
        """Return the largest log return near the jump `at`, apart from jumps of its size, which may undo it."""
        near = slice(max(at - _NEARBY_BARS, 0), at + _NEARBY_BARS + 1)
        is_own = self._instrument[1:][near] == self._instrument[at]
        moves = np.abs(np.log(ratios[near][is_own]))
        size = abs(np.log(ratios[at]))
        return float(moves[np.abs(moves - size) > _SPLIT_TOLERANCE].max(initial=0.0))

    def _adjust(self, rows: NDArray[np.int64], ratios: NDArray[np.float64]) -> None:
        table = self._table
        steps = np.ones(len(table))
        steps[rows - 1] = ratios
        factors = np.ones(len(table))
        for at in np.unique(self._instrument[rows]):
            part = slice(*np.searchsorted(self._instrument, [at, at + 1]))
            factors[self._order[part]] = np.cumprod(steps[part][::-1])[::-1]
        for name in {"price", "open", "high", "low", "volume"} & table.columns.keys():
            table.columns[name] = table[name] * factors if name == "volume" else table[name] / factors

    def _label(self, index: int) -> str:
        return f"{self._symbols[self._instrument[index]]} on {day(self._table['time'][self._order[index]])}"
