"""Turns fills into round trips. The backtest, `pnl`, the report and the monitor all count trades here.

A round trip is one position from its entry to its exit, however many orders and fills that took. Amounts are in units
and in the quote currency, not in lots and ticks, because those differ between the sessions of one bot.

- A trip ends when what is left is too small to sell. That *rest* passes to the next trip at its cost. If it is sold
  after all, it counts for the trip that left it.
- A fill that reverses a position is shared between the two trips by quantity.
- Coins that arrive or leave without an order are bought or sold at the price at which the books valued them. So once
  everything is sold, the trips add up to the profit. A position that exists at the start is such a transfer.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from math import ceil, log10
from typing import Final

import msgspec

from core.model.closed_trades import TRANSFER_REASON
from core.model.text.plain_text import Cell

ROUND_TRIP_COLUMNS: Final = (
    *("instrument", "side", "entry_time", "exit_time", "exit_reason", "bars"),
    *("quantity", "entry_price", "exit_price", "fees", "profit", "return"),
)

_DIGITS: Final = 12
"""Significant digits of a sum that are safe from floating-point error."""
_NOISE: Final = 10.0**-_DIGITS


class TripFill(msgspec.Struct, gc=False):
    """A fill, or a transfer of coins."""

    symbol: str
    time_ns: int
    bar: int
    """The number of the bar. Only the difference between an exit's and its entry's is used."""
    quantity: float
    """Positive for a purchase, and negative for a sale."""
    price: float
    fee: float
    reason: str
    """A result of `reason_word`, or `TRANSFER_REASON`."""
    sellable_min: float
    """The smallest quantity that an order could sell at that time."""


class RoundTrip(msgspec.Struct, gc=False):
    """A closed position. The values are the sums of quantity times price."""

    symbol: str
    side: int
    """1 for long, -1 for short."""
    entry_ns: int
    exit_ns: int
    exit_reason: str
    bars: int
    quantity: float
    entry_value: float
    exit_value: float
    fees: float

    @property
    def profit(self) -> float:
        """The profit after fees."""
        profit = self.side * (self.exit_value - self.entry_value) - self.fees
        return profit if abs(profit) > _NOISE * self.entry_value else 0.0

    def row(self, time_text: Callable[[int], str]) -> tuple[Cell, ...]:
        """Return the values of `ROUND_TRIP_COLUMNS`. `time_text` formats a Unix time in nanoseconds."""
        # The profit is a difference, so it has no more exact decimals than the values have.
        profit = round(self.profit, _DIGITS + 1 - ceil(log10(self.entry_value)))
        prices = self.entry_value / self.quantity, self.exit_value / self.quantity
        amounts = self.quantity, *prices, self.fees, profit, profit / self.entry_value
        return (
            *(self.symbol, "long" if self.side > 0 else "short"),
            *(time_text(self.entry_ns), time_text(self.exit_ns), self.exit_reason, self.bars),
            *(float(f"{amount:.{_DIGITS}g}") for amount in amounts),
        )


class _Position:
    """What is held of one symbol, with the sums of its entries and exits since the last trip ended."""

    __slots__ = ("bought", "cost", "entry_bar", "entry_fees", "entry_ns", "held", "is_open", "left_by", "side", "sold")

    def __init__(self) -> None:
        self.side = 1
        self.held = 0.0
        """The quantity, which is never negative."""
        self.is_open = False
        """False if nothing is held but a rest."""
        self.left_by: RoundTrip | None = None
        """The trip that left the rest, if any did."""
        self.entry_ns = 0
        self.entry_bar = 0
        self.bought = 0.0
        self.cost = 0.0
        self.entry_fees = 0.0
        self.sold: RoundTrip | None = None
        """The open trip's exits so far."""

    def enter(self, fill: TripFill, quantity: float, fee: float) -> None:
        """Add `quantity`, which is all or part of `fill`, to the position."""
        self.side = 1 if fill.quantity > 0.0 else -1
        self.held += quantity
        self.bought += quantity
        self.cost += quantity * fill.price
        self.entry_fees += fee
        if not self.is_open:
            is_ordered = quantity == abs(fill.quantity) and fill.reason != TRANSFER_REASON
            self.is_open = is_ordered or self._is_sellable(fill)
            self.entry_ns = fill.time_ns
            self.entry_bar = fill.bar

    def leave(self, fill: TripFill, quantity: float, fee: float) -> RoundTrip | None:
        """Take `quantity`, which is all or part of `fill`, from the position. Return the trip that this ends."""
        earlier = None if self.is_open else self.left_by
        trip = earlier or self.sold or RoundTrip(fill.symbol, self.side, 0, 0, "", 0, 0.0, 0.0, 0.0, 0.0)
        trip.exit_value += quantity * fill.price
        trip.fees += fee
        self.held -= quantity
        if self.held <= _NOISE * self.bought:
            self.held = 0.0
        elif self.is_open and self._is_sellable(fill):
            self.sold = trip
            return None
        self._charge_entries(trip)
        self.sold = None
        self.is_open = False
        self.left_by = trip if self.held else None
        if earlier is not None:
            return None
        trip.entry_ns = self.entry_ns
        trip.exit_ns = fill.time_ns
        trip.exit_reason = fill.reason
        trip.bars = fill.bar - self.entry_bar
        return trip

    def _is_sellable(self, fill: TripFill) -> bool:
        return self.held + _NOISE * self.bought >= fill.sellable_min

    def _charge_entries(self, trip: RoundTrip) -> None:
        """Move the entries to `trip`, except the share that is still held."""
        kept = self.held / self.bought
        trip.quantity += self.bought - self.held
        trip.entry_value += self.cost * (1.0 - kept)
        trip.fees += self.entry_fees * (1.0 - kept)
        self.bought = self.held
        self.cost *= kept
        self.entry_fees *= kept


def round_trips(fills: Iterable[TripFill]) -> list[RoundTrip]:
    """Return the positions that `fills` closed, in the order of their exits. `fills` must be oldest first."""
    positions: defaultdict[str, _Position] = defaultdict(_Position)
    trips = []
    for fill in fills:
        quantity = abs(fill.quantity)
        if not quantity:
            continue
        position = positions[fill.symbol]
        if not position.held or position.side * fill.quantity > 0.0:
            position.enter(fill, quantity, fill.fee)
            continue
        beyond = quantity - position.held
        if beyond <= _NOISE * position.bought:
            beyond = 0.0
        fee_beyond = fill.fee * beyond / quantity
        trip = position.leave(fill, position.held if beyond else quantity, fill.fee - fee_beyond)
        if trip is not None:
            trips.append(trip)
        if beyond:
            position.enter(fill, beyond, fee_beyond)
    return trips
