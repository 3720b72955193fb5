"""Judges each bar's change of one position from the exchange's record, without any of the product's bookkeeping."""

from __future__ import annotations

from dataclasses import dataclass
from decimal import Decimal

LOT = Decimal(1)
"""Commissions leave fractions of a lot in the account, which no order can sell."""
MARGIN = 0.002
"""A close this near to a stop may or may not trigger it, because the entry price is rounded."""


@dataclass(frozen=True)
class Stops:
    loss: float
    trailing: float


def whole_lots(balance: Decimal) -> Decimal:
    return balance // LOT * LOT


def is_long(close: float) -> bool:
    """Return the test strategy's signal, which the prices carry in their last digit."""
    return round(close * 100) % 2 == 1


class PositionJudge:
    """Follows a strategy that buys once when its signal comes on, and sells when the signal ends or at a stop."""

    def __init__(self, kept: Decimal) -> None:
        self.kept = kept
        self.owned = Decimal(0)
        self.stops_seen = 0
        self._exactly_kept = kept
        self._bought = Decimal(0)
        self._entry_price = 0.0
        self._high = 0.0
        self._may_sell = False
        self._has_reached_stop = False
        self._may_stay_flat = False

    @property
    def is_open(self) -> bool:
        return self.owned >= LOT

    def bar_closed(self, close: float, stops: Stops) -> None:
        if not self.is_open:
            return
        self._high = max(self._high, close)
        level = max(self._entry_price * (1 - stops.loss), self._high * (1 - stops.trailing))
        self._has_reached_stop |= close < level * (1 - MARGIN)
        self._may_sell |= close < level * (1 + MARGIN) or not is_long(close)

    def flatten_requested(self) -> None:
        self._may_sell = True

    def traded_by_hand(self, before: Decimal, after: Decimal) -> None:
        self.kept += whole_lots(after) - whole_lots(before)
        self._exactly_kept += after - before

    def check_books(self, booked: Decimal) -> None:
        """Check that the books equal the account. A lot made of the owner's and the swarm's fractions is either's."""
        kept = self.kept + self.owned - booked
        assert abs(kept - self._exactly_kept) < LOT, f"the account has {self.owned}, but the books have {booked}"
        self.kept = kept
        self.owned = booked

    def check_trade(self, balance: Decimal, last_price: float, close: float, value_max: float) -> None:
        """Check that whatever changed the account's `balance` was allowed."""
        owned = balance - self.kept
        assert owned >= 0, f"{-owned} of what was kept aside was sold"
        replaces_commission = self.is_open and self.owned < owned <= self._bought + LOT
        if replaces_commission:
            assert is_long(close), "a position was topped up without a signal"
        elif owned > self.owned:
            assert not self.is_open, f"the position was bought twice: {self.owned}, then {owned}"
            assert is_long(close), "a position was bought without a signal"
            assert float(owned) * close < value_max, f"{owned} is more than one position"
            self._bought = owned
            self._entry_price = last_price
            self._high = last_price
            self._may_sell = False
            self._has_reached_stop = False
        elif owned < self.owned:
            assert self._may_sell, f"the position was sold at {close} without a reason"
            self.stops_seen += self._has_reached_stop
            self._may_stay_flat = True
        self.owned = owned

    def check_complete(self, close: float) -> None:
        """Check that a swarm which traded the bar undisturbed has left nothing undone."""
        if not is_long(close):
            assert not self.is_open, "the position outlived its signal"
            self._may_stay_flat = False
        elif self.is_open:
            assert not self._has_reached_stop, f"no stop at {close}: entry {self._entry_price}, high {self._high}"
        else:
            assert self._may_stay_flat, "the position was not bought"
