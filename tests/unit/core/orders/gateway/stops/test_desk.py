"""An active gateway places, watches and reports stops. The tests play the nodes and the venue."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

import pytest

from core.exchanges.connectors.connector import Answer, Balances, Refusal, StopTerms, VenueTrade, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.books import LiveBooks
from core.market.live.source import Book
from core.model.messages import OrderKind
from core.model.orders import Order, OrderRequest
from core.model.orders.reports import Touch
from core.model.proposals import Reason
from core.model.protection import Cover, StopCause, StopCheck
from core.model.records import OrderState
from core.model.state.deadlines import Deadlines
from core.model.state.order_messages import Audit, AuditResult, SignStops, StopsSigned, StopsWanted
from core.model.state.signed_changes import TradingState
from core.model.state.stops import WantedStop
from core.orders.gateway.context import SwarmLink
from core.orders.gateway.generations.active import ActiveGateway
from core.orders.gateway.generations.journals import open_journal
from core.orders.gateway.requests.audit import audit_result
from core.orders.gateway.rules.watch import RulesWatch
from core.session.store import GATEWAY_ID
from net.messages import CommittedEntries
from net.wire.codec import encode
from net.wire.kinds import CodecKind
from tests.support.gateway.context import make_context, make_feed
from tests.support.gateway.fake_connector import FakeConnector
from tests.support.gateway.guard import byzantine, make_guard
from tests.support.gateway.kill_switch import FakeWire
from tests.support.gateway.sending import Listener
from tests.support.simulation.virtual_network import run_virtually
from tests.support.state.generations import Log, signer
from tests.support.state.machine import SPEC
from tests.support.venue.session import request

STOP = WantedStop(0, -1, 100, Reason.STOP_LOSS.value, 9_500)
MOMENT_S = 0.01


class StopVenue(FakeConnector):
    terms: StopTerms | None = StopTerms()
    book: Book = ([(10_000, 1)], [(10_002, 1)])

    def stop_terms(self, instrument: int, side: int) -> StopTerms | None:
        return self.terms

    def refusal(self, request: OrderRequest) -> None:
        return None

    async def depth(self, instrument: int, levels: int) -> Book:
        return self.book


class Bench:
    """A gateway that holds 100 lots of instrument 0. Live quotes come from a stream without a heartbeat."""

    def __init__(self, folder: Path, *, is_live: bool) -> None:
        log = Log()
        self.venue = StopVenue()
        self.venue.replays = not is_live
        self.wire = FakeWire()
        self.books = LiveBooks(Mock(spec=[]), len(SPEC.symbols), 1, 3_600_000, print)
        self.parts = parts = make_context(
            settings=GatewaySettings(folder, synchronous="NORMAL", reconcile_interval_s=3_600),
            spec=replace(SPEC, step_ms=3_600_000) if is_live else SPEC,
            swarm=SwarmLink(GATEWAY_ID, signer(GATEWAY_ID), self.wire, log.state, SimpleNamespace(operators={})),
            guard=make_guard(),
            feed=make_feed(self.wire, SPEC),
            deadlines=Deadlines(800_000, 1_000),
            quotes=Mock(books=self.books, has_heartbeat=False, since_close_ms=lambda step: 0) if is_live else None,
        )
        handover = log.appoint()
        journal = open_journal(parts.settings, handover, parts.feed.event, on_error=print, on_damaged=print)
        self.active = ActiveGateway(parts, Mock(), connector=self.venue, journal=journal, handover=handover)
        parts.guard.portfolio.transfer(0, 100, 0, 10_000)
        self.venue.shown_balances = Balances(parts.guard.portfolio.cash, (100, 0))
        self.desk = self.active.stops
        self._index = 10
        if self.desk.watch is not None:
            self.books.quoted = self.desk.watch.on_quote
            self.quote(10_000, 10_002)

    def quote(self, bid: int, ask: int) -> None:
        self.books._heard()
        self.books._told(0, [(bid, 1)], [(ask, 1)])

    async def want(self, *stops: WantedStop, unwanted: tuple[str, ...] = (), nodes: tuple[int, ...] = (0, 1)) -> None:
        self._index += 1
        report = StopsWanted(list(stops), list(unwanted), self.active.journal.last_sequence(), self._index)
        self.parts.stops_wanted.update(dict.fromkeys(nodes, report))
        self.desk.review_soon()
        await asyncio.sleep(MOMENT_S)

    def received(self, kind: OrderKind) -> list[bytes]:
        return [message.body for node, message in self.wire.sent if node == 0 and message.kind == kind]

    async def sign(self) -> StopsSigned | None:
        self.wire.sent.clear()
        self.desk.requested(0, SignStops(1, self._index))
        await asyncio.sleep(MOMENT_S)
        return next(map(StopsSigned.decode, self.received(OrderKind.STOP_ORDERS)), None)

    async def execute(self, payload: bytes) -> str:
        self._index += 1
        committed = byzantine(payload, index=self._index)
        name = self.parts.guard.requests_at(committed, [0])[0].client_order_id
        proof = encode(CommittedEntries(1, 1, (committed,)), CodecKind.CAPNP)
        values = {"epoch": 1, "term": 4, "in_flight": 1, "part": 0, "positions": [0], "ids": [name], "proof": proof}
        self.active.desk.execute(0, values, 0)
        self.desk.review_soon()
        await asyncio.sleep(MOMENT_S)
        return name

    async def place(self, answer: Answer | None = None) -> str:
        """Serve `STOP` as an honest leader would. By default, the venue accepts the order."""
        await self.want(STOP)
        name = await self.execute((await self.sign()).payload)
        self.venue.answers[name](answer or update(name, OrderState.ACCEPTED))
        self.active.gateway.commit()
        await asyncio.sleep(MOMENT_S)
        return name

    def audit(self) -> AuditResult:
        return audit_result(Audit([]), self.active, [])

    def touches(self) -> list[int]:
        return [each.level_ticks for each in self.active.gateway.reports_since(0) if isinstance(each, Touch)]

    @property
    def check(self) -> StopCheck:
        return self.desk.checks()[SPEC.symbols[0]]


def update(name: str, state: OrderState) -> VenueUpdate:
    return VenueUpdate(name, 1, 0, state, 0, (), "", 0)


def on_bench(*, is_live: bool = True) -> Callable:
    """Turn a coroutine function that takes a `Bench` into a test in virtual time."""

    def decorate(work: Callable[[Bench], Awaitable[None]]) -> Callable:
        async def run(folder: Path) -> None:
            with pytest.MonkeyPatch.context() as patches:
                patches.setattr(time, "monotonic", asyncio.get_running_loop().time)
                await asyncio.sleep(1)  # The books take the time 0 for never.
                bench = Bench(folder, is_live=is_live)
                await bench.active.gateway.start()
                try:
                    await work(bench)
                finally:
                    await bench.active.close(0)

        def test(tmp_path: Path) -> None:
            run_virtually(run(tmp_path))

        return test

    return decorate


@on_bench()
async def test_a_resting_stop_is_no_work_and_is_not_watched(bench: Bench) -> None:
    await bench.place()
    await bench.want(STOP)
    bench.wire.sent.clear()
    bench.quote(9_000, 9_002)
    await asyncio.sleep(3)
    assert bench.check.cover is Cover.RESTING
    assert (bench.audit().working, bench.audit().due_stops, bench.touches(), bench.wire.sent) == ([], [], [], [])
    assert not any(bench.parts.feed._totals.values())
    assert bench.desk._timer is None


@on_bench()
async def test_neither_a_signature_nor_a_denied_order_pays_the_debt(bench: Bench) -> None:
    await bench.want(STOP)
    replaced = await bench.sign()
    await bench.want(STOP)
    await bench.sign()
    name = await bench.execute(replaced.payload)
    assert bench.active.gateway.order(name).state is OrderState.DENIED
    assert bench.audit().due_stops == [0]
    await asyncio.sleep(11)
    assert len(bench.received(OrderKind.STOPS)) > 10
    assert bench.check == StopCheck(Cover.WATCHED, StopCause.PLACING, is_due=True, is_overdue=True)


@on_bench()
async def test_a_dip_is_one_touch_even_without_nodes_but_an_emptied_book_is_none(bench: Bench) -> None:
    bench.venue.terms = None
    await bench.want(STOP)
    bench.parts.stops_wanted.clear()
    bench.quote(5_000, 10_002)
    bench.quote(9_500, 9_501)
    await asyncio.sleep(2)
    assert not bench.touches()
    for bid in (9_499, 9_499, 10_000):
        bench.quote(bid, bid + 2)
    await asyncio.sleep(MOMENT_S)
    assert bench.touches() == [9_500]


@on_bench()
async def test_a_stalled_stream_neither_causes_a_touch_nor_hides_one(bench: Bench) -> None:
    bench.venue.terms = None
    bench.venue.book = ([(12_000, 1)], [(12_002, 1)])
    await bench.want(STOP._replace(trigger_ticks=11_400))
    await asyncio.sleep(10)
    assert not bench.touches()
    bench.venue.book = ([(5_000, 1)], [(11_400, 1)])
    await asyncio.sleep(20)
    assert bench.touches() == [11_400]


async def halt_in_a_gap(bench: Bench) -> None:
    guard = bench.parts.guard
    guard.stop_gaps.follow_trading(TradingState.ACTIVE, cancels_stops=False)
    name = await bench.place()
    bench.active.gateway.cancel_stops([name], "to make room")
    guard.trading = TradingState.HALTED
    bench.active.gateway.halt("kill")
    await report_cancelled(bench, name)
    assert bench.check == StopCheck(Cover.OFF, StopCause.HALTED, is_due=True)


async def report_cancelled(bench: Bench, name: str) -> None:
    bench.active.gateway.ledger.absorb(update(name, OrderState.CANCELLED))
    bench.active.gateway.commit()
    await bench.want(STOP)


@on_bench()
async def test_a_stop_that_the_owner_cancels_during_a_halt_does_not_return(bench: Bench) -> None:
    await halt_in_a_gap(bench)
    await report_cancelled(bench, await bench.place())
    await asyncio.sleep(100)
    assert bench.desk.due_instruments() == []


@on_bench()
async def test_coins_that_arrive_during_a_halt_get_no_stop(bench: Bench) -> None:
    await halt_in_a_gap(bench)
    bench.parts.guard.portfolio.transfer(0, 50, 0, 10_000)
    await bench.want(STOP._replace(lots=150))
    assert bench.desk.due_instruments() == []


@on_bench()
async def test_a_stop_that_would_trigger_during_a_halt_sells_nothing_and_waits(bench: Bench) -> None:
    await halt_in_a_gap(bench)
    await bench.place(Refusal(-2010, "Order would trigger immediately."))
    assert (bench.desk.due_instruments(), bench.touches()) == ([], [])
    await asyncio.sleep(5)
    assert bench.desk.due_instruments() == [0]


@on_bench()
async def test_nothing_is_placed_or_touched_during_a_halt(bench: Bench) -> None:
    bench.parts.guard.trading = TradingState.HALTED
    await bench.want(STOP)
    bench.quote(9_000, 9_002)
    assert not (await bench.sign()).payload
    assert (bench.check, bench.touches()) == (StopCheck(Cover.OFF, StopCause.HALTED), [])


@on_bench()
async def test_the_refusal_would_trigger_is_a_touch(bench: Bench) -> None:
    await bench.place(Refusal(-2010, "Order would trigger immediately."))
    await asyncio.sleep(5)
    assert (bench.touches(), bench.audit().due_stops) == ([9_500], [])


@on_bench()
async def test_after_another_refusal_the_free_coins_get_a_stop(bench: Bench) -> None:
    await bench.place(Refusal(-2010, "Account has insufficient balance for requested action."))
    assert (bench.check.cause, bench.touches(), bench.audit().due_stops) == (StopCause.REFUSED, [], [])
    bench.venue.shown_balances = Balances(0, (60,) * len(SPEC.symbols))
    await asyncio.sleep(4)
    await bench.place()
    assert bench.venue.placed[-1].quantity_lots == 60
    assert (bench.check.cover, bench.check.cause) == (Cover.WATCHED, StopCause.LOCKED)
    bench.venue.shown_balances = Balances(0, (100,) * len(SPEC.symbols))
    await asyncio.sleep(5)
    assert bench.audit().due_stops == [0]


@on_bench()
async def test_a_leader_gains_no_pause_from_an_order_that_reaches_the_venue_too_late(bench: Bench) -> None:
    with patch.object(Deadlines, "is_half_over", return_value=True):
        await bench.place(Refusal(-1021, "Timestamp for this request is outside of the recvWindow."))
    assert bench.audit().due_stops == [0]


@on_bench()
async def test_a_stop_stays_a_debt_while_a_trade_holds_it_up(bench: Bench) -> None:
    await bench.want(STOP)
    bench.active.gateway.ledger.stage(Order(request(1, instrument=0), OrderState.SUBMITTED))
    await bench.want(STOP)
    assert (bench.audit().due_stops, bench.audit().working) == ([0], [0])


def test_a_request_with_an_index_that_cannot_be_signed_is_malformed() -> None:
    with pytest.raises(ValueError, match="applied_index"):
        SignStops.decode(SignStops(1, -1).message().body)


@on_bench()
async def test_the_pauses_start_again_once_an_order_has_rested(bench: Bench) -> None:
    busy = Refusal(-1015, "Too many new orders.")
    await bench.place(busy)
    await asyncio.sleep(4)
    name = await bench.place()
    bench.active.gateway.cancel_stops([name], "for a sale")
    bench.active.gateway.ledger.absorb(update(name, OrderState.CANCELLED))
    await bench.place(busy)
    await asyncio.sleep(4)
    assert bench.audit().due_stops == [0]


@on_bench()
async def test_the_owners_cancel_leaves_the_coins_free_for_a_minute(bench: Bench) -> None:
    name = await bench.place()
    bench.active.gateway.ledger.absorb(update(name, OrderState.CANCELLED))
    bench.active.gateway.commit()
    await asyncio.sleep(59)
    assert bench.check == StopCheck(Cover.WATCHED, StopCause.OWNER_CANCELLED, is_overdue=True)
    await asyncio.sleep(3)
    assert bench.audit().due_stops == [0]


@on_bench()
async def test_a_tightened_level_is_watched_and_moves_after_30_s(bench: Bench) -> None:
    await bench.place()
    await bench.want(STOP._replace(trigger_ticks=9_800))
    await asyncio.sleep(29)
    assert (bench.check.cover, bench.audit().due_stops) == (Cover.RESTING, [])
    await asyncio.sleep(3)
    assert bench.audit().due_stops == [0]
    bench.quote(9_700, 9_702)
    assert not (await bench.sign()).payload
    assert bench.touches() == [9_800]


@on_bench()
async def test_a_stop_is_cancelled_only_if_two_voters_name_it(bench: Bench) -> None:
    name = await bench.place()
    await bench.want()
    await bench.want(unwanted=(name,), nodes=(0,))
    assert not bench.venue.cancelled
    await bench.want(unwanted=(name,), nodes=(1,))
    assert bench.venue.cancelled == bench.venue.placed


@on_bench(is_live=False)
async def test_monitors_count_a_stop_order_at_the_step_of_its_fill(bench: Bench) -> None:
    name = await bench.place()
    bench.parts.stops_wanted[0].step = 40  # Both nodes share this report.
    await bench.sign()
    trade = VenueTrade(7, STOP.lots, STOP.trigger_ticks, 0, 0)
    bench.active.gateway.ledger.absorb(VenueUpdate(name, 1, 0, OrderState.FILLED, STOP.lots, (trade,), "", 0))
    assert not (await bench.sign()).payload
    row = bench.parts.feed._row(bench.active.gateway.order(name))
    assert (row.step, row.trigger_price) == (41, STOP.trigger_ticks * SPEC.tick_sizes[0])
    assert bench.parts.feed._totals == {"sent": 1, "filled": 1, "unfilled": 0}


@on_bench(is_live=False)
async def test_on_a_recording_the_response_waits_for_the_voters(bench: Bench) -> None:
    await bench.place()
    assert (await bench.sign()).is_settled
    moved = STOP._replace(trigger_ticks=9_800)
    await bench.want(moved, nodes=(0,))
    assert await bench.sign() is None
    await bench.want(moved, nodes=(1,))
    [response] = map(StopsSigned.decode, bench.received(OrderKind.STOP_ORDERS))
    assert response.payload
    assert not response.is_settled


@on_bench()
async def test_no_stop_is_cancelled_in_a_symbol_that_the_listings_show_as_halted(bench: Bench) -> None:
    name = await bench.place()
    await bench.want(STOP._replace(trigger_ticks=9_000))
    payload = (await bench.sign()).payload
    bench.books.listings = Mock(obstacles=["HALT"])
    successor = await bench.execute(payload)
    assert bench.active.gateway.order(successor).reason.endswith("the symbol is not traded now")
    assert bench.active.gateway.order(name).state is OrderState.ACCEPTED


@on_bench()
async def test_a_halt_that_enough_nodes_report_counts_until_the_venue_has_been_asked(bench: Bench) -> None:
    rules = RulesWatch(AsyncMock(rules=(), rules_interval_factor=1), 600, Listener())
    bench.active.gateway.rules = rules
    for node, is_halted in enumerate((False, True)):
        bench.parts.stops_wanted[node] = StopsWanted([], [], 0, 11, untraded=(0,))
        bench.desk.review_soon()
        await asyncio.sleep(MOMENT_S)
        assert rules.is_halted(0) == is_halted
    reading = asyncio.create_task(rules.run(lambda: True))
    await asyncio.sleep(MOMENT_S)
    reading.cancel()
    assert not rules.is_halted(0)


@on_bench()
async def test_a_closing_position_is_not_watched_and_needs_an_order_once_it_stops_shrinking(bench: Bench) -> None:
    for lots in (100, 60):
        await bench.want(STOP._replace(lots=lots, is_closing=True, is_watched=False))
        await asyncio.sleep(1.5)
        assert bench.desk.due_instruments() == []
    bench.quote(9_000, 9_002)
    await asyncio.sleep(2)
    assert (bench.desk.due_instruments(), bench.touches(), bench.check.cover) == ([0], [], Cover.OFF)
