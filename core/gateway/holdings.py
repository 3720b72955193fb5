"""Books trades in whole lots and quanta, although an exchange counts in finer units.

An exchange deducts its commission from the asset bought: buy 1,000, own 999. The swarm receives a fill of 999 lots and
a fee worth the missing lot, so its position is what can be sold. Fractions of a lot or quantum accumulate until they
make a whole one. Positions therefore always equal the account's balances, rounded down.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from decimal import Decimal
from typing import Final

from core.gateway.connector import VenueTrade
from core.model.scale import DecimalScale

_PLACES: Final = 12
"""Decimal places kept for a fraction of a lot: exchanges use at most 8, and division residue must round away."""


def in_steps(amount: Decimal, scale: DecimalScale) -> Decimal:
    """An amount in steps, with their parts."""
    return round(amount / scale.step, _PLACES)


def whole_lots(before: Decimal, quantity: Decimal, lot: DecimalScale) -> int:
    """The lots that a trade completes of an order of which `before` was filled: it may be of parts of a lot."""
    return int((before + quantity) / lot.step) - int(before / lot.step)


class Holdings:
    """The parts of an account that no report has told yet: of a quantum of cash, then of a lot of each instrument."""

    def __init__(self, rests: Iterable[Decimal | str] = ()) -> None:
        self._rests = dict(enumerate(map(Decimal, rests)))

    def __len__(self) -> int:
        return max(self._rests, default=-1) + 1

    @property
    def rests(self) -> tuple[str, ...]:
        """Return each instrument's fraction of a lot as text, for the journal."""
        return tuple(str(self._rests.get(at, 0)) for at in range(len(self)))

    @property
    def untold_quanta(self) -> int:
        """Whole quanta of cash that wait for a report: those of a trade that came to less than a lot."""
        return math.floor(self._rests.get(0, 0))

    def book(self, instrument: int, side: int, trade: VenueTrade) -> tuple[int, int]:
        """Lots and fee of a trade as they are reported: the account holds so much more or less by it.

        0 lots say that nothing is told yet; the next trade of the instrument then brings it.
        """
        settled = trade.settlement
        if settled is None:
            return trade.quantity_lots, trade.fee_quanta
        cash = self._rests.get(0, Decimal()) + settled.quanta
        held = self._rests.get(instrument + 1, Decimal()) + settled.lots
        lots = side * math.floor(held)
        if lots < 1:
            # A commission in a third asset waits for the next report, too: the journal offsets its worth at once.
            self._rests |= {0: cash - settled.aside_quanta, instrument + 1: held}
            return 0, 0
        self._rests |= {0: cash - math.floor(cash), instrument + 1: held - math.floor(held)}
        return lots, -math.floor(cash) - side * lots * trade.price_ticks + settled.aside_quanta
