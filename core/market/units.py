"""Chooses the tick size and lot size of each instrument in a recording.

One lot at a price of one tick is worth one quantum of money, the same for every instrument. Three bounds keep every
amount within 64 bits: no price has more than 2^36 ticks, the starting cash has at most 2^50 quanta, and a lot at the
highest price costs at most a thousandth of that cash. Some power of ten always satisfies all three, because 2^36 *
1,000 * 10 is less than 2^50.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from fractions import Fraction
from functools import reduce
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Wanted
from core.model.market.spec import PLACES_MOST, Instruments, decimal_places, tick_size_of_parts
from core.model.market.symbols import resolve_symbol
from core.model.text.formats import format_amount

PRICE_BITS: Final = 36
CASH_BITS: Final = 50
LOTS_OF_CASH: Final = 1_000
"""Minimum number of lots of each instrument that the starting cash must be able to buy."""
_SHARED_BITS: Final = 30
"""Instruments share a tick size only if every price, in those ticks, fits in this many bits."""
_TICKS_LEAST: Final = 100
"""Minimum price in ticks, which keeps the tick fine even if an instrument's recorded prices are whole numbers."""
_FINE_TICKS: Final = 1_000_000
"""At a price of this many ticks, rounding a quote costs at most a hundredth of a basis point."""
_FINE_CASH_BITS: Final = 42
"""Finer ticks must leave the account room to grow a thousandfold below the largest limit, 2^52 quanta."""
_FINE_LOT: Final = Decimal("1e-8")
"""Exchanges keep balances to eight decimal places."""
_FINE_QUANTUM: Final = Decimal("1e-10")
"""With a smaller quantum, a bar's volume in a coin that costs a few ticks might not fit in 64 bits."""


@dataclass(frozen=True, slots=True)
class PriceRange:
    """The properties of a set of prices that determine its tick size."""

    exact: NDArray[np.bool_]
    """Item k is whether k decimal places represent all the prices exactly."""
    lowest: float
    highest: float

    @classmethod
    def of(cls, prices: NDArray[np.float64]) -> PriceRange:
        """Summarise `prices`, which must be finite and above 0."""
        places = decimal_places(prices, PLACES_MOST)
        exact = np.arange(PLACES_MOST + 1) >= (PLACES_MOST + 1 if places is None else places)
        exact &= 10.0 ** -np.arange(PLACES_MOST + 1) < 2 * prices.min()  # A tiny price is not a rounding error of 0.
        return cls(exact, float(prices.min()), float(prices.max()))

    def with_other(self, other: PriceRange) -> PriceRange:
        return PriceRange(self.exact & other.exact, min(self.lowest, other.lowest), max(self.highest, other.highest))


def tick_sizes_for(every: PriceRange, each: Callable[[], Sequence[PriceRange]], count: int) -> tuple[float, ...]:
    """Return a tick size for each of `count` instruments: a shared size if one suits them all, else individual sizes.

    `every` covers the prices of all instruments. `each` returns a range per instrument, and is called only if needed.
    """
    shared = tick_size_of_parts(every.exact, every.lowest, every.highest)
    is_exact = bool(every.exact[_places(shared)]) if _places(shared) <= PLACES_MOST else False
    fine_enough = is_exact or shared * 10_000 <= every.lowest * (1 + 1e-9)
    if fine_enough and every.highest / shared <= 1 << _SHARED_BITS:
        return (shared,) * count
    return tuple(map(_own_tick, each()))


def _own_tick(prices: PriceRange) -> float:
    tick = tick_size_of_parts(prices.exact, prices.lowest, prices.highest, PRICE_BITS)
    while tick * _TICKS_LEAST > prices.lowest and prices.highest / tick * 10 <= 1 << PRICE_BITS:
        tick = float(f"1e-{_places(tick) + 1}")
    return tick


def _places(tick: float) -> int:
    return round(-math.log10(tick))


def units_for(
    symbols: Sequence[str],
    ticks: Sequence[float],
    highest: Iterable[float],
    recorded_lots: Sequence[float],
    wanted: Wanted,
    may_be_coarser: Collection[str] = (),
) -> Instruments:
    """Choose lot sizes so that tick size times lot size is equal for all instruments, and return all the units.

    `highest` holds each instrument's highest price. `recorded_lots` holds the unit of its recorded quantities, or 1 if
    it has none. Raises ValueError if the user's minimum order quantity is too small to represent, given the starting
    cash. A symbol in `may_be_coarser` instead gets the smallest multiple that can be represented.
    """
    steps = [Decimal(str(tick)) for tick in ticks]
    chosen = chosen_lots(symbols, wanted)
    least = [Decimal(str(chosen.get(at, lot))) for at, lot in enumerate(recorded_lots)]
    quantum = reduce(_common_part, (step * lot for step, lot in zip(steps, least, strict=True)))
    free = [price / tick for at, (price, tick) in enumerate(zip(highest, ticks, strict=True)) if at not in chosen]
    while free and float(quantum) * max(free) * LOTS_OF_CASH > wanted.cash:
        quantum /= 10
    while float(quantum) * (1 << CASH_BITS) < wanted.cash:
        quantum *= 10
    orders = []
    for at, (step, lot) in enumerate(zip(steps, least, strict=True)):
        lots = step * lot / quantum if at in chosen else Decimal(1)
        if symbols[at] in may_be_coarser:
            lots = Decimal(Fraction(lots).numerator)
        elif lots != int(lots):
            raise ValueError(
                f"the lot size {lot:f} of {symbols[at]} is too small to be represented in an account with "
                f"{format_amount(wanted.cash, brief=True)} of cash; set lot_sizes to a larger lot size"
            )
        orders.append(int(lots))
    sizes = tuple(float(quantum / step) for step in steps)
    return Instruments(tuple(symbols), 0.0, 0.0, tuple(ticks), sizes, tuple(orders))


