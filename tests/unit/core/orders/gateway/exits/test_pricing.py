"""The price and the quantity of an exit between two bars."""

from __future__ import annotations

import pytest

from core.model.node_status import ExitObstacle
from core.model.orders.rules import OrderGrid
from core.model.proposals import Reason
from core.model.state.due_order import DueOrder
from core.orders.gateway.exits.pricing import price_order

SALE = DueOrder(0, -1, 20, Reason.FLATTEN)
COVER = SALE._replace(side=1)
ANY = OrderGrid(1)


@pytest.mark.parametrize(
    ("due", "quote", "grid", "free_lots", "expected"),
    [
        (SALE, (10_000, 10_002), ANY, None, (20, 9_940, 10_001)),
        (COVER, (9_998, 10_000), ANY, 0, (20, 10_060, 9_999)),
        (SALE, (9_920, 10_080), ANY, None, (20, 9_900, 10_000)),
        (SALE, (9_800, 10_200), ANY, None, (20, 9_800, 10_000)),
        (SALE._replace(reason=Reason.STOP_LOSS), (9_800, 10_200), ANY, None, ExitObstacle.WIDE_SPREAD),
        (SALE, (9_000, 11_000), ANY, None, (20, 9_000, 10_000)),
        (SALE, (8_999, 11_001), ANY, None, ExitObstacle.EMPTIED_BOOK),
        (SALE, (1, 10_000), ANY, None, ExitObstacle.EMPTIED_BOOK),
        (COVER, (10_000, 90_000), ANY, None, ExitObstacle.EMPTIED_BOOK),
        (COVER, (100, 200), OrderGrid(1, 100), None, (20, 200, 150)),
        (SALE._replace(level_ticks=9_985), (10_000, 10_010), OrderGrid(1, 10), None, (20, 9_990, 10_005)),
        (SALE._replace(level_ticks=10_001), (10_000, 10_002), ANY, None, ExitObstacle.TARGET_MISSED),
        (COVER._replace(level_ticks=10_000), (9_998, 10_000), ANY, None, (20, 10_000, 9_999)),
        (COVER._replace(level_ticks=9_999), (9_998, 10_000), ANY, None, ExitObstacle.TARGET_MISSED),
        (SALE, (1, 2), ANY, None, (20, 1, 1)),
        (SALE, (240, 250), OrderGrid(1, 10), None, (20, 240, 245)),
        (COVER, (240, 250), OrderGrid(1, 10), None, (20, 250, 245)),
        (SALE, (10_000, 10_002), OrderGrid(5), 18, (15, 9_940, 10_001)),
        (SALE, (10_000, 10_002), OrderGrid(5), 4, ExitObstacle.LOCKED),
        (SALE, (10_000, 10_002), OrderGrid(1, value_min_quanta=200_000), None, (20, 10_000, 10_001)),
        (SALE, (10_000, 10_002), OrderGrid(1, value_min_quanta=200_001), None, ExitObstacle.DUST),
        (SALE, (10_000, 10_002), OrderGrid(1, is_stopped=True), None, ExitObstacle.NOT_TRADED),
    ],
)
def test_an_exit_crosses_the_spread_within_the_band_and_the_venues_rules(due, quote, grid, free_lots, expected) -> None:
    bid, ask = quote
    assert price_order(due, ([(bid, 1)], [(ask, 1)]), grid, band_bps=100, free_lots=free_lots) == expected


def test_no_price_is_invented_without_a_quote() -> None:
    assert price_order(SALE, ((), ()), ANY, band_bps=100, free_lots=None) is ExitObstacle.NO_QUOTE


def test_a_wider_band_accepts_an_emptied_book() -> None:
    assert price_order(SALE, ([(80, 1)], [(120, 1)]), ANY, band_bps=2_000, free_lots=None) == (20, 80, 100)
