"""When the monitor draws: merged requests, fewer frames with little CPU time, and one instant per frame."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace

import pytest
from textual import events

from tests.support.simulation.virtual_network import run_virtually
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import SIZES, drive, screen_text, settle
from tui.app import FRAME_S, MonitorApp
from tui.pacing import HELD_PRESSES, REST_MAX_S, FramePacer, HeldKey
from tui.widgets.chrome import Banner
from tui.widgets.panel import Panel


class Frames:
    """Runs a pacer on the virtual loop's clock, on which each frame takes `cost_s`."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.cost_s = 0.0
        self.requested: list[bool] = []
        self.is_behind = False
        self.pacer = FramePacer(0.25, self._draw, is_behind=lambda: self.is_behind)
        self._task = asyncio.create_task(self.pacer.run())

    def _draw(self, was_requested: bool) -> None:
        self.requested.append(was_requested)
        self.loop._jumping.now_s += self.cost_s

    async def run(self, seconds: float) -> list[bool]:
        self.requested.clear()
        await asyncio.sleep(seconds)
        return self.requested


def test_many_requests_are_served_by_one_frame():
    async def session():
        frames = Frames()
        for _ in range(90):
            frames.pacer.request()
        assert await frames.run(0.1) == [True]
        assert await frames.run(0.25) == [False]

    run_virtually(session())


def test_frames_are_skipped_while_the_terminal_is_behind_and_a_request_is_kept():
    async def session():
        frames = Frames()
        for _ in range(3):
            frames.is_behind = True
            frames.pacer.request()
            assert await frames.run(3.0) == []
            frames.is_behind = False
            assert await frames.run(0.1) == [True]
        assert not frames.pacer.is_starved

    run_virtually(session())


def test_slow_frames_are_drawn_less_often_but_a_request_does_not_wait_for_the_pause():
    async def session():
        frames = Frames()
        frames.cost_s = 0.45
        await frames.run(6.0)
        assert (frames.pacer.rest_s, frames.pacer.is_starved) == (REST_MAX_S, True)
        frames.pacer.request()
        assert await frames.run(1.0) == [True]
        frames.cost_s = 0.0
        await frames.run(20.0)
        assert not frames.pacer.is_starved

    run_virtually(session())


def test_expensive_frames_that_get_their_cpu_time_are_not_starved(monkeypatch):
    async def session():
        frames = Frames()
        monkeypatch.setattr(time, "process_time", frames.loop.time)
        frames.cost_s = 0.3
        await frames.run(5.0)
        assert not frames.pacer.is_starved

    run_virtually(session())


def test_only_old_repeats_of_a_held_arrow_are_dropped():
    def dropped(key: str, age_s: float, is_starved: bool = False) -> int:
        held, event = HeldKey(), events.Key(key, None)
        event.time = time.monotonic() - age_s
        return sum(held.is_stale(event, is_starved) for _ in range(20))

    assert [dropped("left", 60.0), dropped("left", -60.0), dropped("K", 60.0)] == [20 - HELD_PRESSES, 0, 0]
    assert dropped("left", -60.0, is_starved=True) == 20 - HELD_PRESSES


@pytest.mark.slow
def test_all_panels_of_a_screen_are_drawn_from_the_same_view():
    async def body(app, client, pilot):
        for key in "1234567":
            await pilot.press(key)
            await settle(app, pilot)
            for _ in range(3):
                client.session.advance(1)
                app.tick(at_once=False)
                panels = [panel for panel in app.screen.query(Panel) if not isinstance(panel, Banner)]
                assert all(panel._view is panels[0]._view for panel in panels), key
                assert app.shown().table.cycles == len(client.session.cycles)

    drive(SIZES[2], body, cycles=20)


def paced() -> tuple[MonitorApp, FakeClient]:
    client = FakeClient(FakeSession(seed=11, cycles=40))
    return MonitorApp(client, clock_ns=lambda: client.session.now_ns, tick_s=FRAME_S), client


@pytest.mark.slow
def test_presses_that_arrive_together_take_one_snapshot(monkeypatch):
    async def session():
        app, client = paced()
        async with app.run_test(size=SIZES[0]):
            snapshot, taken = client.snapshot(), []
            monkeypatch.setattr(client, "snapshot", lambda: taken.append(1) or snapshot)
            for _ in range(30):
                app.action_scrub(-1)
            assert taken == []
            await asyncio.get_running_loop().pass_time(1.0, 0.0)
            assert "FROZEN" in screen_text(app)
            assert len(taken) < 10

    asyncio.run(session())


@pytest.mark.slow
def test_prepared_screens_look_like_new_ones_also_after_a_resize_and_another_theme():
    async def pictures(app: MonitorApp) -> list[str]:
        found = []
        async with app.run_test(size=SIZES[1]) as pilot:
            await asyncio.get_running_loop().pass_time(10.0, 0.0)
            app.theme = "textual-light"
            await pilot.resize_terminal(*SIZES[0])
            for key in "23451":
                await pilot.press(key)
                await asyncio.get_running_loop().pass_time(1.0, 0.0)
                await settle(app, pilot)
                found.append([list(line) for line in app.screen._compositor.render_strips()])
        return found

    client = FakeClient(FakeSession(seed=11, cycles=40))
    unprepared = MonitorApp(client, clock_ns=lambda: client.session.now_ns, tick_s=0.0)
    assert asyncio.run(pictures(paced()[0])) == asyncio.run(pictures(unprepared))


@pytest.mark.slow
def test_a_first_record_that_follows_its_commit_does_not_wait_for_the_next_frame():
    async def session():
        client = FakeClient(FakeSession(seed=11, cycles=1))
        client.fixed = replace(client.snapshot(), cycles=())
        app = MonitorApp(client, clock_ns=lambda: client.session.now_ns, tick_s=600.0)
        async with app.run_test(size=SIZES[0]):
            await asyncio.get_running_loop().pass_time(1.0, 0.0)
            assert app.shown().table.cycles == 0
            client.fixed = None
            await asyncio.get_running_loop().pass_time(1.0, 0.0)
            assert app.shown().table.cycles == 1

    asyncio.run(session())
