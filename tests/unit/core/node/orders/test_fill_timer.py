"""Each record is published once, in order, with the times of its own orders."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace

import pytest

from core.model.order_times import OrderTimes
from core.model.state.order_messages import Closed, OrderEnd, OrderEnds
from core.node.orders import fill_timer
from core.node.orders.fill_timer import FillTimer
from tests.support.tui.fixtures import FakeSession

pytestmark = pytest.mark.virtual

CYCLE = replace(FakeSession(cycles=1).cycles[0], order_times=None)


def published(scenario, is_live=False):
    records = []
    asyncio.run(scenario(FillTimer(records.append, lifetime_ms=8_000, is_live=is_live)))
    return records


def cycle(timer, step, *names, **fields):
    if names:
        timer.add_orders(step, time.perf_counter_ns(), names)
    timer.add_cycle(replace(CYCLE, step=step, **fields))


def rounded(times):
    each = (times.filled_ms, times.unfilled_ms, times.expired_ms, times.waiting_ms)
    return OrderTimes(*(tuple(map(round, values)) for values in each))


def just_filled(*names):
    count = len(names)
    ends = OrderEnds([OrderEnd.FILLED] * count, [0] * count, 10_000, time.time_ns(), None)
    return Closed(list(names), ["filled"] * count, ends)


@pytest.mark.parametrize("skew_s", [0, -5, 5])
def test_the_time_ends_at_the_gateway_whatever_its_clock_shows(skew_s):
    async def scenario(timer):
        cycle(timer, 1, "a", "b", "c", "d")
        await asyncio.sleep(0.14)  # 40 ms to the gateway, and 100 ms there
        kinds = [OrderEnd.FILLED, OrderEnd.UNFILLED, OrderEnd.EXPIRED, OrderEnd.DENIED]
        ends = OrderEnds(kinds, [30_000, 0, 0, 0], 100_000, time.time_ns() + skew_s * 10**9, 70.0)
        await asyncio.sleep(0.04)
        timer.closed(Closed(list("abcd"), ["filled", "rejected", "expired", "denied"], ends))

    (record,) = published(scenario)
    assert rounded(record.order_times) == OrderTimes((110,), (140,), (8_000,))


def test_records_keep_their_order_and_an_order_without_an_end_counts_as_waiting():
    async def scenario(timer):
        cycle(timer, 1, "a")
        cycle(timer, 2, "b")
        cycle(timer, 3)
        await asyncio.sleep(0.01)
        timer.closed(just_filled("b"))
        await asyncio.sleep(10)
        timer.closed(just_filled("a"))

    times = [rounded(record.order_times) for record in published(scenario)]
    assert times == [OrderTimes(waiting_ms=(9_000,)), OrderTimes((10,)), OrderTimes()]


def test_the_orders_of_a_failed_cycle_count_with_the_next_and_those_of_a_profiled_cycle_do_not():
    async def scenario(timer):
        timer.add_orders(1, time.perf_counter_ns(), ["failed"])
        timer.give_up_all()
        timer.add_orders(2, time.perf_counter_ns(), ["profiled"])
        timer.discard(2)
        cycle(timer, 3)

    (record,) = published(scenario)
    assert record.order_times == OrderTimes(waiting_ms=(8_000,))


def test_a_live_order_is_timed_from_the_close_if_that_is_known():
    async def scenario(timer):
        cycle(timer, 1, "a", bars_ms=25.0)
        cycle(timer, 2, "b")
        await asyncio.sleep(0.01)
        timer.closed(just_filled("a", "b"))

    known, unknown = published(scenario, is_live=True)
    assert rounded(known.order_times) == OrderTimes((35,))
    assert unknown.order_times is None


def test_the_number_of_held_records_is_bounded(monkeypatch):
    monkeypatch.setattr(fill_timer, "CYCLES_HELD_MAX", 3)

    async def scenario(timer):
        for step in range(10):
            cycle(timer, step, f"order-{step}")

    assert [record.step for record in published(scenario)] == list(range(7))
