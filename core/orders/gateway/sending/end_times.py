"""Remembers when orders ended, so that the leader can time them to the fill however late it gets the report."""

from __future__ import annotations

import time
from collections import OrderedDict
from collections.abc import Sequence
from typing import Final

from core.model.orders import Order
from core.model.orders.ends import Cause, cause_of, is_withdrawn, was_overtaken_by_stop, was_too_late, was_unaffordable
from core.model.records import OrderState
from core.model.state.order_messages import OrderEnd, OrderEnds

STEPS_KEPT: Final = 1_024


class EndTimes:
    """Keeps the `perf_counter_ns` of each recent step's first request, and of the ends that are not reported yet."""

    def __init__(self) -> None:
        self._steps: OrderedDict[int, tuple[int, dict[str, int]]] = OrderedDict()

    def requested(self, step: int, received_ns: int) -> None:
        if step in self._steps:
            return
        self._steps[step] = (received_ns, {})
        if len(self._steps) > STEPS_KEPT:
            self._steps.popitem(last=False)

    def ended(self, step: int, name: str) -> None:
        """Note that an order has ended. The first call counts: the venue's response arrives before it is journalled."""
        if step in self._steps:
            _, ended_ns = self._steps[step]
            ended_ns.setdefault(name, time.perf_counter_ns())

    def report(self, orders: Sequence[Order], round_trip_ms: float | None) -> OrderEnds:
        """Describe the ends of at least one order. An end whose time is no longer known is reported as just now."""
        now_ns = time.perf_counter_ns()
        unknown: tuple[int, dict[str, int]] = (now_ns, {})
        ages_us = []
        for order in orders:
            _, ended_ns = self._steps.get(order.request.step, unknown)
            ages_us.append((now_ns - ended_ns.pop(order.request.client_order_id, now_ns)) // 1_000)
        requested_ns, _ = self._steps.get(orders[0].request.step, unknown)
        return OrderEnds(
            kinds=[_kind_of_end(order) for order in orders],
            ages_us=ages_us,
            request_age_us=(now_ns - requested_ns) // 1_000,
            sent_ns=time.time_ns(),
            round_trip_ms=round_trip_ms,
        )


def _kind_of_end(order: Order) -> OrderEnd:
    if order.cumulative_quantity:
        return OrderEnd.FILLED
    if order.state is OrderState.DENIED and was_too_late(order.reason):
        return OrderEnd.EXPIRED
    was_withheld = is_withdrawn(order.reason) or was_unaffordable(order.reason) or was_overtaken_by_stop(order.reason)
    if order.state is OrderState.DENIED or was_withheld:
        return OrderEnd.DENIED
    if cause_of(order.reason) is Cause.NEVER_REACHED:
        return OrderEnd.EXPIRED
    return OrderEnd.UNFILLED
