"""Words a notice for each order that has traded, for the setting `alert_trades`. No I/O.

The gateway reports an order's fills. The reason and the profit of an exit come from the nodes, a moment later.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

from core.model.closed_trades import ExitRow, order_key, reason_word, unpack_exits
from core.model.orders import FINAL
from core.model.records import OrderRow, SwarmSnapshot
from core.model.text.formats import format_amount
from core.model.text.plain_text import plain
from core.session.store.takeover import StopSale

BOOKING_LOOKS: Final = 3
"""Seconds with a leader after which an order that the nodes do not list as an exit counts as an entry."""
PENDING_MAX: Final = 8_192
"""Number of orders that may wait for the nodes. Beyond it, all are reported with what is known."""


class TradeNotice(NamedTuple):
    order: str
    step: int
    text: str


def stop_sale_notice(sale: StopSale) -> TradeNotice:
    text = f"sold {float(sale.amount):,.10g} {plain(sale.symbol)} at {float(sale.price):,.8g}"
    return TradeNotice(sale.order, 0, f"{text}: exit by {reason_word(sale.reason)} while the swarm was stopped")


@dataclass(slots=True)
class _Pending:
    order: OrderRow
    exit: ExitRow | None = None
    looks: int = 0

    @property
    def is_ready(self) -> bool:
        is_booked = self.exit is not None and abs(self.exit.quantity) >= self.order.filled_quantity
        return is_booked or self.looks >= BOOKING_LOOKS

    def notice(self, equity: float) -> TradeNotice:
        order = self.order
        verb = "bought" if order.side == "buy" else "sold"
        text = f"{verb} {order.filled_quantity:,.10g} {plain(order.instrument)} at {order.average_price:,.8g}"
        if self.exit is not None:
            profit = format_amount(self.exit.profit, equity, signed=True)
            text += f": exit by {reason_word(self.exit.reason)}, profit {profit} after fees"
        return TradeNotice(order.client_order_id, order.step, text)


class TradeWatch:
    """Holds the orders that have traded until the nodes have booked them."""

    def __init__(self) -> None:
        self._pending: dict[str, _Pending] = {}
        self._equity = 0.0

    def look(self, snapshot: SwarmSnapshot, changed: Iterable[OrderRow]) -> None:
        """Take the orders that have `changed` since the last call. Call it once per second."""
        self._equity = snapshot.equity
        for order in changed:
            if order.state in FINAL and order.filled_quantity:
                self._pending.setdefault(order.client_order_id, _Pending(order))
        if not self._pending or snapshot.results is None:
            return
        exits = {row.key: row for row in unpack_exits(snapshot.results.trades) or ()}
        for name, pending in self._pending.items():
            pending.exit = exits.get(order_key(name), pending.exit)
            if snapshot.leader is not None:
                pending.looks += 1

    def take(self, *, at_once: bool = False) -> list[TradeNotice]:
        """Remove and return the notices that are ready, or all if `at_once`. No notice overtakes an earlier one."""
        at_once = at_once or len(self._pending) > PENDING_MAX
        notices = []
        for name, pending in list(self._pending.items()):
            if not (at_once or pending.is_ready):
                break
            notices.append(pending.notice(self._equity))
            del self._pending[name]
        return notices
