"""What nodes and gateway push to whoever attaches, goes and comes back."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from itertools import count, pairwise
from typing import Any

import pytest

import core.session.process.push_schedule
from core.market.load import load_market
from core.model.messages import NodeReport, Telemetry, gateway_report, node_report, unpack
from core.model.orders import Order, OrderRequest, TimeInForce
from core.model.proposals import Side
from core.model.records import EventRow, OrderState, Severity
from core.node.events import EventLog
from core.node.telemetry import RECORDS_PER_MESSAGE, NodeTelemetry
from core.orders.gateway.monitors import ROWS_KEPT
from core.session.process.push_schedule import BESIDE_INTERVAL_S, PUSH_INTERVAL_S, PushSchedule
from net.messages import Application
from tests.support.gateway.context import make_feed
from tests.support.tui.fixtures import FakeSession

OPERATOR = 2_000


class Wire:
    def __init__(self) -> None:
        self.sent: list[Application] = []

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool:
        self.sent.append(message)
        return True

    def events(self) -> list[str]:
        """Only counts the pushes since the last call."""
        read: dict[int, Any] = {Telemetry.STATUS: node_report, Telemetry.GATEWAY: gateway_report}
        reports = [read[message.kind](message.body) for message in self.sent]
        self.sent.clear()
        return [event.text for report in reports for event in report.events]


def order(name: str) -> Order:
    request = OrderRequest(name, 0, Side.BUY, 1, 100, TimeInForce.GTC, 1, 1, 1, 0)
    return Order(request, OrderState.ACCEPTED)


def status(events: tuple[EventRow, ...]) -> NodeReport:
    snapshot = FakeSession(seed=5, cycles=1).snapshot()
    return NodeReport(snapshot.nodes[0], snapshot.toggles, 1, 2, 3, (), 1.0, 2.0, events, (), "us-stocks")


def test_a_node_tells_who_comes_back_what_it_does_not_know_yet_once() -> None:
    """A recorder that was killed with news in hand comes back under the same name."""
    wire = Wire()
    log = EventLog("node 0")
    telemetry = NodeTelemetry(log, wire, status, leads=lambda: False)
    log.add(Severity.INFO, "one")
    telemetry.subscribe(OPERATOR, 1, 0)
    telemetry._push(OPERATOR)
    telemetry._push(OPERATOR)
    assert wire.events() == ["one"]
    heard_ns = log.rows()[-1].time_ns
    log.add(Severity.INFO, "two")
    telemetry._push(OPERATOR)
    assert wire.events() == ["two"]
    telemetry.subscribe(OPERATOR, 1, heard_ns)
    telemetry._push(OPERATOR)
    assert wire.events() == ["two"], "pushed, and never heard"
    telemetry.subscribe(OPERATOR, 1, 0)
    telemetry._push(OPERATOR)
    assert wire.events() == ["one", "two"]


def test_who_is_told_the_same_at_the_same_time_costs_no_second_report(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 100.0
    monkeypatch.setattr("core.node.telemetry.time.monotonic", lambda: now_s)
    monkeypatch.setattr("core.session.process.push_schedule.time.time", lambda: now_s)
    reports: list[tuple[EventRow, ...]] = []

    def counted(events: tuple[EventRow, ...]) -> NodeReport:
        reports.append(events)
        return status(events)

    wire = Wire()
    log = EventLog("node 0")
    telemetry = NodeTelemetry(log, wire, counted, leads=lambda: False)
    log.add(Severity.INFO, "one")
    for operator in (OPERATOR, OPERATOR + 1):
        telemetry.subscribe(operator, 1, 0)
    telemetry._push(OPERATOR)
    telemetry._push(OPERATOR + 1)
    assert (len(reports), wire.events()) == (1, ["one", "one"])
    now_s += BESIDE_INTERVAL_S
    telemetry._push(OPERATOR)
    telemetry._push(OPERATOR + 1)
    assert (len(reports), wire.events()) == (2, [])


def test_a_leader_sends_all_cycles_at_once_and_one_status_per_frame(monkeypatch):
    now_s = 100.0 - PUSH_INTERVAL_S
    monkeypatch.setattr("core.session.process.push_schedule.time.time", lambda: now_s)
    wire = Wire()
    log = EventLog("node 0")
    telemetry = NodeTelemetry(log, wire, status, leads=lambda: False)
    telemetry.subscribe(OPERATOR, 1, 0)
    model = FakeSession(seed=5, cycles=1).snapshot().cycles[0]
    numbers = count(1)
    both = [Telemetry.CYCLES, Telemetry.STATUS]

    def push(record):
        nonlocal now_s
        now_s += PUSH_INTERVAL_S
        wire.sent.clear()
        if record is not None:
            telemetry.add_cycle(replace(record, cycle=next(numbers)))
        telemetry._push(OPERATOR)
        return [message.kind for message in wire.sent]

    cycles = [Telemetry.CYCLES]
    assert [push(model) for _ in range(6)] == [both, cycles, cycles, both, cycles, both]
    log.add(Severity.INFO, "news")
    assert push(model) == both, "an event does not wait"
    switched = replace(model, toggles=replace(model.toggles, batching=not model.toggles.batching))
    assert push(switched) == both, "nor does a change of the toggles"
    assert [push(None) for _ in range(3)] == [[Telemetry.STATUS], [], [Telemetry.STATUS]]


def test_who_stops_says_the_last_of_it() -> None:
    wire = Wire()
    log = EventLog("node 0")
    telemetry = NodeTelemetry(log, wire, status, leads=lambda: False)
    telemetry.subscribe(OPERATOR, 1, 0, 1.0)
    log.add(Severity.INFO, "last")
    asyncio.run(telemetry.close())
    assert wire.events() == ["last"]


def test_who_stops_tells_every_cycle_however_many_a_message_takes() -> None:
    wire = Wire()
    log = EventLog("node 0")
    telemetry = NodeTelemetry(log, wire, status, leads=lambda: False)
    telemetry.subscribe(OPERATOR, 1, 0, 1.0)
    model = FakeSession(seed=5, cycles=1).snapshot().cycles[0]
    numbers = range(1, 2 * RECORDS_PER_MESSAGE + 8)
    for number in numbers:
        telemetry.add_cycle(replace(model, cycle=number))
    asyncio.run(telemetry.close())
    messages = [unpack(message.body) for message in wire.sent if message.kind == Telemetry.CYCLES]
    assert [row["cycle"] for rows in messages for row in rows] == list(numbers)


class WallClock:
    """Its sleeps take no time but their own, which is `late_s` too long."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, now_s: float = 1_800_000_000.03, late_s: float = 0.0) -> None:
        self.now_s, self.late_s = now_s, late_s
        self._sleep = asyncio.sleep
        monkeypatch.setattr(core.session.process.push_schedule.asyncio, "sleep", self._pass)
        monkeypatch.setattr(core.session.process.push_schedule.time, "time", lambda: self.now_s)

    async def _pass(self, seconds: float) -> None:
        self.now_s += seconds + self.late_s
        await self._sleep(0)

    async def pushes(self, turns: int, *, leads: bool, push_bytes: int = 0) -> list[tuple[int, float]]:
        """Who was pushed to when; the second subscriber asks for news each second."""
        told: list[tuple[int, float]] = []
        schedule = PushSchedule(lambda operator: told.append((operator, self.now_s)), lambda: leads, lambda: push_bytes)
        schedule.add(OPERATOR, PUSH_INTERVAL_S)
        schedule.add(OPERATOR + 1, 1.0)
        schedule.start()
        for _ in range(turns):
            await self._sleep(0)
        schedule.remove(OPERATOR)
        schedule.remove(OPERATOR + 1)
        await schedule.close()
        return told


