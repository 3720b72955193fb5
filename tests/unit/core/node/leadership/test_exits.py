"""When the leader attempts an exit between two bars."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from core.model.proposals import STOP_REASONS
from core.node.leadership import exits
from core.state.exits import DueExit


def test_cycles_that_each_fill_a_part_of_a_stop_do_not_postpone_its_exit(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Mock()
    monkeypatch.setattr(exits, "time", clock)
    monkeypatch.setattr(exits, "without_open_orders", lambda due, portfolio: list(due))
    parts = Mock()
    parts.state.stops.fired = {}
    parts.state.decided_step.item.return_value = 0
    parts.prices.now_ms.return_value = parts.prices.closing_ms.return_value = 0  # A newer bar has closed.
    sender = exits.ExitSender(parts)

    def has_requested(now_s: float, lots: int) -> bool:
        clock.monotonic.return_value = now_s
        parts.state.due_exits.return_value = [DueExit(0, -1, lots, min(STOP_REASONS))]
        asyncio.run(sender.advance())
        return parts.orders.request_exits.called

    assert not has_requested(0.0, lots=100)
    assert not has_requested(0.9, lots=100)
    assert not has_requested(1.0, lots=99)
    assert has_requested(1.5, lots=99)
