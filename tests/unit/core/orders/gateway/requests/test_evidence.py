"""When gateway and venue had an order in hand: kept as it happens, and told to whoever asks."""

from __future__ import annotations

import asyncio
import base64
from pathlib import Path

import msgspec
import pytest

from core.exchanges.connectors.connector import NoAnswer, Refusal
from core.model.messages import OrderKind
from core.orders.gateway.requests.evidence import VenueTimes
from core.session.credentials import Credentials
from core.timing.causes.evidence import NO_CYCLE
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.cycle_trace import SwarmTrace
from core.timing.event_log import EventLog
from core.timing.events import EventKind
from tests.support.gateway.fake_connector import request
from tests.support.gateway.order_desk import LEADER, PAYLOAD, STEP, Desk, run
from tests.support.venue.api import api, call, limit, signed

ALWAYS = (NO_CYCLE, 0, 1 << 62)


@pytest.fixture(autouse=True)
def empty_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FLIGHT_RECORDER, "log", EventLog())


def test_an_order_leaves_its_times_at_the_desk_and_on_the_wire(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        (name,) = values["ids"]
        desk.desk.prepare(LEADER, {"epoch": 1, "index": 1, "payload": PAYLOAD})
        desk.desk.execute(LEADER, values, STEP)
        prepared, executed = FLIGHT_RECORDER.log.events
        assert (prepared.kind, prepared.step, prepared.orders) == (EventKind.PREPARE, STEP, ())
        assert (executed.kind, executed.step, executed.orders) == (EventKind.EXECUTE, STEP, (name,))
        desk.connector.answers[name](Refusal(-2010, "Insufficient balance."))
        placed = FLIGHT_RECORDER.log.events[-1]
        assert (placed.kind, placed.step, placed.orders) == (EventKind.PLACE, STEP, (name,))
        assert (placed.error_type, placed.problem) == ("-2010", "Insufficient balance.")
        assert prepared.end_ns <= executed.start_ns <= placed.start_ns <= executed.end_ns <= placed.end_ns

    run(tmp_path, work)


def test_a_refused_message_leaves_its_reason_and_none_of_its_names(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        desk.desk.execute(LEADER, desk.message(PAYLOAD) | {"ids": ["x" * 5_000]}, 7)
        assert desk.answer()[0] == OrderKind.REFUSED
        (refused,) = FLIGHT_RECORDER.log.events
        assert (refused.kind, refused.step, refused.orders) == (EventKind.EXECUTE, 7, ())
        assert refused.error_type == "GuardError"
        assert "client order ids are not those" in refused.problem

    run(tmp_path, work)


def test_no_answer_says_whether_the_link_went(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        for answer in (NoAnswer("no answer within 5 ms"), NoAnswer("cut", link_lost=True)):
            desk.desk.answered(request("order"), 0, answer)

    run(tmp_path, work)
    found = [(each.error_type, each.problem) for each in FLIGHT_RECORDER.log.events]
    assert found == [("no_answer", "no answer within 5 ms"), ("link_lost", "cut")]


def test_the_venue_times_orders_and_no_other_requests() -> None:
    spot = api()
    for name in ("first", "second"):
        spot.times.request()
        assert "result" in call(spot, "order.place", limit(name))
        spot.times.journalled()
    spot.times.request()
    call(spot, "openOrders.status", signed())
    spot.times.journalled()
    (packed,) = call(spot, "replay.times", signed(windows="_".join(map(str, ALWAYS))))["result"]["excerpts"]
    first, second = msgspec.msgpack.decode(base64.b64decode(packed), type=SwarmTrace).work
    assert (first.orders, second.orders) == (("first",), ("second",))
    assert first.start_ns <= first.end_ns <= second.start_ns <= second.end_ns


def test_a_venue_that_cannot_be_reached_has_no_excerpts(tmp_path: Path) -> None:
    times = VenueTimes(tmp_path / "rest.port", lambda: Credentials("key", "secret"))
    assert asyncio.run(times.excerpts([ALWAYS])) == []
