"""Checks the promises about the stops of long positions against the exchange's journal, event by event.

This module imports nothing from the product. Quantities are in lots, prices in ticks, and cash in ticks times lots.

- The swarm's open sales, including its stop, never exceed its position. So the owner's coins are never offered.
- An instrument never has two stop orders.
- A stop is cancelled only to make room for a different sale or stop within a second, or because somebody withdrew it.
- After a stop has fired, the whole position is closed, and nothing is bought until the signal has changed.

The journal does not show signals, commands or quotes. A test reports those to the `Position`, after `StopJudge.read`.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from decimal import Decimal
from enum import IntEnum
from fractions import Fraction
from itertools import islice

from tests.support.chaos.judge import read_events

GAP_S_MAX = 1.0
"""The time within which the order that a cancel made room for must arrive."""
_STOP_PREFIX = "ts-"
_SWARM_PREFIXES = ("tt-", _STOP_PREFIX)
_E8 = 10**8


class Event(IntEnum):
    OPENED = 0
    ACCEPTED = 2
    TRADED = 3
    ENDED = 4
    AMENDED = 5
    CREDITED = 6
    CASH_MOVED = 7


@dataclass
class Order:
    number: int
    name: str
    instrument: int
    side: int
    lots: int
    trigger_ticks: int
    placed_s: float
    filled_lots: int = 0
    ended_s: float | None = None
    is_cancelled: bool = False

    @property
    def is_by_swarm(self) -> bool:
        return self.name.startswith(_SWARM_PREFIXES)


class Position:
    """The swarm's position and orders in one instrument. Each method raises AssertionError for a broken promise."""

    def __init__(self) -> None:
        self.balance = Fraction(0)
        """All coins in the account."""
        self.owned = Fraction(0)
        """The swarm's part of the balance. Withdrawals and sales by hand take it first, unless its stop locks it,
        or the owner's order is older than the position."""
        self._entered_s = 0.0
        self.orders: list[Order] = []
        """The swarm's orders, oldest first."""
        self._has_fired = False
        self._may_be_cancelled: Order | None = None
        self._awaits_successor: Order | None = None

    @property
    def open_sales(self) -> list[Order]:
        return [order for order in self.orders if order.side < 0 and order.ended_s is None]

    @property
    def stop(self) -> Order | None:
        """The stop order that rests now."""
        return next((order for order in self.open_sales if order.trigger_ticks), None)

    def allow_cancel(self) -> None:
        """Let the resting stop go without a successor, because the strategy, an operator or the owner withdraws it."""
        self._may_be_cancelled = self.stop

    def level_touched(self) -> None:
        """Record that a watched stop must fire."""
        self._has_fired = True

    def signal_changed(self) -> None:
        self._has_fired = False

    def accepted(self, order: Order) -> None:
        assert order.name.startswith(_STOP_PREFIX) == (order.trigger_ticks > 0), f"id and trigger disagree: {order}"
        if order.side > 0:
            assert not self._has_fired, f"bought again on the same signal: {order}"
        else:
            assert not (order.trigger_ticks and self.stop), f"two stops at once: {self.stop} and {order}"
            self._check_successor(order)
        self.orders.append(order)
        self._check_offers()

    def traded(self, order: Order, change: Fraction) -> None:
        if order.is_by_swarm:
            if self.owned < 1:
                self._entered_s = order.placed_s
            self.owned += change
            self.balance += change
            self._has_fired |= order.trigger_ticks > 0
        elif order.placed_s < self._entered_s:
            self.balance += change
            self.owned = min(self.owned, self.balance)
        else:
            self.moved(change)

    def moved(self, change: Fraction) -> None:
        self.balance += change
        if change < 0:
            locked = sum(order.lots - order.filled_lots for order in self.open_sales)
            self.owned = min(self.owned, self.balance, max(self.owned + change, locked))

    def stop_cancelled(self, order: Order) -> None:
        if order is not self._may_be_cancelled:
            self._awaits_successor = order

    def check_settled(self, order_lots: int = 1) -> None:
        """Check what must hold once the swarm has had time to act. `order_lots` is the smallest possible sale."""
        assert self._awaits_successor is None, f"cancelled without a reason: {self._awaits_successor}"
        assert not self._has_fired or self.owned < order_lots, f"{self.owned} lots are left after the stop fired"

    def _check_offers(self) -> None:
        offered = sum(order.lots - order.filled_lots for order in self.open_sales)
        assert offered <= self.owned, f"offered {offered} lots of a position of {self.owned}: {self.open_sales}"

    def _check_successor(self, order: Order) -> None:
        cancelled = self._awaits_successor
        if cancelled is None:
            return
        self._awaits_successor = None
        assert order.placed_s - cancelled.ended_s <= GAP_S_MAX, f"cancelled without a reason: {cancelled}"
        is_same = (order.lots, order.trigger_ticks) == (cancelled.lots, cancelled.trigger_ticks)
        assert not is_same, f"cancelled only to be placed again: {cancelled}"


