"""The due orders (`core.model.state.due_targets`) that this node's own risk checks still allow."""

from __future__ import annotations

from core.model.state.due_order import DueOrder
from core.model.state.machine import SwarmState
from core.strategy.trader import Trader


class DueOrders:
    """Leaves out the entries once the daily loss limit is reached, as by a stop. The log does not hold that limit."""

    def __init__(self, state: SwarmState, trader: Trader) -> None:
        self._state = state
        self._trader = trader

    def allowed(self) -> list[DueOrder]:
        orders = self._state.due_orders()
        if any(each.entry for each in orders) and self._trader.has_reached_daily_loss:
            return [each for each in orders if each.entry is None]
        return orders
