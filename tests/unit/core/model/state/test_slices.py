"""A reduction is split into equal orders within `order_notional_max`, each of which the venue accepts."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.orders.rules import OrderGrid
from core.model.state.limits import limits_for_equity
from core.model.state.slices import slice_lots

PRICE_TICKS = 100
LIMITS = replace(limits_for_equity(10**6), order_notional_max=10_100)
"""100 lots at the upper edge of the price band of 1 %, which is at least two ticks, exceed this limit."""


@pytest.mark.parametrize(
    ("lots", "grid", "slices"),
    [
        (99, OrderGrid(1), [99]),
        (100, OrderGrid(1), [50, 50]),
        (250, OrderGrid(1), [84, 83, 83]),
        (250, OrderGrid(50), [50] * 5),
        (95, OrderGrid(10), [95]),
        (105, OrderGrid(10), [50, 55]),
        (400, OrderGrid(200), [400]),
        (101, OrderGrid(1, lots_min=50), [51, 50]),
        (101, OrderGrid(1, lots_min=51), [101]),
        (100, OrderGrid(1, value_min_quanta=4_900), [50, 50]),
        (100, OrderGrid(1, value_min_quanta=4_901), [100]),
    ],
)
def test_slices_are_equal_and_leave_a_rest_that_can_be_ordered(lots: int, grid: OrderGrid, slices: list[int]) -> None:
    found: list[int] = []
    while left := lots - sum(found):
        found.append(slice_lots(left, PRICE_TICKS, LIMITS, grid))
    assert found == slices
