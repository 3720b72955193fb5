"""A gateway on a spot account holds purchases back until there is cash. Every price is 100, and the fee is 1 %."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from core.exchanges.connectors.connector import Answer, Refusal, VenueTrade, VenueUpdate
from core.model.orders import OrderRequest, initialise
from core.model.orders.ends import why_not_filled
from core.model.records import OrderState
from core.orders.gateway.sending.funds import SENDING_MS
from tests.support.gateway.fake_connector import SCALE, authority, request, run_gateway
from tests.support.gateway.guard import byzantine, make_guard, spec_of
from tests.support.gateway.order_desk import PAYLOAD, Desk
from tests.support.gateway.sending import send

pytestmark = pytest.mark.virtual

LIFETIME_MS = 4_000
SALE = request("sale", instrument=0, side=-1, lots=100)
PURCHASE = request("purchase", instrument=1, lots=100)


class SpotDesk(Desk):
    """Has the cash for ten lots."""

    def __init__(self, directory: Path) -> None:
        guard = make_guard(spec=spec_of(SCALE))
        guard.limits = replace(guard.limits, short_max_bps=0)
        guard.portfolio.cash = 1_010
        self.warnings: list[str] = []
        super().__init__(directory, guard=guard, fee_ppm=10_000, warning=self.warnings.append)

    def send(self, *requests: OrderRequest) -> None:
        deadline_ms = self.gateway.settings.now_ms() + LIFETIME_MS
        dated = [replace(each, deadline_ms=deadline_ms) for each in requests]
        send(self.gateway, dated, replace(authority(), certificate=byzantine(PAYLOAD)), in_flight=8)

    async def answer_with(self, name: str, answer: Answer) -> None:
        self.connector.answers[name](answer)
        self.gateway._placement.commit()
        await asyncio.sleep(0.01)

    async def update(self, name: str, state: OrderState, lots: int = 0) -> None:
        trades = (VenueTrade(1, lots, 100, lots, 1),) if lots else ()
        update = VenueUpdate(
            client_order_id=name,
            venue_order_id=1,
            instrument=self.gateway.order(name).request.instrument,
            reason="",
            state=state,
            cumulative_quantity=lots,
            trades=trades,
            ts_ns=1,
        )
        self.connector.at_venue[name] = update
        await self.answer_with(name, update)

    def placed(self) -> list[tuple[str, int]]:
        return [(each.client_order_id, each.quantity_lots) for each in self.connector.placed]


def run(directory: Path, work: Callable[[SpotDesk], Awaitable[None]]) -> None:
    run_gateway(lambda: SpotDesk(directory), work)


def test_a_purchase_waits_for_the_fill_and_not_just_the_acknowledgement(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.send(SALE, PURCHASE)
        await desk.update("sale", OrderState.ACCEPTED)
        assert desk.placed() == [("sale", 100)]
        await desk.update("sale", OrderState.FILLED, 100)
        assert desk.placed() == [("sale", 100), ("purchase", 100)]
        assert desk.warnings == []

    run(tmp_path, work)


def test_neither_a_covered_purchase_nor_a_later_exit_waits(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.send(SALE, request("covered", instrument=1), request("waiting", instrument=1))
        await desk.update("covered", OrderState.FILLED, 10)
        desk.send(request("exit", instrument=1, side=-1))
        assert desk.placed() == [("sale", 100), ("covered", 10), ("exit", 10)]

    run(tmp_path, work)


def test_a_short_position_is_covered_whatever_the_cash(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.guard.portfolio.positions[PURCHASE.instrument] = -100
        desk.send(PURCHASE)
        await desk.update("purchase", OrderState.ACCEPTED)
        assert desk.placed() == [("purchase", 100)]

    run(tmp_path, work)


def test_a_partly_filled_sale_cuts_the_purchase_and_the_rest_is_never_sent(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.send(SALE, PURCHASE)
        await desk.update("sale", OrderState.EXPIRED, 50)
        await desk.update("purchase", OrderState.FILLED, 59)
        desk.send(SALE, PURCHASE)  # as a new leader would
        assert desk.placed() == [("sale", 100), ("purchase", 59)]
        assert desk.guard.portfolio.cash == 1
        assert why_not_filled(desk.gateway.order("purchase")) == ("unfilled", "cash")
        assert "was cut to 59" in desk.warnings[0]

    run(tmp_path, work)


def test_after_a_rejected_sale_the_first_purchase_gets_the_cash(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.send(SALE, PURCHASE, request("second", instrument=0, lots=1))
        await desk.answer_with("sale", Refusal(-2010, "insufficient balance"))
        await desk.update("purchase", OrderState.FILLED, 10)
        assert desk.placed() == [("sale", 100), ("purchase", 10)]
        assert why_not_filled(desk.gateway.order("second")) == ("unfilled", "cash")

    run(tmp_path, work)


def test_a_purchase_whose_sale_was_vetoed_is_cut_at_once_and_says_so_even_without_a_fill(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.send(PURCHASE)
        assert desk.placed() == [("purchase", 10)]
        await desk.update("purchase", OrderState.EXPIRED)
        order = desk.gateway.order("purchase")
        assert order.reason.startswith("cut to 10 lots")
        assert why_not_filled(order) == ("unfilled", "no fill")

    run(tmp_path, work)


def test_a_cut_that_cannot_be_journalled_is_not_sent_and_blocks_no_exit(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        with mock.patch.object(desk.gateway.ledger, "write_cut", side_effect=sqlite3.OperationalError("full")):
            desk.send(PURCHASE, request("exit", instrument=1, side=-1))
        await asyncio.sleep(0.01)
        assert desk.placed() == [("exit", 10)]
        assert desk.gateway.order("purchase").state is OrderState.EXPIRED

    run(tmp_path, work)


def test_an_unanswered_sale_holds_the_purchase_only_until_shortly_before_its_deadline(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.send(SALE, PURCHASE)
        await asyncio.sleep((LIFETIME_MS - SENDING_MS) / 1e3 - 0.1)
        assert desk.placed() == [("sale", 100)]
        await asyncio.sleep(0.2)
        assert desk.placed() == [("sale", 100), ("purchase", 10)]

    run(tmp_path, work)


def test_cash_stays_reserved_for_a_purchase_that_an_earlier_gateway_may_have_sent(tmp_path: Path) -> None:
    async def work(desk: SpotDesk) -> None:
        desk.gateway.inherit([initialise(request("earlier", instrument=0, lots=6))])
        desk.send(PURCHASE)
        assert desk.placed() == [("purchase", 4)]

    run(tmp_path, work)
