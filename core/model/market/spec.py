"""What a market is: its instruments, its integer units and the length of its steps."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from decimal import Decimal
from functools import lru_cache
from operator import attrgetter
from typing import Final

import numpy as np
from numpy.typing import NDArray


@dataclass(frozen=True, slots=True)
class Instrument:
    index: int
    symbol: str


@dataclass(frozen=True, slots=True)
class Instruments:
    """A session's symbols with their tick and lot sizes.

    The session stores them, because a later version of tradetui might derive different sizes from the same data.
    """

    symbols: tuple[str, ...]
    """The index of a symbol here identifies its instrument in positions, orders and the log."""
    tick_size: float = field(compare=False)
    """This field and the following ones mean the same as in `MarketSpec`."""
    lot_size: float = field(compare=False)
    tick_sizes: tuple[float, ...] = ()
    lot_sizes: tuple[float, ...] = ()
    order_lots: tuple[int, ...] = ()

    def __post_init__(self) -> None:
        _complete(self, len(self.symbols))


@dataclass(frozen=True, slots=True)
class MarketSpec:
    """Describes a market to the rest of the system: its instruments, units and steps.

    Each instrument has its own tick size and lot size, but their product, the quantum, is the same for all instruments.
    An amount of money is therefore always lots times ticks, and cash is exact.
    """

    name: str
    title: str
    """For example `us-stocks: 20 instruments, 1 day per step`."""
    instruments: tuple[Instrument, ...]
    # Comparisons use `tick_sizes` and `lot_sizes`: from Python 3.13 on, a NaN field makes equal dataclasses differ.
    tick_size: float = field(compare=False)
    """Quote currency per tick if all instruments share a tick size; otherwise NaN, and `tick_sizes` applies."""
    lot_size: float = field(compare=False)
    """Units per lot if all instruments share a lot size; otherwise NaN, and `lot_sizes` applies."""
    steps_total: int
    """Number of rows in the recording, including those for the pattern library and the warm-up."""
    step_label: str
    """`day`, `hour`, `minute` or `second`."""
    has_depth: bool
    """Whether order books are recorded. If not, liquidity is modelled."""
    source: str
    """Path of the recording, or `package` for a shipped one."""
    annualisation: float
    """Steps per year."""
    tick_sizes: tuple[float, ...] = ()
    """Tick size of each instrument. A positive `tick_size` overrides the values passed here."""
    lot_sizes: tuple[float, ...] = ()
    """Lot size of each instrument. A positive `lot_size` overrides the values passed here."""
    order_lots: tuple[int, ...] = ()
    """For each instrument, the number of lots that an order's quantity must be a multiple of; 1 by default."""
    step_ms: int = 0
    """Duration of a step in a live market; 0 for a recorded market."""

    def __post_init__(self) -> None:
        _complete(self, len(self.instruments))

    @property
    def is_live(self) -> bool:
        return self.step_ms > 0

    @property
    def symbols(self) -> tuple[str, ...]:
        return tuple(map(attrgetter("symbol"), self.instruments))

    @property
    def quantum(self) -> float:
        """Value of one lot at a price of one tick, in the quote currency. It is the same for every instrument."""
        return _product(self.tick_sizes[0], self.lot_sizes[0])

    @property
    def traded(self) -> Instruments:
        sizes = (self.tick_size, self.lot_size, self.tick_sizes, self.lot_sizes)
        return Instruments(self.symbols, *sizes, self.order_lots)

    def price(self, ticks: NDArray[np.int64]) -> NDArray[np.float64]:
        """Convert ticks to the quote currency. If tick sizes differ, the last axis must be the instruments.

        Each result is the float64 nearest to the exact decimal price.
        """
        return scaled(ticks, self.tick_size) if self.tick_size > 0 else _scaled_each(ticks, self.tick_sizes)

    def amount(self, instrument: int, lots: int) -> float:
        """Convert lots of one instrument to units."""
        return scaled_one(lots, self.lot_sizes[instrument])

    def quantity(self, lots: NDArray[np.int64]) -> NDArray[np.float64]:
        """Convert lots to units, with the same shapes and precision as `price`."""
        return scaled(lots, self.lot_size) if self.lot_size > 0 else _scaled_each(lots, self.lot_sizes)


