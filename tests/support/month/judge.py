"""Judges one position from the exchange's prices, fills and stop orders. It imports nothing from the product.

A seed fails if:

- a passed stop has not sold within a minute of the swarm's start, the link's return or the close, whichever is last;
- a signal is bought twice or not at all, a position is sold without a reason, or something kept aside is sold;
- a position in the books differs from the account by a lot or more, or the cash differs before an incident;
- 5 s after a bar is settled, a position that can have a stop order lacks one of the right size and level;
- two stop orders of one asset rest together, or an outage, a halt or a restart cancels one.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from statistics import fmean

LOT = Decimal(1)
"""Commissions leave fractions of a lot in the account, which no order can sell."""
MARGIN = 0.002
"""A price this near to a stop may or may not trigger it, because the entry price is rounded."""
TRIGGER_TOLERANCE = 0.02
"""A trigger is rounded down to a tick of 0.01, and a new session rounds the entry price too."""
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


@dataclass(frozen=True)
class StopOrder:
    order_id: int
    quantity: Decimal
    trigger: float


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
        self._entry_id = -1
        self._entry_price = 0.0
        self._high = 0.0
        """The highest close since the entry."""
        self._stops: Stops | None = None
        """The distances at the last close."""
        self._floor = 0.0
        """The level before an edit changed the distances. An open position's stop only tightens."""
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

    def level(self, stops: Stops) -> float:
        best = max(self._entry_price, self._high)
        return max(self._entry_price * (1 - stops.loss), best * (1 - stops.trailing), self._floor)

    def bar_closed(self, close: float, time_s: float, stops: Stops) -> None:
        self._close = close
        earlier = self._stops or stops
        self._stops = stops
        if not is_long(close):
            self._may_buy = True
            self._must_buy = True
        if not self.is_open:
            return
        self._high = max(self._high, close)
        if earlier != stops:
            self._floor = self.level(earlier)
        self._may_sell |= not is_long(close)
        self.price_reached(close, time_s, stops)

    def price_reached(self, price: float, time_s: float, stops: Stops) -> None:
        """Record a price on which the stop of the open position must act."""
        level = self.level(stops)
        self._may_sell |= price < level * (1 + MARGIN)
        if price < level * (1 - MARGIN) and not self.awaits_stop:
            self._stop_due_s = time_s

    def came_up(self, time_s: float) -> None:
        """Record that the swarm was started, or that the exchange became reachable again."""
        if self.awaits_stop:
            self._stop_due_s = time_s

    def flatten_requested(self) -> None:
        self._may_sell = True
        self._may_buy = True

    def traded_by_hand(self, change: Decimal, locked: Decimal) -> None:
        """Record the owner's trade. A sale takes the position first, apart from what its stop order has `locked`."""
        taken = max(0, min(-change, self.owned - locked))
        self.owned -= taken
        self._traded_by_hand += change + taken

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
        if fill.order_id != self._entry_id:
            assert is_long(self._close), f"bought without a signal: {fill}"
            assert not self.is_open, f"bought twice: {fill}, on top of {self.owned}"
            assert self._may_buy, f"bought again on the same signal: {fill}"
            self._entry_id = fill.order_id
            self._high = 0.0
            self._floor = 0.0
            self._may_buy = False
            self._must_buy = False
            self._may_sell = False
        parts = [each for each in self.fills if each.order_id == fill.order_id]
        self._entry_price = fmean([each.price for each in parts], [float(each.change) for each in parts])
        self.owned += fill.change
        assert float(self.owned) * fill.price < self._value_max, f"{self.owned} is more than one position"

    def _check_sale(self, fill: Fill) -> None:
        assert self._may_sell, f"sold without a reason: {fill}"
        self.owned += fill.change
        assert self._sellable > -LOT, f"{-self.owned} of what was kept aside was sold"
        if self._stop_due_s is not None and not self.is_open:
            delay_s = max(0.0, fill.time_s - self._stop_due_s)  # The exchange's times are in whole milliseconds.
            assert delay_s <= SALE_S_MAX, f"the stop sold only after {delay_s:.0f} s"
            self.stop_delays_s.append(delay_s)
            self._stop_due_s = None

    @property
    def has_followed_signal(self) -> bool:
        if is_long(self._close):
            return not self._must_buy
        return not self.is_open

    def check_stop_orders(self, resting: Sequence[StopOrder]) -> None:
        """Check what must hold at every moment, even while a stop is being replaced."""
        assert len(resting) <= 1, f"several stops rest together: {resting}"
        for order in resting:
            assert order.quantity - self._sellable < LOT, f"{order} would sell more than {self.owned}"

    def is_protected_by(self, order: StopOrder, stops: Stops) -> bool:
        return self.is_position(order.quantity) and abs(order.trigger - self.level(stops)) <= TRIGGER_TOLERANCE

    def is_position(self, quantity: Decimal) -> bool:
        return abs(quantity - self._sellable) < LOT