def with_fine_ticks(units: Instruments, ranges: Sequence[PriceRange], cash: float) -> Instruments:
    """Divide all ticks by one power of ten, until rounding to them is negligible or a bound is reached.

    The last decimal of a file's prices says nothing about the spread, but modelled quotes are rounded outward to ticks.
    """
    each = list(zip(ranges, units.tick_sizes, strict=True))
    needed = _FINE_TICKS / min(prices.lowest / tick for prices, tick in each)
    price_room = (1 << PRICE_BITS) / max(prices.highest / tick for prices, tick in each)
    cash_room = (1 << _FINE_CASH_BITS) * units.tick_sizes[0] * units.lot_sizes[0] / max(cash, 1.0)
    places = max(0, min(math.ceil(math.log10(needed)), math.floor(math.log10(min(price_room, cash_room)))))
    return replace(units, tick_size=0.0, tick_sizes=tuple(float(f"1e-{_places(tick) + places}") for _, tick in each))


def with_scaled_units(
    units: Instruments, ranges: Sequence[PriceRange], wanted: Wanted, *, has_trades: bool
) -> Instruments:
    """Trade lots against ticks where a price has too few or too many ticks, so that its unit does not matter.

    A token at 0.00002 thus gets the ticks of a share at 2, in lots of 100,000. Lots that the user set are kept.
    """
    ticks_min = _FINE_TICKS // 10 if has_trades else _FINE_TICKS  # A coarser lot would round each trade's quantity.
    chosen = chosen_lots(units.symbols, wanted)
    ticks = list(units.tick_sizes)
    for at, prices in enumerate(ranges):
        if at not in chosen:
            fine = math.floor(math.log10(prices.lowest / ticks_min))
            finest = math.ceil(math.log10(prices.highest / (1 << PRICE_BITS)))
            ticks[at] = max(min(ticks[at], float(f"1e{fine}")), float(f"1e{finest}"))
    if tuple(ticks) == units.tick_sizes:
        return units
    quantum = Decimal(10) ** math.ceil(math.log10(max(wanted.cash, 1.0) / (1 << _FINE_CASH_BITS)))
    lots = [float(quantum / Decimal(str(tick))) for tick in ticks]
    return units_for(units.symbols, ticks, [prices.highest for prices in ranges], lots, wanted)


def with_fine_lots(units: Instruments, cash: float) -> Instruments:
    """Divide all lots by one power of ten, until they are as fine as an exchange's balances or a bound is reached.

    Orders keep their quantity step. The books can then hold the fraction of a step that a commission in coins leaves.
    """
    lots = [Decimal(str(lot)) for lot in units.lot_sizes]
    quantum = Decimal(str(units.tick_sizes[0])) * lots[0]
    quantum_least = max(_FINE_QUANTUM, Decimal(cash) / (1 << _FINE_CASH_BITS))
    parts = 1
    while max(lots) / parts > _FINE_LOT and quantum / (10 * parts) >= quantum_least:
        parts *= 10
    return replace(
        units,
        lot_size=0.0,
        lot_sizes=tuple(float(lot / parts) for lot in lots),
        order_lots=tuple(count * parts for count in units.order_lots),
    )


def chosen_lots(symbols: Sequence[str], wanted: Wanted) -> dict[int, float]:
    """Return the lot sizes that the user set, by instrument. Raises ValueError for an unknown symbol."""
    lots = {resolve_symbol(name, symbols): lot for name, lot in (wanted.lots or {}).items()}
    unknown = sorted(set(lots) - {"", *symbols})
    if unknown:
        raise ValueError(f"lot_sizes: the symbol {unknown[0]} is not in the market data")
    found = {at: lots.get(symbol, lots.get("")) for at, symbol in enumerate(symbols)}
    return {at: lot for at, lot in found.items() if lot is not None}


def _common_part(one: Decimal, other: Decimal) -> Decimal:
    places = max(0, *(-int(each.as_tuple().exponent) for each in (one, other)))
    return Decimal(math.gcd(int(one.scaleb(places)), int(other.scaleb(places)))).scaleb(-places)
