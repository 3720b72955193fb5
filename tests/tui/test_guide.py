"""The guided tour on the invented session: its steps, its result, how it stops, and where it is refused."""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import replace
from xml.etree import ElementTree

import pytest

from core.analysis import tour
from core.model.conditions import Condition
from core.model.order_times import OrderTimes
from core.model.toggles import parse_toggles
from core.report import tour_card
from tests.support.tui.pilot import SIZES, drive, screen_text, settle
from tui.dialogs.guide import StaircaseScreen, TourQuestion
from tui.guide import VISITS

pytestmark = pytest.mark.slow
OWN = parse_toggles("p,d=topk")


@pytest.fixture(autouse=True)
def quick(monkeypatch, tmp_path):
    monkeypatch.setattr(tour, "POLL_S", 0.001)
    monkeypatch.chdir(tmp_path)


def prepare(app, client):
    session = client.session
    session.toggles, app.guide.step_s = OWN, 0.0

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
def test_a_whole_tour_ends_with_a_staircase_that_can_be_saved(size, tmp_path):
    async def body(app, client, pilot):
        prepare(app, client)
        client.session.captions = ("strategy <b>|mine.py", "numpy kernels: 2 of 12 compiled")
        await pilot.press("3", "space", "T")
        assert isinstance(app.screen, TourQuestion)
        await pilot.press("y")
        assert "Tour 1/6  Everything is off" in await settle(app, pilot)
        await trade_until(app, client, lambda: not app.guide.is_running)
        text = await settle(app, pilot)
        assert isinstance(app.screen, StaircaseScreen)
        assert all(step.name in text for step in tour.STEPS)
        assert "Killing the leader paused trading for 1.5 s" in text
        assert "2 of 12" not in text.partition("Conditions")[2].partition("\n")[0]
        assert client.faults == [(2, "kill")]
        assert client.session.toggles == OWN
        assert {each.toggles.dtw_kernel for each in list(client.session.cycles)[120:]} == {OWN.dtw_kernel}
        await pilot.press("s")
        assert "Saved tour.svg and tour.md in profiles/" in await settle(app, pilot)
        assert client.pressed == []

    drive(size, body)
    (folder,) = (tmp_path / "profiles").iterdir()
    rows = [line.split(" | ") for line in (folder / "tour.md").read_text("utf-8").splitlines() if line.startswith("| ")]
    assert [row[2] for row in rows] == ["rounds", "20", "1", "1", "1", "1", "1"]
    assert "strategy <b>|mine.py" in "".join(ElementTree.parse(folder / "tour.svg").getroot().itertext())


def test_the_explanations_fit_their_windows():
    assert all(len(step.brief) <= 80 - 11 and len(step.explanation) <= 118 - 11 for step in tour.STEPS)
    assert all(len(visit.brief) <= 78 - 11 and len(visit.explanation) <= 118 - 11 for visit in VISITS.values())


def test_the_tour_shows_the_vote_and_the_signals_but_measures_no_cycle_meanwhile(monkeypatch):
    async def body(app, client, pilot):
        visited = []
        unmeasured = set()

        async def stay(guided, duration_s):
            assert guided.visit.brief in await settle(app, pilot)
            visited.append(app.current_mode)
            client.session.advance(10)
            unmeasured.add(client.session.cycle)

        monkeypatch.setattr("tui.guide._VisitingTour._stay", stay)
        prepare(app, client)
        await pilot.press("T", "y")
        while app.guide.is_running:
            if app.current_mode == "monitor":
                client.session.advance(2)
            await asyncio.sleep(0.005)
        assert (visited, app.current_mode) == (["swarm", "swarm", "signals"], "monitor")
        assert unmeasured.isdisjoint(record.cycle for step in app.guide._tour._timed for record in step)

    drive(SIZES[0], body)


@pytest.mark.parametrize(
    ("keys", "said"), [(("escape",), "tour stopped"), (("T",), "tour stopped"), (("K", "K"), "trading is halted")]
)
def test_escape_and_the_kill_switch_end_the_tour_and_restore_the_toggles(keys, said):
    async def body(app, client, pilot):
        prepare(app, client)
        app.guide.is_new_session = True
        await pilot.press("T")
        await trade_until(app, client, lambda: client.session.toggles.batching)
        for key in "saef":
            await pilot.press(key)
            assert "the tour is running" in await settle(app, pilot)
        await pilot.press("down", "escape")
        assert not app.guide.work.is_cancelled, "that escape only left the table"
        await pilot.press(*keys)
        while app.guide.is_running:
            await pilot.pause(0.01)
        assert said in await settle(app, pilot)
        assert (client.session.toggles, client.faults, client.pressed, client.exports) == (OWN, [], [], [])
        assert not isinstance(app.screen, StaircaseScreen)

    drive(SIZES[0], body)


def test_leaving_during_a_tour_restores_the_toggles():
    async def body(app, client, pilot):
        prepare(app, client)
        await pilot.press("T", "y")
        await trade_until(app, client, lambda: client.session.toggles.batching)
        assert app.unsettled
        assert await app.settle() == []
        assert client.session.toggles == OWN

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
        app.guide.is_new_session = True
        await pilot.press("T")
        await settle(app, pilot)
        assert reason in " ".join(each.message for each in app._notifications)
        assert app.guide.work is None
        assert "Tour 1" not in screen_text(app)

    drive(SIZES[1], body)


def test_only_y_confirms_the_tour_of_an_existing_session():
    async def body(app, client, pilot):
        await pilot.press("T", "T", "enter")
        await settle(app, pilot)
        assert not isinstance(app.screen, TourQuestion)
        assert app.guide.work is None

    drive(SIZES[0], body)


def toured(change_record):
    """Return the Markdown of a tour in which `change_record` edits every cycle."""
    texts = []

    async def body(app, client, pilot):
        prepare(app, client)
        guided = tour.Tour(client, step_s=0.0)
        running = asyncio.create_task(guided.run(print))
        while not running.done():
            client.session.advance(1)
            client.session.cycles[-1] = change_record(client.session.cycles[-1])
            await asyncio.sleep(0.002)
        await running
        texts.append(tour_card.as_markdown(guided))

    drive(SIZES[0], body)
    return texts[0]


def test_the_first_sentence_of_a_tour_says_that_fills_came_later():
    def queue_orders(record):
        if record.toggles.async_confirmation:
            return replace(record, wall_ms=10.0, order_times=OrderTimes((900.0,)))
        return replace(record, wall_ms=100.0, order_times=OrderTimes((100.0,)))

    text = toured(queue_orders)
    assert "\n\nAll on, with Raft, cycles are 10× faster, but fills come 9.0× later. At “the rest on”" in text
    assert "| 900 ms | 0.11× (" in text


def test_a_tour_neither_mixes_nor_compares_two_conditions():
    batched = itertools.count()

    def move_apart(record):
        if record.toggles.batching and next(batched) >= 4:
            return replace(record, wall_ms=500.0, condition=Condition.CONTINENTS)
        return record

    text = toured(move_apart)
    assert "There is no overall result" in text
    assert "The condition changed from none to two continents at “b batching”" in text
    assert "| b batching | 500 ms | 1 | 8.9 kB |  |" in text
