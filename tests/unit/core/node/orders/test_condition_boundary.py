"""No order and no cycle is counted under a condition that it did not run under."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace

from core.model.conditions import Condition
from core.model.state.entries import Applied
from core.node.orders.condition_boundary import ConditionBoundary
from core.node.orders.fill_timer import FillTimer
from tests.support.node_context import node_context
from tests.support.state.machine import committed, make_state
from tests.support.tui.fixtures import FakeSession


def test_a_change_ends_the_timing_of_earlier_orders_and_excludes_the_running_cycle() -> None:
    async def change() -> None:
        before, failed, after = FakeSession(cycles=3).snapshot().cycles
        after = replace(after, condition=Condition.REGION)
        published = []
        events = []
        state = make_state()
        fills = FillTimer(published.append, lifetime_ms=8_000, is_live=False)
        boundary = ConditionBoundary(
            node_context(state=state, event=lambda severity, text: events.append(text)), fills, None
        )
        fills.add_orders(before.step, time.perf_counter_ns(), ["open"])
        fills.add_cycle(before)
        fills.add_orders(failed.step, time.perf_counter_ns(), ["without a record"])
        state.injected.condition = Condition.REGION
        boundary.on_entry(committed(1, b""), Applied(), recovered=False)
        fills.add_cycle(after)
        assert [len(each.order_times.all_ms) for each in published] == [1, 0]
        assert fills.histogram.total_ms == 0
        assert not boundary.excludes(after)
        assert boundary.excludes(failed)
        assert events == [f"cycle {failed.cycle} ran under two conditions and is excluded from statistics"]

    asyncio.run(change())
