"""The gateway sends one slice of a reduction above `order_notional_max`, if the rest stays due."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.exchanges.connectors.connector import Refusal, StopTerms
from core.model.orders.ends import SLICED, shown_reason
from core.model.proposals import Reason, Side
from core.model.records import OrderState
from tests.support.gateway.stop_desk import StopDesk, run

pytestmark = pytest.mark.virtual

FAR = StopTerms(price_floor=0.95)


def limit_orders(desk: StopDesk) -> None:
    """Allow 58 lots per order."""
    desk.guard.limits = replace(desk.guard.limits, order_notional_max=6_000)


def test_a_slice_that_has_filled_is_a_filled_order(tmp_path):
    async def work(desk: StopDesk) -> None:
        limit_orders(desk)
        sale = desk.execute(desk.decision(Side.SELL, 100, own_limits=()))
        await asyncio.sleep(1)
        order = desk.order(sale)
        assert desk.venue.record == ["sell 50"]
        assert (order.state, shown_reason(order.reason)) == (OrderState.FILLED, SLICED)
        assert desk.gateway.reports_since(0)[-1].state is OrderState.FILLED
        assert not desk.guard.portfolio.reserved_sell.any()

    run(tmp_path, work)


@pytest.mark.parametrize(
    ("reason", "own_limits"),
    [(Reason.STOP_LOSS, ()), (Reason.TAKE_PROFIT, ()), (Reason.FLATTEN, ()), (Reason.OWN, (0,)), (Reason.OWN, None)],
    ids=["stop", "target", "flatten", "own limit price", "recording"],
)
def test_an_urgent_exit_and_one_that_is_not_repeated_are_one_order(tmp_path, reason, own_limits):
    async def work(desk: StopDesk) -> None:
        limit_orders(desk)
        desk.execute(desk.decision(Side.SELL, 100, reason=reason, own_limits=own_limits))
        await asyncio.sleep(1)
        assert desk.venue.record == ["sell 100"]

    run(tmp_path, work)


@pytest.mark.parametrize(
    ("terms", "lots", "refusal", "record"),
    [
        (StopTerms(), 100, None, ["cancel 100", "sell 50"]),
        (FAR, 100, None, ["reduce to 50", "sell 50"]),
        (FAR, 80, None, ["reduce to 20", "sell 40"]),
        (FAR, 100, Refusal(-2038, "Filter failure: MAX_NUM_ORDER_AMENDS"), ["refuse 50", "cancel 100", "sell 100"]),
    ],
    ids=["near", "far", "rebalancing", "not reduced"],
)
def test_a_stop_that_might_not_return_is_never_cancelled_for_a_slice(tmp_path, terms, lots, refusal, record):
    async def work(desk: StopDesk) -> None:
        limit_orders(desk)
        desk.venue.terms = terms
        desk.venue.reduction_refusal = refusal
        await desk.protect()
        desk.execute(desk.decision(Side.SELL, lots, target_lots=100 - lots, own_limits=()))
        await asyncio.sleep(1)
        assert desk.venue.record[1:] == record

    run(tmp_path, work)
