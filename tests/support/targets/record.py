"""Follows the account in the exchange's journal, and checks what must hold after each of its events."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import islice
from pathlib import Path

from core.exchanges.local.events import AccountOpened, OrderAccepted, OrderEnded, OrderReplaced, Traded
from core.exchanges.local.journal import read_events
from core.model.scale import MarketScale


@dataclass(kw_only=True)
class Order:
    name: str
    time_s: float
    instrument: int
    side: int
    coins: Decimal
    limit_price: Decimal
    is_stop: bool
    filled: Decimal = Decimal(0)
    is_open: bool = True


class Record:
    """The swarm's cash, coins and orders. Only the swarm trades, so the owner's coins are those it did not buy."""

    def __init__(self, journal: Path, scale: MarketScale) -> None:
        self._journal = journal
        self._scale = scale
        self._events_read = 0
        self.cash = Decimal(0)
        self.owned = [Decimal(0)] * len(scale.instruments)
        self.orders: dict[int, Order] = {}

    def read(self) -> Record:
        """Apply the journal's new events. Raises AssertionError for a repeated order, or an offer of kept coins."""
        for event in islice(read_events(self._journal), self._events_read, None):
            self._events_read += 1
            match event:
                case AccountOpened():
                    self.cash = event.cash_quanta * self._scale.quantum.step
                case OrderAccepted():
                    self._accept(event)
                case Traded():
                    self._trade(event)
                case OrderEnded():
                    self.orders[event.order_id].is_open = False
                case OrderReplaced():
                    order = self.orders[event.order_id]
                    order.coins = event.quantity_lots * self._scale.lots[order.instrument].step
        return self

    def since(self, time_s: float) -> Sequence[Order]:
        return [order for order in self.orders.values() if order.time_s >= time_s]

    def resting_stops(self) -> list[int]:
        """Return the instruments that have a stop order."""
        return sorted(order.instrument for order in self.orders.values() if order.is_stop and order.is_open)

    def _accept(self, event: OrderAccepted) -> None:
        at = event.instrument
        order = Order(
            name=event.client_order_id,
            time_s=event.time_ms / 1e3,
            instrument=at,
            side=event.side,
            coins=event.quantity_lots * self._scale.lots[at].step,
            limit_price=event.price_ticks * self._scale.ticks[at].step,
            is_stop=event.trigger_ticks > 0,
        )
        assert all(each.name != order.name for each in self.orders.values()), f"{order} arrived twice"
        self.orders[event.order_id] = order
        sales = (each for each in self.orders.values() if each.instrument == at and each.side < 0 and each.is_open)
        offered = sum(each.coins - each.filled for each in sales)
        assert offered <= self.owned[at], f"{order} offers kept coins: the swarm owns only {self.owned[at]}"

    def _trade(self, event: Traded) -> None:
        order = self.orders[event.order_id]
        at = order.instrument
        coins = event.quantity_lots * self._scale.lots[at].step
        order.filled += coins
        order.is_open = order.filled < order.coins
        self.owned[at] += order.side * coins - Decimal(event.commission_e8).scaleb(-8)
        value_quanta = event.quantity_lots * event.price_ticks
        self.cash -= (order.side * value_quanta + event.fee_quanta) * self._scale.quantum.step