@lru_cache(maxsize=8)
def _product(tick_size: float, lot_size: float) -> float:
    return float(Decimal(str(tick_size)) * Decimal(str(lot_size)))


def _complete(units: Instruments | MarketSpec, count: int) -> None:
    """Fill in `tick_sizes` and `lot_sizes` from the common `tick_size` and `lot_size`, or the other way round.

    A common size is NaN if the instruments' sizes differ.
    """
    for one, each in (("tick_size", "tick_sizes"), ("lot_size", "lot_sizes")):
        shared = getattr(units, one)
        sizes = (shared,) * count if shared > 0 else getattr(units, each)
        object.__setattr__(units, each, sizes)
        object.__setattr__(units, one, sizes[0] if len(set(sizes)) == 1 else math.nan)
    object.__setattr__(units, "order_lots", units.order_lots or (1,) * count)


def scaled(counts: NDArray[np.int64], unit: float) -> NDArray[np.float64]:
    """Return `counts * unit`, for any shape, avoiding the rounding error of a decimal unit such as 0.0001."""
    inverse = _inverse(unit)
    return np.asarray(counts * unit if inverse is None else counts / inverse, dtype=np.float64)


def scaled_one(count: float, unit: float) -> float:
    """Return what `scaled` returns for a single count."""
    inverse = _inverse(unit)
    return count * unit if inverse is None else count / inverse


def _scaled_each(counts: NDArray[np.int64], units: tuple[float, ...]) -> NDArray[np.float64]:
    """Apply `scaled` with a separate unit for each instrument. The last axis of `counts` is the instruments."""
    divisors, factors = _divisors_and_factors(units)
    return np.asarray(counts / divisors * factors, dtype=np.float64)


@lru_cache(maxsize=8)
def _divisors_and_factors(units: tuple[float, ...]) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    inverses = [_inverse(unit) for unit in units]
    factors = [unit if inverse is None else 1.0 for unit, inverse in zip(units, inverses, strict=True)]
    return np.array([inverse or 1 for inverse in inverses], np.float64), np.array(factors)


@lru_cache(maxsize=64)
def _inverse(unit: float) -> int | None:
    # 2640 * 0.0001 is not 0.264, but 2640 / 10000 is, so callers divide if the inverse is an integer.
    inverse = round(1.0 / unit)
    return inverse if inverse >= 1 and abs(inverse * unit - 1.0) < 1e-12 else None


PLACES_MOST: Final = 8
"""Maximum number of decimal places detected in a user's numbers."""


def decimal_places(values: NDArray[np.float64], most: int) -> int | None:
    """Return the number of decimal places that the finite `values` need, or None if they need more than `most`.

    A value counts as exact if it equals a decimal to within float64 rounding.
    """
    return next((places for places in range(most + 1) if _is_exact(values, places)), None)


def _is_exact(values: NDArray[np.float64], places: int) -> bool:
    shifted = values * 10.0**places
    return bool(np.all(np.abs(shifted - np.round(shifted)) <= 4e-16 * np.abs(shifted) + 1e-12))


def tick_size_of_parts(exact: NDArray[np.bool_], lowest: float, highest: float, bits: int = 45) -> float:
    """Choose a tick size from the prices' extremes. `exact[k]` is whether k decimal places represent all prices.

    The highest price, counted in ticks, fits in `bits` bits.
    """
    found = np.flatnonzero(exact[: _places_room(highest, bits) + 1])
    return _tick_of(int(found[0]) if found.size else None, lowest, highest, bits)


def _places_room(highest: float, bits: int = 45) -> int:
    # Above 2^53 ticks a price no longer fits a float64 exactly; 2^45 leaves room for sums.
    room = bits - int(np.ceil(np.log2(max(highest, 1.0))))
    return max(0, min(12, int(room * np.log10(2.0))))


def _tick_of(places: int | None, lowest: float, highest: float, bits: int = 45) -> float:
    if places is None:
        places = min(_places_room(highest, bits), max(4, 4 - int(np.floor(np.log10(lowest)))))
    return float(f"1e-{places}") if places else 1.0


def lot_size_for(quantities: NDArray[np.float64]) -> float:
    """Choose a lot size for a user's finite quantities: their last decimal place, down to 1e-8."""
    places = decimal_places(quantities, PLACES_MOST)
    places = PLACES_MOST if places is None else places
    return float(f"1e-{places}") if places else 1.0
