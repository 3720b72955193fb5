"""The orders of a backtest and of a swarm's venue, in one form that can be compared."""

from __future__ import annotations

from collections import Counter
from itertools import groupby
from operator import itemgetter
from typing import Any

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import FillRule
from core.commands.backtest.period import Period
from core.exchanges.local.events import OrderAccepted, StepAdvanced, Traded
from core.exchanges.local.journal import journal_path, read_events
from core.model.proposals import Reason
from core.session.settings import load_settings
from core.session.store import Session

TERMS = ("step", "instrument", "side", "quantity_lots", "limit_ticks", "filled_lots", "value_quanta", "fee_quanta")

Orders = list[tuple[int, ...]]
_DECISION = itemgetter(0, 1, 2, 4)


def backtest_orders(settings: dict[str, Any], steps: int, *, has_stops: bool) -> Orders:
    backtester = Backtester(load_settings(**settings), FillRule.CLOSE)
    layout = backtester.data.layout
    stop_row = min(layout.steps_total, layout.first_trading_row + steps + 2)  # The last bar closes all positions.
    orders = backtester.run(Period(layout.first_trading_row, stop_row)).orders
    is_stop_order = orders["limit_ticks"] == 0
    orders = orders.copy()
    orders["step"][is_stop_order] = orders["fill_step"][is_stop_order]
    orders = orders[orders["step"] < steps]
    assert (Reason.TRAILING_STOP in orders["reason"]) is has_stops
    return _with_slices_joined(orders[list(TERMS)].tolist())


def _with_slices_joined(orders: Orders) -> Orders:
    """Join the orders into which `order_notional_max` has split a reduction. On a recording, a swarm sends one."""
    joined = []
    for (step, at, side, limit_ticks), slices in groupby(sorted(orders, key=_DECISION), _DECISION):
        amounts = [(lots, *filled) for _, _, _, lots, _, *filled in slices]
        lots, *filled = map(sum, zip(*amounts, strict=True))
        joined.append((step, at, side, lots, limit_ticks, *filled))
    return sorted(joined)


def venue_orders(session: Session) -> Orders:
    """Return the orders as the venue recorded them, with the sums of their fills.

    A stop order counts at the step of its fill, and not at all without one.
    """
    events = list(read_events(journal_path(session.folder("venue"))))
    lots, value, fees = Counter[int](), Counter[int](), Counter[int]()
    fill_steps: dict[int, int] = {}
    step = 0
    for event in events:
        if isinstance(event, StepAdvanced):
            step = event.step
        elif isinstance(event, Traded):
            fill_steps[event.order_id] = step
            lots[event.order_id] += event.quantity_lots
            value[event.order_id] += event.quantity_lots * event.price_ticks
            fees[event.order_id] += event.fee_quanta
    return sorted(
        (
            fill_steps.get(order.order_id, order.step),
            *(order.instrument, order.side, order.quantity_lots, order.price_ticks),
            *(sums[order.order_id] for sums in (lots, value, fees)),
        )
        for order in events
        if isinstance(order, OrderAccepted) and (lots[order.order_id] or not order.trigger_ticks)
    )
