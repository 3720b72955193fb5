"""Describes what a reconciliation has found, for the session's events."""

from __future__ import annotations

from dataclasses import dataclass

from core.gateway.connector import VenueTrade
from core.model.orders import Order


@dataclass(frozen=True, slots=True)
class Difference:
    """A difference between the journal and the venue, and how it was resolved."""

    kind: str
    """`order`, `foreign order`, `foreign trade`, `repeated trade`, `balance` or `life cycle`."""
    subject: str
    journal: str
    venue: str
    resolution: str

    def __str__(self) -> str:
        return f"{self.kind} {self.subject}: journal {self.journal}, venue {self.venue}; {self.resolution}"


def repeated_trade(order: Order, trade: VenueTrade, owner: str) -> Difference:
    """Describe a trade that the venue reports for `order`, but that is already booked under `owner`."""
    subject = f"{trade.trade_id} of instrument {order.request.instrument}"
    venue = f"{trade.quantity_lots} lots of {order.request.client_order_id}"
    return Difference("repeated trade", subject, f"a fill of {owner}", venue, "kept with the first order")
