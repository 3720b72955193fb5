"""Judges an account that the swarm shares with its owner, from the exchange's journal. It imports no product code.

- The swarm never sells a kept coin. Coins that arrive are kept. Coins that leave come out of the position first,
  except those that the swarm's stop order locks.
- No entry exceeds its share of the equity by more than the slippage, 1 % of that share.
- Whenever the swarm's stop order covers less than it did, an alert says why within a minute of the troubles' end.

The account has one instrument. Quantities are in lots, prices in ticks, and cash in ticks times lots.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from enum import Enum
from fractions import Fraction
from itertools import islice

from tests.support.chaos.judge import read_events
from tests.support.stops.judge import Event, Order

SLIPPAGE = 0.01


class Loss(Enum):
    """How a position has lost protection. The value has the beginnings of the kinds of alert that explain it."""

    FIRED = ("stop fired",)
    UNCOVERED = ("stop cancelled", "stop not resting", "stop lost", "stops off", "withdrawal of")


class SharedAccountJudge:
    def __init__(self, *, lot: Fraction, size: float) -> None:
        """`lot` is the number of coins in a lot, and `size` the share of the equity that an entry may take."""
        self.kept = Fraction(0)
        self.position = Fraction(0)
        self.entry_ticks = 0
        self.orders: dict[int, Order] = {}
        self.counts: Counter[str] = Counter()
        """How often each promise was put to the test."""
        self._lot = lot
        self._size = size
        self._cash = 0
        self._cash_max = 0
        """The most cash since `settle`. The swarm may not have seen the owner's latest purchase or sale."""
        self._covered = Fraction(0)
        """The lots that a stop order has covered, less those that the swarm has sold since."""
        self._has_fired = False
        self._events_read = 0

    @property
    def stop(self) -> Order | None:
        """The swarm's stop order, if one rests."""
        return next((each for each in self.open_orders() if each.is_by_swarm and each.trigger_ticks), None)

    def open_orders(self) -> list[Order]:
        return [order for order in self.orders.values() if order.ended_s is None]

    def unexplained_losses(self) -> list[Loss]:
        losses = [Loss.FIRED] if self._has_fired else []
        if self._covered - self._locked() >= 1 / self._lot:
            losses.append(Loss.UNCOVERED)
        return losses

    def alerted(self, kinds: Iterable[str]) -> None:
        """Take note of alerts that were just sent, or whose cause persists."""
        for kind in kinds:
            for loss in self.unexplained_losses():
                if not kind.startswith(loss.value):
                    continue
                self.counts[kind.partition(":")[0]] += 1
                if loss is Loss.FIRED:
                    self._has_fired = False
                else:
                    self._covered = self._locked()

    def signal_ended(self) -> None:
        """Count as kept whatever the swarm has not sold. It may have been unable to tell whose coins had left."""
        self.counts["positions left to the owner"] += self.position > 0
        self.kept += self.position
        self.position = Fraction(0)

    def settle(self) -> None:
        """Record that the swarm has had time to see everything that the owner has done."""
        self._cash_max = self._cash

    def read(self, record: bytes) -> None:
        """Judge the events that the journal has gained since the last call. Raises AssertionError."""
        for kind, time_s, values in islice(read_events(record), self._events_read, None):
            self._events_read += 1
            self._apply(kind, time_s, values)
            self._cash_max = max(self._cash_max, self._cash)
            self._covered = max(self._covered, self._locked())

    def _apply(self, kind: int, time_s: float, values: list) -> None:
        if kind == Event.OPENED:
            self._cash += values[1]
            self.kept += sum(values[2] if len(values) > 2 else ())
        elif kind == Event.CASH_MOVED:
            self._cash += values[1]
        elif kind == Event.CREDITED:
            self._moved_by_owner(Fraction(values[2], 10**8) / self._lot)
        elif kind == Event.ACCEPTED:
            number, name, _, instrument, side, _, lots, _, _, *trigger = values
            self.orders[number] = Order(number, name, instrument, side, lots, trigger[0] if trigger else 0, time_s)
        elif kind == Event.AMENDED:
            number, name, _, lots, _ = values
            self.orders[number].name = name
            self.orders[number].lots = lots
        elif kind == Event.TRADED:
            number, _, price_ticks, lots, fee, *_ = values
            self._traded(self.orders[number], lots=lots, price_ticks=price_ticks, fee=fee, time_s=time_s)
        elif kind == Event.ENDED:
            self.orders[values[0]].ended_s = time_s

    def _traded(self, order: Order, *, lots: int, price_ticks: int, fee: int, time_s: float) -> None:
        if not order.is_by_swarm:
            self._moved_by_owner(Fraction(order.side * lots))
            self.counts["trades by hand"] += 1
        elif order.side > 0:
            self._bought(order, lots, price_ticks)
        else:
            self._sold(order, lots)
        self._cash -= order.side * lots * price_ticks + fee
        order.filled_lots += lots
        if order.filled_lots == order.lots:
            order.ended_s = time_s

    def _bought(self, order: Order, lots: int, price_ticks: int) -> None:
        equity = self._cash_max + self.position * price_ticks
        self.position += lots
        self.entry_ticks = price_ticks
        share = float(self.position * price_ticks / equity)
        assert share <= self._size * (1 + SLIPPAGE), f"an entry took {share:.1%} of the equity: {order}"
        self.counts["entries"] += not order.filled_lots

    def _sold(self, order: Order, lots: int) -> None:
        self.position -= lots
        assert self.position >= 0, f"{float(-self.position * self._lot):g} kept coins were sold: {order}"
        self._covered = max(self._covered - lots, Fraction(0))
        self._has_fired |= order.trigger_ticks > 0
        self.counts["sales"] += not order.filled_lots

    def _moved_by_owner(self, lots: Fraction) -> None:
        taken = min(max(-lots, Fraction(0)), max(self.position - self._locked(), Fraction(0)))
        self.position -= taken
        self.kept += lots + taken
        self.counts["sales of the position by hand"] += taken > 0

    def _locked(self) -> Fraction:
        stop = self.stop
        return Fraction(0 if stop is None else stop.lots - stop.filled_lots)
