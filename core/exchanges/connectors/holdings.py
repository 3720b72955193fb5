"""Books trades in whole lots and quanta (the session's unit of cash), although an exchange uses finer units.

An exchange deducts its commission from the asset bought: buy 1,000, own 999. The swarm receives a fill of 999 lots and
a fee worth the missing lot, so its position is what can be sold. Fractions of a lot or quantum accumulate until they
make a whole one. Positions therefore always equal the account's balances, rounded down.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Final

from core.exchanges.connectors.connector import VenueTrade
from core.model.scale import DecimalScale

_PLACES: Final = 12
"""Decimal places kept for a fraction of a lot: more than an exchange's 8, but few enough to drop division errors."""


def in_steps(amount: Decimal, scale: DecimalScale) -> Decimal:
    """Return `amount` divided by the scale's step, such as the lot size, keeping the fraction."""
    return round(amount / scale.step, _PLACES)


def whole_lots(before: Decimal, quantity: Decimal, lot: DecimalScale) -> int:
    """Return how many whole lots an order gains when its filled quantity grows from `before` by `quantity`."""
    return int((before + quantity) / lot.step) - int(before / lot.step)


class Holdings:
    """Accumulates the fractions of a lot, and of the cash unit (quantum), that are too small to report as fills."""

    def __init__(self, rests: Iterable[Decimal | str] = ()) -> None:
        self._rests: dict[int, Decimal] = {}
        self._waiting_quanta: dict[int, int] = {}
        """By instrument, the cash of trades smaller than a lot. It is reported with that instrument's next fill."""
        for at, rest in enumerate(rests):
            fraction, _, quanta = str(rest).partition(" ")
            self._rests[at] = Decimal(fraction)
            if quanta:
                self._waiting_quanta[at - 1] = int(quanta)

    def __len__(self) -> int:
        return max(self._rests, default=-1) + 1

    @property
    def rests(self) -> tuple[str, ...]:
        """The unreported fractions, as text for the journal: one item for the cash, then one per instrument.

        If cash is deferred to an instrument's next fill, that amount follows the instrument's fraction after a space.
        """
        waiting = {at + 1: f" {quanta}" for at, quanta in self._waiting_quanta.items()}
        return tuple(f"{self._rests.get(at, 0)}{waiting.get(at, '')}" for at in range(len(self)))

    @property
    def untold_quanta(self) -> int:
        """Cash, in whole units (quanta), that is not reported yet because it comes from trades of less than a lot."""
        return math.floor(self._rests.get(0, 0)) + self.waiting_quanta

    @property
    def waiting_quanta(self) -> int:
        """Cash, in the session's units (quanta), that will be reported with the instruments' next fills."""
        return sum(self._waiting_quanta.values())

    def fraction_lots(self, instrument: int) -> Decimal:
        return self._rests.get(instrument + 1, Decimal())

    def adopt(self, rests: Sequence[Decimal]) -> None:
        """Replace the unreported fractions of cash and lots with the venue's. Cash deferred to a later fill is kept."""
        self._rests = {at + 1: Decimal() for at in self._waiting_quanta} | dict(enumerate(rests))

    def book(self, instrument: int, side: int, trade: VenueTrade) -> tuple[int, int]:
        """Book a trade, and return the lots and the fee to report for it, which match its effect on the account.

        0 lots means that nothing is reported yet; the instrument's next trade then includes this one.
        """
        settled = trade.settlement
        if settled is None:
            return trade.quantity_lots, trade.fee_quanta
        cash = self._rests.get(0, Decimal()) + settled.quanta
        held = self._rests.get(instrument + 1, Decimal()) + settled.lots
        lots = side * math.floor(held)
        quanta = math.floor(cash) + self._waiting_quanta.pop(instrument, 0) - settled.aside_quanta
        self._rests |= {0: cash - math.floor(cash), instrument + 1: held if lots < 1 else held - math.floor(held)}
        if lots < 1:
            # A commission in a third asset is also deferred to the next report; the journal offsets its value at once.
            self._waiting_quanta[instrument] = quanta
            return 0, 0
        return lots, -quanta - side * lots * trade.price_ticks
