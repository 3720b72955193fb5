"""A venue's current rules for the orders of each instrument, and what they mean in the session's ticks and lots.

A session's units never change: every amount in its log depends on them. When the venue changes a tick or a lot, orders
move to the least common multiple of the venue's step and the session's, which both can express.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from typing import Final, NamedTuple

from core.model.market.spec import MarketSpec

STATUS_CHARACTERS_MAX: Final = 100
_EXPONENT_MAX: Final = 40
_DIGITS_MAX: Final = 100
_COUNT_MAX: Final = 1 << 62
"""Cap on step sizes and minimums. No order reaches this many ticks, lots or cash units, so capping changes nothing."""


@dataclass(frozen=True, slots=True)
class InstrumentRules:
    """The venue's rules for one instrument, in the venue's own units; 0 means no rule."""

    tick_size: Decimal
    lot_size: Decimal
    quantity_min: Decimal
    value_min: Decimal
    status: str = ""
    """Why the venue accepts no orders for the instrument; empty while it accepts them."""

    def __post_init__(self) -> None:
        """Raise ValueError for a negative number, or one with so many digits that arithmetic would stall a node."""
        for number in (self.tick_size, self.lot_size, self.quantity_min, self.value_min):
            is_short = len(number.as_tuple().digits) <= _DIGITS_MAX and abs(number.adjusted()) <= _EXPONENT_MAX
            if not (number.is_finite() and is_short and number >= 0):
                raise ValueError(f"{number!s:.40} is not a valid tick size, lot size or minimum")
        if len(self.status) > STATUS_CHARACTERS_MAX:
            raise ValueError(f"an instrument's status has at most {STATUS_CHARACTERS_MAX} characters")


class OrderGrid(NamedTuple):
    """The valid quantities and prices of one instrument's orders at the venue, in the session's ticks and lots."""

    order_lots: int
    """An order's quantity must be a multiple of this."""
    price_ticks: int = 1
    """A limit price must be a multiple of this."""
    lots_min: int = 0
    value_min_quanta: int = 0
    is_stopped: bool = False

    def reaches_minimums(self, lots: int, price_ticks: int) -> bool:
        return lots >= max(self.lots_min, 1) and lots * price_ticks >= self.value_min_quanta


def session_steps(spec: MarketSpec, instrument: int) -> tuple[Decimal, Decimal]:
    """Return the tick size and the quantity step with which the session began."""
    tick, lot = Decimal(str(spec.tick_sizes[instrument])), Decimal(str(spec.lot_sizes[instrument]))
    return tick, lot * spec.order_lots[instrument]


def grid_of(rules: InstrumentRules, spec: MarketSpec, instrument: int) -> OrderGrid:
    """Convert a venue's rules to the session's units. Exact, so that every node gets the same result."""
    tick, lot = Fraction(str(spec.tick_sizes[instrument])), Fraction(str(spec.lot_sizes[instrument]))
    counts = (
        math.lcm(spec.order_lots[instrument], (Fraction(rules.lot_size) / lot).numerator or 1),
        (Fraction(rules.tick_size) / tick).numerator or 1,
        math.ceil(Fraction(rules.quantity_min) / lot),
        math.ceil(Fraction(rules.value_min) / (tick * lot)),
    )
    order_lots, price_ticks, lots_min, value_min = (min(count, _COUNT_MAX) for count in counts)
    return OrderGrid(order_lots, price_ticks, lots_min, value_min, bool(rules.status))


def has_finer_prices(rules: InstrumentRules, spec: MarketSpec, instrument: int) -> bool:
    """Return whether the venue allows prices that are not a multiple of the session's tick size."""
    return bool(Fraction(rules.tick_size) % Fraction(str(spec.tick_sizes[instrument])))


def differences(before: InstrumentRules, after: InstrumentRules) -> list[str]:
    """Describe each number that changed, such as `the lot size changed from 1 to 10`."""
    pairs: Sequence[tuple[str, Decimal, Decimal]] = (
        ("tick size", before.tick_size, after.tick_size),
        ("lot size", before.lot_size, after.lot_size),
        ("minimum quantity", before.quantity_min, after.quantity_min),
        ("minimum order value", before.value_min, after.value_min),
    )
    return [f"the {name} changed from {plain(old)} to {plain(new)}" for name, old, new in pairs if old != new]


def plain(number: Decimal) -> str:
    return f"{number.normalize():f}"
