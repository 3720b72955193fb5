"""The guided tour on the invented session: its steps, its result, how it stops, and where it is refused."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.model.conditions import Condition
from core.model.toggles import parse_toggles
from core.observe.analysis import tour
from tests.support.tui.pilot import SIZES, drive, screen_text, settle
from tui.dialogs.guided_tour import TourQuestion
from tui.guided_tour import VISITS

pytestmark = pytest.mark.slow
OWN = parse_toggles("p,d=topk")


@pytest.fixture(autouse=True)
def quick(monkeypatch, tmp_path):
    monkeypatch.setattr(tour, "POLL_S", 0.001)
    monkeypatch.chdir(tmp_path)


def prepare(app, client):
    session = client.session
    session.toggles, app.guided_tour.step_s = OWN, 0.0

    async def kill_node(node):
        client.faults.append((node, "kill"))
        session.leader, session.now_ns = node + 1, session.now_ns + 1_500_000_000
        return "killed"

    client.kill_node = kill_node


async def trade_until(app, client, is_done):
    while not is_done():
        client.session.advance(2)
        await asyncio.sleep(0.005)
        app.tick()


@pytest.mark.parametrize("size", SIZES[:2])
@pytest.mark.ci_cases("size0")
def test_a_whole_tour_ends_on_the_table_of_results(size):
    async def body(app, client, pilot):
        prepare(app, client)
        await pilot.press("3", "space", "T")
        assert isinstance(app.screen, TourQuestion)
        await pilot.press("y")
        assert "Tour 1/8  Everything is off" in await settle(app, pilot)
        await trade_until(app, client, lambda: not app.guided_tour.is_running)
        text = await settle(app, pilot)
        assert "The bottleneck is" in text
        assert "Killing the leader paused trading for 1.5 s" in " ".join(each.message for each in app._notifications)
        rows = app.shown().key_results.rows[1:6]
        assert ["".join(row.keys) for row in rows] == ["d", "b", "s", "m", "oxzpc"]
        assert [row.figures.rounds for row in rows] == [20, 1, 1, 1, 1]
        assert client.faults == [(2, "kill")]
        assert client.session.toggles == OWN
        assert {each.toggles.dtw_kernel for each in list(client.session.cycles)[120:]} == {OWN.dtw_kernel}
        assert client.pressed == []
        narrow = [each.toggles for each in client.session.cycles if each.condition is Condition.NARROW_LINK]
        assert [each.serialization for each in dict.fromkeys(narrow)][-2:] == ["msgpack", "capnp"]
        assert client.session.condition is Condition.NONE

    drive(size, body)


def test_the_explanations_fit_their_windows():
    assert all(len(step.brief) <= 80 - 11 and len(step.explanation) <= 118 - 11 for step in tour.STEPS)
    assert all(len(visit.brief) <= 78 - 11 and len(visit.explanation) <= 118 - 11 for visit in VISITS.values())


def test_the_tour_shows_the_vote_and_the_signals(monkeypatch):
    async def body(app, client, pilot):
        visited = []

        async def stay(guided, duration_s):
            assert guided.visit.brief in await settle(app, pilot)
            visited.append(app.current_mode)

        monkeypatch.setattr("tui.guided_tour._VisitingTour._stay", stay)
        prepare(app, client)
        await pilot.press("T", "y")
        while app.guided_tour.is_running:
            if app.current_mode == "monitor":
                client.session.advance(2)
            await asyncio.sleep(0.005)
        assert (visited, app.current_mode) == (["swarm", "swarm", "signals"], "compare")

    drive(SIZES[0], body)


@pytest.mark.parametrize(
    ("keys", "said"), [(("escape",), "tour stopped"), (("T",), "tour stopped"), (("K", "K"), "trading is halted")]
)
def test_escape_and_the_kill_switch_end_the_tour_and_restore_the_toggles(keys, said):
    async def body(app, client, pilot):
        prepare(app, client)
        app.guided_tour.is_new_session = True
        await pilot.press("T")
        await trade_until(app, client, lambda: client.session.toggles.batching)
        for key in "saef":
            await pilot.press(key)
            assert "the tour is running" in await settle(app, pilot)
        await pilot.press("down", "escape")
        assert not app.guided_tour.work.is_cancelled, "that escape only left the table"
        await pilot.press(*keys)
        while app.guided_tour.is_running:
            await pilot.pause(0.01)
        assert said in await settle(app, pilot)
        assert (client.session.toggles, client.faults, client.pressed, client.exports) == (OWN, [], [], [])
        assert app.current_mode == "monitor"

    drive(SIZES[0], body)


def test_leaving_during_a_tour_restores_the_toggles_and_the_condition():
    async def body(app, client, pilot):
        prepare(app, client)
        client.session.condition = Condition.REGION
        await pilot.press("T", "y")
        while client.session.condition is Condition.REGION:
            client.session.advance(2)
            await asyncio.sleep(0.005)
        assert app.unsettled
        assert await app.settle() == []
        assert (client.session.toggles, client.session.condition) == (OWN, Condition.REGION)

    drive(SIZES[0], body)


@pytest.mark.parametrize(
    ("changes", "attributes", "reason"),
    [
        ({"settings": {"venue_address": "ws://127.0.0.1:1"}}, {}, "outside venue"),
        ({"hosts": {"node-0": "a:1"}}, {}, "several hosts"),
        ({"trading": "reducing"}, {}, "Trading is reducing"),
        ({}, {"may_stop": False}, "another machine"),
        ({}, {"read_only": True}, "read-only"),
    ],
)
def test_a_swarm_that_may_trade_for_real_is_not_toured(changes, attributes, reason):
    async def body(app, client, pilot):
        client.fixed = replace(client.snapshot(), **changes)
        vars(client).update(attributes)
        app.guided_tour.is_new_session = True
        await pilot.press("T")
        await settle(app, pilot)
        assert reason in " ".join(each.message for each in app._notifications)
        assert app.guided_tour.work is None
        assert "Tour 1" not in screen_text(app)

    drive(SIZES[1], body)


def test_only_y_confirms_the_tour_of_an_existing_session():
    async def body(app, client, pilot):
        await pilot.press("T", "T", "enter")
        await settle(app, pilot)
        assert not isinstance(app.screen, TourQuestion)
        assert app.guided_tour.work is None

    drive(SIZES[0], body)
