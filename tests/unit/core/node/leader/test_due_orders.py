"""When the leader attempts an exit between two bars."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from core.model.proposals import STOP_REASONS, Reason
from core.model.state.due_order import DueOrder
from core.node.leader import due_orders
from tests.support.node_context import node_context


def test_cycles_that_each_fill_a_part_of_a_stop_do_not_postpone_its_exit(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Mock()
    monkeypatch.setattr(due_orders, "time", clock)
    monkeypatch.setattr(due_orders, "without_open_orders", lambda due, state: list(due))
    parts = Mock()
    context = node_context()
    context.state.stops.fired = {}
    context.state.decided_step.item.return_value = 0
    parts.prices.closing_ms.return_value = 0
    parts.prices.now_ms.return_value = due_orders.OUTDATED_MS
    sender = due_orders.DueSender(context, parts)

    def has_requested(now_s: float, lots: int) -> bool:
        clock.monotonic.return_value = now_s
        parts.due.allowed.return_value = [DueOrder(0, -1, lots, min(STOP_REASONS))]
        asyncio.run(sender.advance())
        return parts.orders.request_exits.called

    assert not has_requested(0.0, lots=100)
    assert not has_requested(0.9, lots=100)
    assert not has_requested(1.0, lots=99)
    assert has_requested(1.5, lots=99)


@pytest.mark.parametrize(("late_ms", "precedes"), [(500, True), (due_orders.OUTDATED_MS, False)])
def test_an_unfilled_exit_goes_before_a_waiting_bar_except_after_an_outage(late_ms: int, precedes: bool) -> None:
    parts = Mock()
    context = node_context()
    context.state.due_exits.return_value = [DueOrder(0, -1, 10, Reason.OWN)]
    context.state.generations.in_doubt = {}
    context.state.portfolio.reserved_buy.item.return_value = 0
    context.state.portfolio.reserved_sell.item.return_value = 0
    context.state.decided_step.item.return_value = 0
    parts.prices.closing_ms.return_value = 0
    parts.prices.now_ms.return_value = late_ms
    assert due_orders.DueSender(context, parts).precedes_cycle is precedes
