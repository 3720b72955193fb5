"""Judges one position from the exchange's closes and fills. It imports nothing from the product."""

from __future__ import annotations

import math
from dataclasses import dataclass
from decimal import Decimal

LOT = Decimal(1)
"""Commissions leave fractions of a lot in the account, which no order can sell."""
MARGIN = 0.002
"""A close this near to a stop may or may not trigger it, because the entry price is rounded."""
SALE_S_MAX = 60.0
"""The time in which a passed stop must sell, once the swarm and the exchange are both up."""


@dataclass(frozen=True)
class Stops:
    loss: float
    trailing: float


@dataclass(frozen=True)
class Fill:
    order_id: int
    time_s: float
    price: float
    change: Decimal
    """The change of the balance, after any commission in the traded asset."""


def is_long(close: float) -> bool:
    """Return the test strategy's signal, which the prices carry in their last digit."""
    return round(close * 100) % 2 == 1


class PositionJudge:
    """Follows a strategy that buys once when its signal comes on, and sells when the signal ends or at a stop."""

    def __init__(self, value_max: float) -> None:
        self.owned = Decimal(0)
        """What the swarm's fills and the sweeps have left. The owner's own coins are not included."""
        self.fills: list[Fill] = []
        self.stop_delays_s: list[float] = []
        """For each passed stop, the time until its sale was complete."""
        self._value_max = value_max
        self._traded_by_hand = Decimal(0)
        self._close = 0.0
        self._entry = Fill(order_id=-1, time_s=0.0, price=0.0, change=Decimal(0))
        self._high = 0.0
        self._may_buy = True
        self._must_buy = True
        self._may_sell = False
        self._stop_due_s: float | None = None
        """The time from which a passed stop could have sold; None if no stop is passed."""

    @property
    def is_open(self) -> bool:
        return self._sellable >= LOT

    @property
    def _sellable(self) -> Decimal:
        """The account's whole lots, less the owner's coins. A lot made of both parties' fractions is either's."""
        whole_lots = math.floor((self.owned + self._traded_by_hand) / LOT)
        return whole_lots * LOT - self._traded_by_hand

    @property
    def awaits_stop(self) -> bool:
        return self._stop_due_s is not None

    def bar_closed(self, close: float, time_s: float, stops: Stops) -> None:
        self._close = close
        if not is_long(close):
            self._may_buy = True
            self._must_buy = True
        if not self.is_open:
            return
        self._high = max(self._high, close)
        level = max(self._entry.price * (1 - stops.loss), self._high * (1 - stops.trailing))
        self._may_sell |= close < level * (1 + MARGIN) or not is_long(close)
        if close < level * (1 - MARGIN) and not self.awaits_stop:
            self._stop_due_s = time_s

    def came_up(self, time_s: float) -> None:
        """Record that the swarm was started, or that the exchange became reachable again."""
        if self.awaits_stop:
            self._stop_due_s = time_s

    def flatten_requested(self) -> None:
        self._may_sell = True
        self._may_buy = True

    def traded_by_hand(self, change: Decimal) -> None:
        self._traded_by_hand += change

    def swept(self, amount: Decimal) -> None:
        self.owned -= amount

    def check_fill(self, fill: Fill) -> None:
        """Check that a fill of one of the swarm's orders was allowed, and add it to the position."""
        self.fills.append(fill)
        if fill.change > 0:
            self._check_purchase(fill)
        else:
            self._check_sale(fill)

    def _check_purchase(self, fill: Fill) -> None:
        if fill.order_id != self._entry.order_id:
            assert is_long(self._close), f"bought without a signal: {fill}"
            assert not self.is_open, f"bought twice: {fill}, on top of {self.owned}"
            assert self._may_buy, f"bought again on the same signal: {fill}"
            self._entry = fill
            self._high = fill.price
            self._may_buy = False
            self._must_buy = False
            self._may_sell = False
        self.owned += fill.change
        assert float(self.owned) * fill.price < self._value_max, f"{self.owned} is more than one position"

    def _check_sale(self, fill: Fill) -> None:
        assert self._may_sell, f"sold without a reason: {fill}"
        self.owned += fill.change
        assert self._sellable > -LOT, f"{-self.owned} of what was kept aside was sold"
        if self._stop_due_s is not None and not self.is_open:
            delay_s = fill.time_s - self._stop_due_s
            assert delay_s <= SALE_S_MAX, f"the stop sold only after {delay_s:.0f} s"
            self.stop_delays_s.append(delay_s)
            self._stop_due_s = None

    @property
    def has_followed_signal(self) -> bool:
        if is_long(self._close):
            return not self._must_buy
        return not self.is_open

    def check_books(self, booked: Decimal) -> None:
        assert abs(booked - self._sellable) < LOT, f"the account has {self.owned}, but the books have {booked}"
