"""Tells a follower what the leader has sent to this gateway (`core.node.watch`)."""

from __future__ import annotations

import time
from typing import Final

from core.model.records import OrderState, VenueState
from core.model.state.order_messages import AUDITED_MAX, Audit, AuditResult
from core.orders.gateway.generations.active import ActiveGateway
from core.orders.gateway.stops.keeper import is_resting

TROUBLE_S: Final = 5.0
"""How long the gateway counts as not ready after it failed to journal orders. A leader retries every second."""
_NOT_AWAITED: Final = frozenset({OrderState.INITIALISED, OrderState.UNKNOWN})
"""States of an open order for which no leader waits."""


def audit_result(request: Audit, active: ActiveGateway, attempted: list[int]) -> AuditResult:
    """Respond to `request`. `attempted` lists the instruments whose exit needs no further attempt yet."""
    gateway = active.gateway
    is_in_trouble = time.monotonic() < active.desk.trouble_s + TROUBLE_S
    if is_in_trouble or gateway.state is not VenueState.CONNECTED:
        return AuditResult(is_ready=False)
    names = request.ids[:AUDITED_MAX]
    orders = zip(names, gateway.orders(names), strict=True)
    awaited = [each for each in gateway.open_orders() if each.state not in _NOT_AWAITED and not is_resting(each)]
    return AuditResult(
        is_ready=True,
        last_report=active.journal.last_sequence(),
        missing=[name for name, order in orders if order is None or order.state is OrderState.INITIALISED],
        working=sorted({each.request.instrument for each in awaited} | active.stops.held_up()),
        attempted=attempted,
        due_stops=active.stops.debts(),
    )
