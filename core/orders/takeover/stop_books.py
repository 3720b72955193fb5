"""The stop orders of a stopped session: which may still rest, and why they have fired."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from decimal import Decimal

from core.model.orders import OrderRequest
from core.model.proposals import STOP_REASONS, Reason
from core.model.state.machine import SwarmState
from core.session.store.takeover import StopSale


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenStop:
    """A stop order that is not known to have ended, independent of any session's ticks and lots."""

    symbol: str
    amount: Decimal
    trigger: Decimal
    reason: int
    request: OrderRequest
    """The order in the units of the session that left it."""


@dataclass(frozen=True, slots=True)
class EndedStop:
    """A stop order whose end a takeover has just found at the venue."""

    order: OpenStop
    sold: Decimal
    value: Decimal
    fee: Decimal
    filled_ns: int
    """The time of its last fill; 0 without one."""

    def sale(self) -> StopSale:
        """Return the sale of an order that has traded."""
        return StopSale(
            order=self.order.request.client_order_id,
            symbol=self.order.symbol,
            amount=self.sold,
            price=self.value / self.sold,
            reason=self.order.reason,
        )


class StopReasons:
    """Finds the reasons of the stops in a session's final state."""

    def __init__(self, state: SwarmState) -> None:
        self._state = state
        self._reasons = {name: each.reason for name, each in state.stops.orders.items()}

    def reason_of(self, name: str, at: int) -> int:
        """Return a stop order's `Reason`. A journal stores none, so without the log the position's levels decide."""
        if name not in self._reasons:
            levels = self._state.stop_levels(at)
            self._reasons[name] = (0 if levels is None else levels.stop_reason) or Reason.STOP_LOSS.value
        return self._reasons[name]

    def latest_firings(self) -> dict[int, int]:
        """Return the `Reason` of each firing around the last close or after it. A crash may have preceded its alert."""
        state = self._state
        recent = (at for at, loss in state.stops.losses.items() if loss.after_step >= state.decided_step[at] - 1)
        return {at: reason for at in recent if at in state.stops.fired and (reason := state.tracks.latest.stops[at])}

    def unfinished_reason(self, at: int) -> int:
        """Return the `Reason` of a fired stop that has not sold the whole position yet, or 0."""
        state = self._state
        if at not in state.stops.fired or state.is_flat(at):
            return 0
        exits = state.due_targets.exits((), state.portfolio)
        return next((each.reason for each in exits if each.instrument == at and each.reason in STOP_REASONS), 0)


def amounts_of(stops: Collection[OpenStop]) -> dict[str, Decimal]:
    """Return, by symbol, how much these orders would trade."""
    amounts: dict[str, Decimal] = {}
    for stop in stops:
        amounts[stop.symbol] = amounts.get(stop.symbol, Decimal(0)) + stop.amount
    return amounts
