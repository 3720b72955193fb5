"""What a market is: its instruments, its integer units and the length of its steps."""

from __future__ import annotations

import math
from dataclasses import dataclass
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
    """What a session trades, and in which units, whatever later releases read in its data."""

    symbols: tuple[str, ...]
    """Positions, orders and the log number them in this order."""
    tick_size: float
    """This field and the following ones mean the same as in `MarketSpec`."""
    lot_size: float
    tick_sizes: tuple[float, ...] = ()
    lot_sizes: tuple[float, ...] = ()
    order_lots: tuple[int, ...] = ()

    def __post_init__(self) -> None:
        _complete(self, len(self.symbols))


@dataclass(frozen=True, slots=True)
class MarketSpec:
    """One recording as everybody else sees it.

    Each instrument has its tick and its lot. One lot at one tick is worth the same for all of them, a quantum: so cash
    is exact, and an amount of money is always lots times ticks.
    """

    name: str
    title: str
    """For example `us-stocks: 20 instruments, 1 day per step`."""
    instruments: tuple[Instrument, ...]
    tick_size: float
    """Quote currency per tick where all instruments share one, else NaN: see `tick_sizes`."""
    lot_size: float
    """Units per lot where all instruments share one, else NaN: see `lot_sizes`."""
    steps_total: int
    """Rows of the recording, the pattern library's share and the warm-up included."""
    step_label: str
    """`day`, `hour`, `minute` or `second`."""
    has_depth: bool
    """Order books are recorded; otherwise liquidity is modelled."""
    source: str
    """Path of the recording, or `package` for a shipped one."""
    annualisation: float
    """Steps a year."""
    tick_sizes: tuple[float, ...] = ()
    """By instrument; counts where `tick_size` is none."""
    lot_sizes: tuple[float, ...] = ()
    """By instrument; counts where `lot_size` is none."""
    order_lots: tuple[int, ...] = ()
    """By instrument: the quantity of an order is a multiple of so many lots; if not given, of one."""
    step_ms: int = 0
    """How long a step of a live market lasts; 0: it is recorded."""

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
        """Quote currency of one lot at one tick, of any instrument."""
        return _product(self.tick_sizes[0], self.lot_sizes[0])

    @property
    def traded(self) -> Instruments:
        sizes = (self.tick_size, self.lot_size, self.tick_sizes, self.lot_sizes)
        return Instruments(self.symbols, *sizes, self.order_lots)

    def price(self, ticks: NDArray[np.int64]) -> NDArray[np.float64]:
        """Ticks to quote currency: any shape, or [..., n] where the instruments have ticks of their own.

        Exact to the last bit for the decimal that the ticks stand for.
        """
        return scaled(ticks, self.tick_size) if self.tick_size > 0 else _scaled_each(ticks, self.tick_sizes)

    def quantity(self, lots: NDArray[np.int64]) -> NDArray[np.float64]:
        """Lots to units, as `price`."""
        return scaled(lots, self.lot_size) if self.lot_size > 0 else _scaled_each(lots, self.lot_sizes)


@lru_cache(maxsize=8)
def _product(tick_size: float, lot_size: float) -> float:
    """Exact to the last bit for the decimals that both stand for."""
    return float(Decimal(str(tick_size)) * Decimal(str(lot_size)))


def _complete(units: Instruments | MarketSpec, count: int) -> None:
    """Give each instrument what was said of all, and say of all what each has."""
    for one, each in (("tick_size", "tick_sizes"), ("lot_size", "lot_sizes")):
        shared = getattr(units, one)
        sizes = (shared,) * count if shared > 0 else getattr(units, each)
        object.__setattr__(units, each, sizes)
        object.__setattr__(units, one, sizes[0] if len(set(sizes)) == 1 else math.nan)
    object.__setattr__(units, "order_lots", units.order_lots or (1,) * count)


def scaled(counts: NDArray[np.int64], unit: float) -> NDArray[np.float64]:
    """Counts of a unit as the decimals that they stand for, any shape."""
    inverse = _inverse(unit)
    return np.asarray(counts * unit if inverse is None else counts / inverse, dtype=np.float64)


def _scaled_each(counts: NDArray[np.int64], units: tuple[float, ...]) -> NDArray[np.float64]:
    """`scaled` of counts [..., n], each instrument by its own unit."""
    divisors, factors = _divisors_and_factors(units)
    return np.asarray(counts / divisors * factors, dtype=np.float64)


@lru_cache(maxsize=8)
def _divisors_and_factors(units: tuple[float, ...]) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    inverses = [_inverse(unit) for unit in units]
    factors = [unit if inverse is None else 1.0 for unit, inverse in zip(units, inverses, strict=True)]
    return np.array([inverse or 1 for inverse in inverses], np.float64), np.array(factors)


@lru_cache(maxsize=64)
def _inverse(unit: float) -> int | None:
    """How many of a unit make 1, where that is a whole number."""
    # 2640 * 0.0001 is not 0.264, but 2640 / 10000 is: divide where the unit has a whole inverse.
    inverse = round(1.0 / unit)
    return inverse if inverse >= 1 and abs(inverse * unit - 1.0) < 1e-12 else None


PLACES_MOST: Final = 8
"""Decimals looked for in a user's numbers."""


def decimal_places(values: NDArray[np.float64], most: int) -> int | None:
    """How many decimals the values need, at most `most`; None if they need more.

    values: float64 [n], finite. A value counts as exact when it is a decimal to within its own float64 rounding.
    """
    return next((places for places in range(most + 1) if _is_exact(values, places)), None)


def exact_places(values: NDArray[np.float64]) -> NDArray[np.bool_]:
    """Whether so many decimals, 0 to `PLACES_MOST`, are enough: bool [PLACES_MOST + 1], to be joined over parts."""
    return np.array([_is_exact(values, places) for places in range(PLACES_MOST + 1)])


def _is_exact(values: NDArray[np.float64], places: int) -> bool:
    shifted = values * 10.0**places
    return bool(np.all(np.abs(shifted - np.round(shifted)) <= 4e-16 * np.abs(shifted) + 1e-12))


def tick_size_for(prices: NDArray[np.float64]) -> float:
    """A tick for a user's prices: their own decimals, or 1/10,000 of the lowest price where they have no end.

    prices: float64 [n], finite and above 0. Adjusted prices often carry the full float64 fraction; a tick of at most
    1/10,000 of the lowest price then keeps every return to about a basis point.
    """
    lowest, highest = float(prices.min()), float(prices.max())
    return _tick_of(decimal_places(prices, min(PLACES_MOST, _places_room(highest))), lowest, highest)


def tick_size_of_parts(exact: NDArray[np.bool_], lowest: float, highest: float, bits: int = 45) -> float:
    """`tick_size_for` of prices that were looked at in parts: what `exact_places` says of all, and the extremes.

    No price has more ticks than `bits` can count.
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
    """A lot for a user's quantities: their own decimals, at most 8. quantities: float64 [n], finite."""
    places = decimal_places(quantities, PLACES_MOST)
    places = PLACES_MOST if places is None else places
    return float(f"1e-{places}") if places else 1.0
