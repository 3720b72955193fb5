"""Cancel, confirm, then sell, and the guard's checks of stop orders. The venue's record decides."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import numpy as np
import pytest

from core.exchanges.connectors.connector import NoAnswer, Refusal, StopTerms
from core.model.orders.ends import CANCELLED_BY_GATEWAY, why_not_filled
from core.model.proposals import Reason, Side
from core.model.records import OrderState
from core.model.trade_changes import UNFILLED
from core.orders.gateway.sending.cancel_first import NOT_CONFIRMED, sales_awaiting_price
from tests.support.gateway.stop_desk import StopDesk, run

pytestmark = pytest.mark.virtual


@pytest.mark.parametrize("response", [None, NoAnswer("timed out")])
def test_a_sale_and_a_successor_follow_the_cancel_and_a_purchase_cancels_nothing(tmp_path, response):
    async def work(desk: StopDesk) -> None:
        desk.venue.cancel_response = response
        first = await desk.protect()
        assert not desk.guard.portfolio.reserved_sell.any()
        desk.execute(desk.decision(Side.BUY, 10))
        await asyncio.sleep(1)
        await desk.protect(110)
        desk.execute(desk.decision(Side.SELL, 40))
        await desk.protect(70)
        assert desk.venue.record == ["rest 100", "buy 10", "cancel 100", "rest 110", "cancel 110", "sell 40", "rest 70"]
        assert desk.order(first).reason.startswith(CANCELLED_BY_GATEWAY)

    run(tmp_path, work)


def test_covering_a_short_waits_for_a_stop_that_is_still_in_flight(tmp_path):
    async def work(desk: StopDesk) -> None:
        desk.guard.portfolio.transfer(2, -50, 0, 100)
        desk.venue.held[2] = -50
        desk.execute(desk.offer(50, 2, Side.BUY))
        desk.execute(desk.decision(Side.BUY, 50, 2))
        await asyncio.sleep(1)
        assert desk.venue.record == ["rest 50", "cancel 50", "buy 50"]

    run(tmp_path, work)


@pytest.mark.parametrize("lots", [30, 100])
@pytest.mark.parametrize("is_successor", [False, True])
def test_an_order_expires_if_the_stop_trades_before_its_cancel_arrives(tmp_path, lots, is_successor):
    async def work(desk: StopDesk) -> None:
        stop = await desk.protect()
        waiting = desk.execute(desk.offer(40) if is_successor else desk.decision(Side.SELL, 40))
        desk.venue.trade(stop, lots)
        await asyncio.sleep(1)
        assert desk.venue.record == ["rest 100", f"sell {lots}"]
        assert why_not_filled(desk.order(waiting))[1] == "stop fired"

    run(tmp_path, work)


def test_a_fill_that_is_not_journalled_yet_stops_a_sale(tmp_path):
    async def work(desk: StopDesk) -> None:
        stop = await desk.protect()
        desk.venue.handler.updated(desk.venue.trade(stop, 100))
        desk.execute(desk.decision(Side.SELL, 100))
        await asyncio.sleep(1)
        assert desk.venue.record == ["rest 100", "sell 100"]

    run(tmp_path, work)


@pytest.mark.parametrize("hidden_from", [set(), {"query"}])
def test_a_refused_cancel_proves_nothing_and_delays_no_other_instrument(tmp_path, hidden_from):
    async def work(desk: StopDesk) -> None:
        stop = await desk.protect()
        desk.venue.ignores_cancels = True
        desk.venue.hidden_from = hidden_from
        sale = desk.execute(desk.decision(Side.SELL, 40))
        desk.execute(desk.decision(Side.BUY, 5, 1))
        await asyncio.sleep(9)
        assert desk.order(sale).reason.endswith(NOT_CONFIRMED)
        await asyncio.sleep(60)
        assert desk.venue.record == ["rest 100", "buy 5"]
        assert desk.order(stop).state is OrderState.ACCEPTED
        assert len(desk.venue.cancelled) < 8

    run(tmp_path, work)


def test_no_stop_is_cancelled_for_an_order_that_cannot_be_sent(tmp_path):
    async def work(desk: StopDesk) -> None:
        await desk.protect()
        late = desk.execute(desk.decision(Side.SELL, 40, lifetime_ms=50))
        desk.venue.terms = None
        unsupported = await desk.protect(50)
        assert desk.order(late).state is desk.order(unsupported).state is OrderState.EXPIRED
        assert desk.venue.record == ["rest 100"]

    run(tmp_path, work)


def test_no_stop_is_cancelled_for_an_order_that_the_connector_would_refuse(tmp_path):
    async def work(desk: StopDesk) -> None:
        await desk.protect()
        desk.venue.local_refusal = Refusal(-1015, "not sent: the rate limit")
        successor = await desk.protect()
        assert desk.venue.record == ["rest 100"]
        assert desk.order(successor).reason.endswith("the rate limit")

    run(tmp_path, work)


@pytest.mark.parametrize(("cancels_stops", "last"), [(False, "rest 80"), (True, "cancel 90")])
def test_a_halt_finishes_the_replacement_that_has_begun_and_sends_nothing_else(tmp_path, cancels_stops, last):
    async def work(desk: StopDesk) -> None:
        await desk.protect(100, 0)
        await desk.protect(90, 1)
        desk.execute(desk.offer(80, 0))
        desk.execute(desk.offer(70, 1))
        desk.execute(desk.decision(Side.BUY, 5, 2))
        desk.gateway.halt("kill", cancels_stops=cancels_stops)
        await asyncio.sleep(10)
        assert desk.venue.record == ["rest 100", "rest 90", "cancel 100", last]

    run(tmp_path, work)


def test_a_halt_does_not_repeat_a_cancel_that_has_failed(tmp_path):
    async def work(desk: StopDesk) -> None:
        stop = await desk.protect()
        desk.venue.ignores_cancels = True
        desk.execute(desk.offer(80))
        desk.gateway.halt("kill")
        await asyncio.sleep(10)
        assert desk.venue.cancelled == [stop]
        assert desk.venue.record == ["rest 100"]

    run(tmp_path, work)


def test_a_drain_finishes_the_replacement_that_has_begun_and_begins_no_other(tmp_path):
    async def work(desk: StopDesk) -> None:
        await desk.protect(100, 0)
        await desk.protect(90, 1)
        desk.execute(desk.offer(80, 0))
        desk.execute(desk.offer(70, 1))
        assert await desk.gateway.drain(5) == []
        assert desk.venue.record == ["rest 100", "rest 90", "cancel 100", "rest 80"]

    run(tmp_path, work)


@pytest.mark.parametrize("is_queued", [False, True])
@pytest.mark.parametrize("is_stop", [False, True])
def test_a_touch_stops_the_orders_that_did_not_know_of_it(tmp_path, is_queued, is_stop):
    async def work(desk: StopDesk) -> None:
        desk.execute(desk.decision(Side.BUY, 1, 1))
        payload = desk.offer() if is_stop else desk.decision(Side.BUY, 10)
        if not is_queued:
            desk.gateway.report_touch(0, 95)
        unaware = desk.execute(payload)
        desk.gateway.report_touch(0, 95)
        desk.execute(desk.decision(Side.BUY, 20))
        await asyncio.sleep(1)
        assert desk.order(unaware).state is (OrderState.EXPIRED if is_queued else OrderState.DENIED)
        assert desk.venue.record == ["buy 1", "buy 20"]

    run(tmp_path, work)


def test_only_the_latest_offer_is_placed_and_only_once(tmp_path):
    async def work(desk: StopDesk) -> None:
        replaced = desk.offer(50)
        latest = desk.offer(60)
        for payload in (replaced, latest, latest):
            desk.execute(payload)
        await asyncio.sleep(1)
        assert desk.venue.record == ["rest 60"]

    run(tmp_path, work)


def test_a_stop_never_exceeds_the_position_less_other_sales(tmp_path):
    async def work(desk: StopDesk) -> None:
        desk.execute(desk.decision(Side.SELL, 40))
        assert desk.order(desk.execute(desk.offer(61))).state is OrderState.DENIED
        queued = desk.execute(desk.offer(60))
        desk.guard.portfolio.transfer(0, -1, 0, 100)
        desk.venue.held[0] -= 1
        await asyncio.sleep(1)
        assert desk.order(queued).state is OrderState.EXPIRED
        assert desk.venue.record == ["sell 40"]

    run(tmp_path, work)


@pytest.mark.parametrize(
    ("terms", "stop_lots", "sold_lots", "record"),
    [
        (StopTerms(price_floor=0.95), 100, 40, ["reduce to 60", "sell 40"]),
        (StopTerms(price_floor=0.95, step_lots=25), 100, 40, ["reduce to 50", "sell 40"]),
        (StopTerms(price_floor=0.95), 50, 40, ["sell 40"]),
        (StopTerms(price_floor=0.95), 100, 100, ["cancel 100", "sell 100"]),
        (StopTerms(price_floor=0.95, lots_min=61), 100, 40, ["cancel 100", "sell 40"]),
        (StopTerms(price_floor=0.8), 100, 40, ["cancel 100", "sell 40"]),
    ],
)
def test_a_stop_that_might_not_return_is_only_reduced_to_what_the_sale_leaves(
    tmp_path, terms, stop_lots, sold_lots, record
):
    async def work(desk: StopDesk) -> None:
        desk.venue.terms = terms
        await desk.protect(stop_lots)
        desk.execute(desk.decision(Side.SELL, sold_lots))
        await asyncio.sleep(1)
        assert desk.venue.record[1:] == record

    run(tmp_path, work)


def test_each_sale_reduces_the_stop_further_and_an_unconfirmed_reduction_proves_nothing(tmp_path):
    async def work(desk: StopDesk) -> None:
        desk.venue.terms = StopTerms(price_floor=0.95)
        await desk.protect()
        desk.execute(desk.decision(Side.SELL, 10))
        desk.execute(desk.decision(Side.SELL, 20))
        await asyncio.sleep(1)
        assert desk.venue.record[1:] == ["reduce to 90", "sell 10", "reduce to 70", "sell 20"]
        desk.venue.loses_reductions = True
        desk.execute(desk.decision(Side.SELL, 30))
        await asyncio.sleep(1)
        assert desk.venue.record[5:] == ["reduce to 40", "cancel 100", "sell 30"]

    run(tmp_path, work)


@pytest.mark.parametrize(
    ("refusal", "record"),
    [
        (Refusal(-2038, "Filter failure: MAX_NUM_ORDER_AMENDS"), ["refuse 90"]),
        (Refusal(-1021, "Timestamp for this request is outside of the recvWindow."), ["refuse 90", "refuse 80"]),
        (None, ["reduce to 90", "reduce to 80"]),
    ],
    ids=["for good", "for now", "no response"],
)
def test_a_stop_that_is_not_reduced_outlasts_a_rebalancing_but_no_exit(tmp_path, refusal, record):
    async def work(desk: StopDesk) -> None:
        desk.venue.terms = StopTerms(price_floor=0.95)
        desk.venue.reduction_refusal = refusal
        desk.venue.loses_reductions = True
        await desk.protect()
        for lots in (10, 20):
            sale = desk.execute(desk.decision(Side.SELL, lots, target_lots=100 - lots))
            await asyncio.sleep(1)
            assert why_not_filled(desk.order(sale)) == (UNFILLED, "far stop")
        assert desk.venue.record[1:] == record
        desk.execute(desk.decision(Side.SELL, 30, target_lots=0))  # A limit has cut this exit.
        await asyncio.sleep(1)
        assert desk.venue.record[-2:] == ["cancel 100", "sell 30"]

    run(tmp_path, work)


@pytest.mark.parametrize(
    ("message", "state"),
    [
        ("Market is closed.", OrderState.REJECTED),
        ("Filter failure: PERCENT_PRICE_BY_SIDE", OrderState.REJECTED),
        ("Filter failure: MAX_NUM_ORDERS", OrderState.FILLED),
        ("This operation is not supported.", OrderState.FILLED),
    ],
)
def test_a_sale_that_breaks_a_rule_as_a_test_order_cancels_no_stop(tmp_path, message, state):
    async def work(desk: StopDesk) -> None:
        await desk.protect()
        desk.venue.trial_refusal = Refusal(-1013, message)
        sale = desk.execute(desk.decision(Side.SELL, 100))
        await asyncio.sleep(1)
        assert desk.order(sale).state is state
        assert bool(desk.venue.cancelled) == (state is OrderState.FILLED)

    run(tmp_path, work)


@pytest.mark.parametrize(
    ("reason", "decides_step", "bids", "waits"),
    [
        (Reason.REDUCE_RISK, True, [(99, 1)], True),
        (Reason.REDUCE_RISK, True, [(100, 1)], False),
        (Reason.REDUCE_RISK, True, [], False),
        (Reason.REDUCE_RISK, False, [(99, 1)], False),
        (Reason.FLATTEN, True, [(99, 1)], False),
        (Reason.STOP_LOSS, True, [(99, 1)], False),
        (Reason.TRAILING_STOP, True, [(99, 1)], False),
        (Reason.TAKE_PROFIT, True, [(99, 1)], False),
    ],
)
def test_only_an_ordinary_sale_above_the_bid_awaits_its_price(reason, decides_step, bids, waits):
    sale = SimpleNamespace(client_order_id="sale", instrument=0, side=Side.SELL, limit_ticks=100, position=0)
    batch = SimpleNamespace(decides_step=decides_step, proposals={"reason": np.array([reason])})
    assert ("sale" in sales_awaiting_price([sale], batch, lambda at: (bids, []))) == waits
