"""A venue's steps and minimums in the session's units."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.orders.rules import OrderGrid, grid_of
from tests.support.state.machine import SPEC
from tests.support.state.venue_rules import rules

IN_PAIRS = replace(SPEC, order_lots=(2, 2))


@pytest.mark.parametrize(
    ("venue", "grid"),
    [
        ({}, OrderGrid(2)),
        ({"lot": "10", "tick": "0.05"}, OrderGrid(10, 5)),
        ({"lot": "0.001", "tick": "0.0001"}, OrderGrid(2)),
        ({"lot": "1.5", "tick": "0.025"}, OrderGrid(6, 5)),
        ({"lot": "0", "tick": "0"}, OrderGrid(2)),
        ({"quantity": "2.5", "value": "5.001"}, OrderGrid(2, 1, 3, 501)),
        ({"lot": "1e30", "status": "BREAK"}, OrderGrid(1 << 62, is_stopped=True)),
    ],
)
def test_orders_suit_both_the_venue_and_the_session(venue: dict[str, str], grid: OrderGrid) -> None:
    assert grid_of(rules(**venue), IN_PAIRS, 0) == grid


@pytest.mark.parametrize("number", ["-1", "NaN", "Infinity", "1e999999", "1e-999999", "1." + "1" * 200])
def test_a_number_that_could_block_a_node_is_refused(number: str) -> None:
    with pytest.raises(ValueError, match="is not a valid tick size"):
        rules(lot=number)