def test_who_leads_is_heard_more_often_than_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = WallClock(monkeypatch)
    for leads, a_second in ((True, 10), (False, 2)):
        told = [operator for operator, _ in asyncio.run(clock.pushes(202, leads=leads))]
        assert told.count(OPERATOR) == pytest.approx(20 * a_second, abs=a_second)
        assert told.count(OPERATOR + 1) == pytest.approx(20, abs=1), "who asks for less gets that of both"


def test_the_larger_a_push_the_fewer_there_are(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = WallClock(monkeypatch)
    for push_bytes, leads, a_second in (
        (60_000, True, 5),
        (60_000, False, 2),
        (10**7, True, 1.25),
        (10**7, False, 1.25),
    ):
        told = [operator for operator, _ in asyncio.run(clock.pushes(202, leads=leads, push_bytes=push_bytes))]
        assert told.count(OPERATOR) == pytest.approx(20 * a_second, abs=a_second)


@pytest.mark.parametrize("late_s", [0.0, -0.001, 0.004])
def test_every_process_pushes_at_the_same_tenths_of_a_second(monkeypatch: pytest.MonkeyPatch, late_s: float) -> None:
    for began_s in (1_800_000_000.03, 1_800_000_000.27):
        clock = WallClock(monkeypatch, began_s, late_s)
        told = asyncio.run(clock.pushes(100, leads=False))
        assert len(told) > 10
        assert {operator for operator, at_s in told[:2] if at_s < began_s + 0.16} == {OPERATOR, OPERATOR + 1}, "at once"
        for operator, at_s in told[2:]:
            step_s = 0.5 if operator == OPERATOR else 1.0
            assert abs(at_s - round(at_s / step_s) * step_s) < 0.006


def test_late_timers_and_a_clock_that_is_set_back_leave_out_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = WallClock(monkeypatch, late_s=0.37)
    told = asyncio.run(clock.pushes(100, leads=True))
    slow = [at_s for operator, at_s in told if operator != OPERATOR]
    assert max(after - before for before, after in pairwise(slow)) < 1.9
    clock.late_s, before = 0.0, clock.now_s

    async def set_back() -> list[tuple[int, float]]:
        pushes = asyncio.ensure_future(clock.pushes(100, leads=True))
        await clock._sleep(0)
        clock.now_s -= 3600.0
        return await pushes

    told = asyncio.run(set_back())
    assert clock.now_s < before - 3500.0
    assert len(told) > 90


def test_the_gateway_tells_no_event_twice_to_who_was_away() -> None:
    wire = Wire()
    feed = make_feed(wire, load_market("us-stocks").spec)
    feed.event(Severity.INFO, "one")
    feed.subscribe(OPERATOR)
    feed._push(OPERATOR)
    assert wire.events() == ["one"]
    heard_ns = feed._events[-1][1].time_ns
    feed.event(Severity.INFO, "two")
    feed.subscribe(OPERATOR, heard_ns)
    feed._push(OPERATOR)
    feed._push(OPERATOR)
    assert wire.events() == ["two"]


def test_events_after_a_clock_was_set_back_are_told(monkeypatch: pytest.MonkeyPatch) -> None:
    now_ns = 10**18
    monkeypatch.setattr("core.orders.gateway.monitors.time.time_ns", lambda: now_ns)
    wire = Wire()
    feed = make_feed(wire, load_market("us-stocks").spec)
    log = EventLog("node 0")
    telemetry = NodeTelemetry(log, wire, status, leads=lambda: False)
    for tell in (feed.event, log.add):
        tell(Severity.INFO, "before")
    now_ns -= 3_600 * 10**9
    for tell in (feed.event, log.add):
        tell(Severity.INFO, "meanwhile")
    feed.subscribe(OPERATOR, 10**18)
    telemetry.subscribe(OPERATOR, 1, 10**18)
    for tell in (feed.event, log.add):
        tell(Severity.INFO, "after")
    feed._push(OPERATOR)
    assert wire.events() == ["meanwhile", "after"]
    telemetry._push(OPERATOR)
    assert wire.events() == ["meanwhile", "after"]


def test_orders_that_nobody_could_be_told_of_are_counted() -> None:
    wire = Wire()
    feed = make_feed(wire, load_market("us-stocks").spec)
    feed.subscribe(OPERATOR)
    for number in range(ROWS_KEPT + 50):
        feed.reported(order(f"o-{number}"))
    feed._push(OPERATOR)
    assert wire.events() == [], "who comes is told of the newest, and of no others"
    for number in range(ROWS_KEPT + 7):
        feed.reported(order(f"o-{number}"))
    feed._push(OPERATOR)
    assert wire.events() == ["7 order updates were dropped because a monitor could not keep up"]
    feed._push(OPERATOR)
    assert wire.events() == []


def test_only_the_first_cycle_is_pushed_ahead_of_the_schedule(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(PushSchedule, "_push_forever", lambda _: asyncio.Event().wait())
    wire = Wire()
    log = EventLog("node 0")
    telemetry = NodeTelemetry(log, wire, status, leads=lambda: False)

    async def work() -> None:
        telemetry.start()
        telemetry.subscribe(OPERATOR, 1, 0)
        for record in FakeSession(seed=5, cycles=2).cycles:
            telemetry.add_cycle(record)
            await asyncio.sleep(0)
            assert [message.kind for message in wire.sent] == [Telemetry.CYCLES, Telemetry.STATUS]
        await telemetry.close()

    asyncio.run(work())
