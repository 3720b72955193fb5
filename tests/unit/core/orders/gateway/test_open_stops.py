"""Resting stop orders across halts, reconnects, reconciliations, failovers and archiving."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import closing
from dataclasses import replace

import pytest

from core.model.books import BooksState
from core.model.orders import Order, OrderRequest, TimeInForce
from core.model.orders.ends import CANCELLED_BY_OWNER, FORGOTTEN
from core.model.orders.reports import OrderUpdate, Touch, Transfer
from core.model.records import OrderState
from core.orders.gateway.journal import OrderJournal
from tests.support.gateway.sending import make_ledger
from tests.support.gateway.stop_desk import StopDesk, StopVenue, run

ADOPTED = OrderRequest("ts-old", 0, -1, 100, 0, TimeInForce.IOC, 0, 0, 0, 0, deadline_ms=1, trigger_ticks=95)


@pytest.mark.virtual
def test_a_stop_rests_without_lookups_until_a_halt_cancels_stops(tmp_path):
    async def work(desk: StopDesk) -> None:
        desk.venue.rest(replace(ADOPTED, instrument=1, quantity_lots=7))  # another swarm's
        await desk.protect()
        desk.gateway.halt("kill")
        desk.venue.handler.lost("cut")
        await asyncio.sleep(100)
        assert desk.venue.record == ["rest 7", "rest 100"]
        assert desk.venue.queries == 0
        assert [each.subject for each in desk.differences] == ["ts-old"]
        desk.venue.handler.lost("cut")
        desk.gateway.halt("kill", cancels_stops=True)
        await asyncio.sleep(1)
        desk.gateway.resume()
        await desk.protect()
        assert desk.venue.record[2:] == ["cancel 100", "rest 100"]

    run(tmp_path, work)


@pytest.mark.virtual
def test_withdrawn_stops_end_whether_in_flight_or_queued(tmp_path):
    async def work(desk: StopDesk) -> None:
        stops = [desk.execute(desk.offer(100, instrument)) for instrument in (0, 1)]
        desk.gateway.cancel_stops([each.client_order_id for each in stops], "unwanted")
        await asyncio.sleep(1)
        assert desk.venue.record == ["rest 100", "cancel 100"]
        assert desk.gateway.stop_orders() == []

    run(tmp_path, work)


@pytest.mark.virtual
def test_the_owners_lock_and_cancel_are_told_from_ours(tmp_path):
    async def work(desk: StopDesk) -> None:
        stop = await desk.protect(60)
        assert (await desk.gateway.reconciler.read_free_lots())[0] == 100
        assert desk.gateway.reconciler.free_lots == {}
        desk.venue.locked_by_owner = 30
        assert (await desk.gateway.reconciler.read_free_lots())[0] == 70
        desk.venue.stream(desk.venue.remove(stop))
        assert desk.order(stop).reason == CANCELLED_BY_OWNER

    run(tmp_path, work)


@pytest.mark.virtual
@pytest.mark.parametrize("moment", ["before", "while reading balances", "hidden by lag"])
def test_the_fill_of_an_inherited_stop_is_booked_once_and_is_no_transfer(tmp_path, moment):
    async def work(desk: StopDesk) -> None:
        desk.venue.rest(ADOPTED)
        if moment == "while reading balances":
            desk.venue.before_balances.append(lambda: desk.venue.trade(ADOPTED, 100))
        else:
            desk.venue.trade(ADOPTED, 100)
        if moment == "hidden by lag":
            desk.venue.hidden_from = {"query"}
        desk.gateway.inherit([Order(ADOPTED, OrderState.ACCEPTED)])
        await desk.gateway.start()
        await asyncio.sleep(5)
        desk.venue.hidden_from = set()
        await asyncio.sleep(100)
        reports = desk.gateway.reports_since(0)
        assert Transfer not in map(type, reports)
        assert sum(each.last_quantity for each in reports if isinstance(each, OrderUpdate)) == 100
        assert desk.gateway.reconciler.books.check.state is BooksState.EQUAL

    run(tmp_path, work, start=False)


@pytest.mark.virtual
@pytest.mark.parametrize("has_filled", [False, True])
def test_an_inherited_stop_delays_the_starting_balances_only_if_it_has_filled(tmp_path, monkeypatch, has_filled):
    class VenueWithLag(StopVenue):
        async def newest_trade_id(self, instrument: int) -> int:
            return 0

    monkeypatch.setattr("tests.support.gateway.stop_desk.StopVenue", VenueWithLag)

    async def work(desk: StopDesk) -> None:
        desk.venue.rest(ADOPTED)
        if has_filled:
            desk.venue.trade(ADOPTED, 100)
        desk.gateway.inherit([Order(ADOPTED, OrderState.ACCEPTED)])
        desk.gateway.report_touch(1, 95)
        await desk.gateway.start()
        await asyncio.sleep(1)
        assert desk.gateway.reconciler._has_baseline() != has_filled

    run(tmp_path, work, start=False)


@pytest.mark.virtual
def test_a_withdrawal_is_booked_while_a_stop_rests(tmp_path):
    async def work(desk: StopDesk) -> None:
        await desk.protect()
        desk.venue.held[1] -= 25
        await asyncio.sleep(40)
        last = desk.gateway.reports_since(0)[-1]
        assert (type(last), last.instrument, last.lots) == (Transfer, 1, -25)

    run(tmp_path, work)


@pytest.mark.virtual
@pytest.mark.parametrize("deadline_ms", [0, 1])
def test_a_missing_stop_ends_only_after_lookups_can_no_longer_lag(tmp_path, deadline_ms):
    async def work(desk: StopDesk) -> None:
        desk.gateway.inherit([Order(replace(ADOPTED, deadline_ms=deadline_ms), OrderState.ACCEPTED)])
        await desk.gateway.start()
        await asyncio.sleep(14)
        assert desk.order(ADOPTED).state is OrderState.UNKNOWN
        await asyncio.sleep(2)
        assert desk.order(ADOPTED).reason == FORGOTTEN

    run(tmp_path, work, start=False)


@pytest.mark.virtual
@pytest.mark.parametrize("is_original", [True, False])
def test_only_the_original_journal_proves_that_a_stop_was_never_sent(tmp_path, is_original):
    with closing(OrderJournal(tmp_path / "original")) as journal:
        journal.mark_original()
    shutil.copytree(tmp_path / "original", tmp_path / "copy")

    async def work(desk: StopDesk) -> None:
        desk.gateway.inherit([Order(ADOPTED, OrderState.INITIALISED)])
        await desk.gateway.start()
        assert desk.order(ADOPTED).state is (OrderState.EXPIRED if is_original else OrderState.UNKNOWN)

    run(tmp_path / ("original" if is_original else "copy"), work, start=False)


def test_triggers_and_touches_survive_archiving_and_a_restart(tmp_path):
    ended = replace(ADOPTED, client_order_id="ts-ended", trigger_ticks=90)
    with closing(OrderJournal(tmp_path, "NORMAL", segment_reports=4)) as journal:
        ledger = make_ledger(journal)
        resting = ledger.mark(Order(ADOPTED, OrderState.SUBMITTED), OrderState.ACCEPTED, "")
        cancelled = ledger.mark(Order(ended, OrderState.ACCEPTED), OrderState.CANCELLED, "")
        for _ in range(10):
            ledger.stage_event(Touch(3, 95))
        ledger.commit()
        journal.finish_archiving()
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        assert make_ledger(journal).stops.orders() == [resting]
        assert journal.order("ts-ended") == cancelled
        (touch,) = journal.reports_since(2, 1)
        assert touch == Touch(3, 95, sequence=3, ts_ns=touch.ts_ns)