class StopJudge:
    """Follows one account. All coins that it has at first are the owner's."""

    def __init__(self, lot: Decimal = Decimal(1)) -> None:
        """`lot` is the number of coins in one lot of any instrument."""
        self._lot = Fraction(lot)
        self.positions: defaultdict[int, Position] = defaultdict(Position)
        """By the exchange's index of the instrument."""
        self.cash = 0
        self._orders: dict[int, Order] = {}
        self._bytes_read = 0
        self._events_read = 0

    def read(self, record: bytes) -> None:
        """Judge the events that the journal has gained since the last call. Raises AssertionError."""
        if len(record) == self._bytes_read:
            return
        self._bytes_read = len(record)
        for kind, time_s, values in islice(read_events(record), self._events_read, None):
            self._events_read += 1
            self._apply(kind, time_s, values)

    def _apply(self, kind: int, time_s: float, values: list) -> None:
        if kind == Event.OPENED:
            self.cash += values[1]
            for instrument, lots in enumerate(values[2] if len(values) > 2 else ()):
                self.positions[instrument].moved(Fraction(lots))
        elif kind == Event.CASH_MOVED:
            self.cash += values[1]
        elif kind == Event.CREDITED:
            self.positions[values[1]].moved(self._lots_of(values[2]))
        elif kind == Event.ACCEPTED:
            self._accepted(time_s, values)
        elif kind == Event.TRADED:
            self._traded(time_s, values)
        elif kind == Event.AMENDED:
            self._amended(values)
        elif kind == Event.ENDED:
            order = self._orders[values[0]]
            order.ended_s = time_s
            order.is_cancelled = values[1] == "CANCELED"
            if order.is_cancelled and order.is_by_swarm and order.trigger_ticks:
                self.positions[order.instrument].stop_cancelled(order)

    def _accepted(self, time_s: float, values: list) -> None:
        number, name, _, instrument, side, _, lots, _, _, *trigger = values
        order = Order(
            number=number,
            name=name,
            instrument=instrument,
            side=side,
            lots=lots,
            trigger_ticks=trigger[0] if trigger else 0,
            placed_s=time_s,
        )
        self._orders[number] = order
        if order.is_by_swarm:
            self.positions[instrument].accepted(order)

    def _amended(self, values: list) -> None:
        number, name, _, lots, _ = values
        order = self._orders[number]
        was_by_swarm = order.is_by_swarm
        order.name = name
        order.lots = lots
        if was_by_swarm and not order.is_by_swarm:  # The owner's amendment makes it the owner's order.
            self.positions[order.instrument].orders.remove(order)

    def _traded(self, time_s: float, values: list) -> None:
        number, _, price_ticks, lots, fee, _, commission_e8, commission_asset = values
        order = self._orders[number]
        order.filled_lots += lots
        if order.filled_lots == order.lots:
            order.ended_s = time_s
        self.cash -= order.side * lots * price_ticks + fee
        change = Fraction(order.side * lots)
        if commission_asset == order.instrument:
            change -= self._lots_of(commission_e8)
        self.positions[order.instrument].traded(order, change)

    def _lots_of(self, amount_e8: int) -> Fraction:
        return Fraction(amount_e8, _E8) / self._lot
