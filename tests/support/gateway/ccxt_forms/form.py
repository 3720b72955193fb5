"""An account's orders, fills and balances, and the base class that writes them in one exchange's form.

A `Decimal` in a message is sent as a JSON string.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

MS = 1_700_000_000_000
Row = dict[str, Any]


def iso(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms / 1e3, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


@dataclass(eq=False)
class Order:
    """An order in `base`/USDT."""

    number: int
    client_id: str
    side: str = "buy"
    quantity: Decimal = Decimal("0.01")
    price: Decimal = Decimal(100)
    base: str = "BTC"
    fills: list[Fill] = field(default_factory=list)
    status: str = ""
    """The exchange's status; if empty, it follows from the fills."""
    is_open: bool = True
    is_stop: bool = False
    """Whether it is a stop-market order, with `price` as its trigger."""

    @property
    def filled(self) -> Decimal:
        return sum((fill.quantity for fill in self.fills), Decimal())

    @property
    def left(self) -> Decimal:
        return self.quantity - self.filled

    @property
    def value(self) -> Decimal:
        return sum((fill.value for fill in self.fills), Decimal())


@dataclass
class Fill:
    order: Order
    number: int
    quantity: Decimal
    price: Decimal
    fee: Decimal
    fee_asset: str
    ms: int
    is_settled: bool = True

    @property
    def value(self) -> Decimal:
        return self.quantity * self.price


@dataclass
class Holding:
    asset: str
    total: Decimal
    locked: Decimal

    @property
    def free(self) -> Decimal:
        return self.total - self.locked


@dataclass
class Selection:
    """What a request selects from the account. Orders and trades are in the exchange's form, newest first."""

    fields: dict[str, str]
    open: list[Row]
    ended: list[Row]
    trades: list[Row]
    holdings: list[Holding]
    cursor: str = ""
    """What selects the next page of trades; empty if there is none."""

    @property
    def order(self) -> Row:
        (order,) = self.open + self.ended
        return order


class Form(ABC):
    """How one exchange writes its messages."""

    market = "{}USDT"
    """The market id, with a gap for the base asset."""
    order_id_form = "{}"
    places: tuple[str, ...]
    """The ends of the paths to which an order is posted."""
    client_id_field: str
    """The name, or the end of the name, of the fields in which requests carry a client order id."""
    quantity_field: str
    progress: tuple[str, str, str]
    """The statuses of an unfilled, a partly filled and a filled order."""
    ends: tuple[str, ...]
    """The other final statuses. The first follows a cancel."""
    partial_end = ""
    """The final status of a partly filled order, if it is not `ends[0]`."""
    waits: tuple[str, ...] = ()
    """The other statuses of an open order."""
    fee_assets: tuple[str, ...] = ("USDT",)
    """The assets in which a purchase may pay its commission."""
    ends_by_status = True
    """False if a flag or a list shows that an order has ended, so that no final status can be unknown."""
    stop_type: tuple[str, str] | None = None
    """The field and the value that make an order a stop-market order."""

    def counted(self, path: str) -> int:
        """Return by how much a request raises the API key's counter, which only Kraken has."""
        return 0

    def market_id(self, base: str = "BTC") -> str:
        name = self.market.format(base)
        return name.lower() if self.market.islower() else name

    def order_id(self, order: Order) -> str:
        return self.order_id_form.format(order.number)

    def status(self, order: Order) -> str:
        unfilled, partly_filled, filled = self.progress
        if order.status:
            return order.status
        if not order.fills:
            return unfilled
        return partly_filled if order.left else filled

    @abstractmethod
    def order(self, order: Order) -> Row: ...

    @abstractmethod
    def trade(self, fill: Fill) -> Row: ...

    @abstractmethod
    def placed(self, order: Order) -> Any:
        """Return the response to a new order."""

    @abstractmethod
    def respond(self, path: str, found: Selection) -> Any:
        """Return the response to any other request, or None if the path is unknown."""

    def envelope(self, result: Any) -> Any:
        return result

    @abstractmethod
    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        """Return the stream's messages for an order that is new, has a new status, or has just traded `fill`."""
