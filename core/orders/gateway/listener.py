"""The one way by which an `OrderGateway` and its parts report what they learn."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from core.exchanges.connectors.connector import Answer, VenueTrade
from core.model.orders import Order, OrderRequest
from core.model.orders.reports import ExecutionReport
from core.model.records import VenueState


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


class GatewayListener(Protocol):
    """Receives what the gateway learns. Every call is synchronous, and no method may raise."""

    def reported(self, report: ExecutionReport) -> None:
        """Receive each execution report once it is in the journal, in sequence."""

    def answered(self, request: OrderRequest, sent_ns: int, answer: Answer) -> None:
        """Receive an order's send time (`perf_counter_ns`) and the venue's response, before that is journalled."""

    def venue_changed(self, state: VenueState, reason: str) -> None: ...

    def rules_changed(self) -> None:
        """Learn that `RulesWatch.current` has changed."""

    def found_difference(self, difference: Difference) -> None: ...

    def fill_not_booked(self, order: Order) -> None:
        """Receive an open order whose fill has the trade id of another order's. The ledger is in mid-update."""

    def warning(self, text: str) -> None: ...

    def error(self, text: str) -> None: ...
