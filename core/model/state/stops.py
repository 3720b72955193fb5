"""The stops that act within a bar: their orders, and when they have fired.

1. Every node derives the wanted stops from its positions, and reports them to the gateway.
2. The gateway signs stop orders for what f + 1 voters want and its venue can hold, and watches the other levels.
3. The leader commits those orders, and sends them back like any other decision.
4. The gateway reports a stop order's fill, or the touch of a watched level. Either *fires* the stop: the instrument
   stays flat until its signal changes, and the rest of the position is due (`core.model.state.due_targets`).

A target fires in the same way, but is sold only at its level or better, and its stop stays in force until then. On a
live market it is always watched, because the stop order locks the coins. On a recording, it takes the place of the stop
order for the one bar that reaches it (`core.node.gateways.next_bar`).

A stop order may rest for weeks. So it reserves no exposure, and is an open decision only until it is acknowledged.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from core.model.orders import OrderRequest
from core.model.proposals import Reason
from core.model.stops import Firing


class WantedStop(NamedTuple):
    """The order that would close a whole position at its stop or target, before it is fitted to the venue's rules."""

    instrument: int
    side: int
    lots: int
    reason: int
    """A `Reason`."""
    trigger_ticks: int
    is_closing: bool = False
    """Whether the position is already being closed, so that it needs an order only if that fails."""
    is_watched: bool = True
    """False while the position is being closed at any price, to which a touch would add nothing."""

    @property
    def is_target(self) -> bool:
        return self.reason == Reason.TAKE_PROFIT


class StopOrder(NamedTuple):
    request: OrderRequest
    reason: int
    """A `Reason`."""


class BarLoss(NamedTuple):
    """What an instrument's stops and transfers have cost within a bar, compared with the close of `after_step`."""

    instrument: int
    after_step: int
    quanta: int


class StopOrders:
    """The part of `SwarmState` that holds each stop order from its commit to its end."""

    def __init__(self, orders: Iterable[StopOrder] = (), fired: Iterable[Firing] = ()) -> None:
        self.orders = {each.request.client_order_id: each for each in orders}
        self.fired = {each.instrument: each for each in fired}
        """Each instrument's latest firing."""
        self.losses: dict[int, BarLoss] = {}
        """By instrument, the latest loss within a bar. The daily limit needs it if that bar begins a day."""

    def __bool__(self) -> bool:
        return bool(self.orders or self.fired or self.losses)

    def fired_after(self, report: int) -> list[Firing]:
        return [each for each in self.fired.values() if each.report > report]

    def to_bytes(self) -> bytes:
        """Encode the table for the state hash, snapshots and takeovers. An empty table has no bytes."""
        if not self:
            return b""
        parts = (list(self.orders.values()), sorted(self.fired.values()), sorted(self.losses.values()))
        return msgspec.json.encode(parts)  # An amount may exceed the 64 bits of MessagePack.

    @classmethod
    def from_bytes(cls, data: bytes) -> StopOrders:
        """Undo `to_bytes`. Raises ValueError for other bytes."""
        if not data:
            return cls()
        orders, fired, losses = msgspec.json.decode(data, type=tuple[list[StopOrder], list[Firing], list[BarLoss]])
        table = cls(orders, fired)
        table.losses = {each.instrument: each for each in losses}
        return table
