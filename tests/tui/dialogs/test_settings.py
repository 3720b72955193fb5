"""The settings screen by its keys, and the tour of a first start."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest
from textual import events
from textual.widgets import Input

from core.commands.usage.setting_groups import grouped_settings
from core.session.settings import Settings, load_settings, read_settings, write_settings
from core.session.settings.editing import settings_of
from core.session.settings.sources import read_toml
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import EACH_SIZE, SIZES, drive, screen_text, settle
from tui.app import MonitorApp
from tui.dialogs.settings import SettingsScreen
from tui.dialogs.tour import TourScreen
from tui.keys import keys_file, own_keys


def monitor(path: Path, tour: bool = False) -> tuple[MonitorApp, FakeClient]:
    session = FakeSession(seed=11, cycles=60)
    client = FakeClient(session)
    client.fixed = replace(session.snapshot(), settings=load_settings(nodes=7).model_dump())
    app = MonitorApp(client, Path("profiles"), lambda: session.now_ns, 0.0, config_file=path, tour=tour)
    return app, client


TO_CYCLES = ["down"] * grouped_settings()["Swarm"].index("cycles")
"""From the first setting."""


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_setting_is_explained_checked_changed_and_written(size, tmp_path):
    path = tmp_path / "swarm.toml"
    path.write_text("# mine\nnodes = 5 # five\n", encoding="utf-8")

    async def session():
        app, client = monitor(path)
        async with app.run_test(size=size, notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("S")
            await pilot.pause()
            text = screen_text(app)
            assert "nodes" in text
            assert "runs with 7" in text
            assert "tolerates one faulty node" in text
            await pilot.press("enter", "end", "backspace", "3", "enter")
            await pilot.pause()
            assert "nodes = '3'" in screen_text(app), "refused, and said why"
            await pilot.press("backspace", "9", "enter")
            await pilot.pause()
            assert "1 changed, not written yet" in screen_text(app)
            assert path.read_text(encoding="utf-8") == "# mine\nnodes = 5 # five\n"
            await pilot.press(*TO_CYCLES, "enter", *"12", "enter")
            await pilot.press("ctrl+s")
            text = await settle(app, pilot)
            assert not isinstance(app.screen, SettingsScreen)
            assert "written" in text
            assert client.pressed == [], "no key of the value reached the swarm"

    asyncio.run(session())
    settings = load_settings(path)
    assert (settings.nodes, settings.cycles) == (9, 12)
    assert path.read_text(encoding="utf-8").startswith("# mine\nnodes = 9 # five\n")


@pytest.mark.slow
def test_a_setting_is_found_by_a_part_of_its_name_and_keys_are_told_where_they_act(tmp_path):
    path = tmp_path / "swarm.toml"

    async def session():
        app, _ = monitor(path)
        async with app.run_test(size=(200, 50), notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("S", "slash", *"latency", "enter")
            await pilot.pause()
            assert "Injected delay of every" in screen_text(app)
            await pilot.press("slash", *"keys", "enter", "enter", *"freeze=F99", "enter")
            await pilot.pause()
            assert "unknown key" in screen_text(app), "no monitor would start with it"
            await pilot.press("backspace", "enter", "ctrl+s")
            assert " f9  freeze" in await settle(app, pilot)

    asyncio.run(session())
    assert load_settings(path).keys == "freeze=F9"


@pytest.mark.slow
def test_the_defaults_of_a_live_market_are_shown_and_written_only_if_replaced(tmp_path):
    path = tmp_path / "swarm.toml"

    async def session():
        app, _ = monitor(path)
        async with app.run_test(size=(200, 50)) as pilot:
            await settle(app, pilot)
            await pilot.press("S")
            await pilot.pause()
            for name, text in (("market", "binance:BTCUSDT"), ("step", "1m"), ("toggles", "baseline")):
                await pilot.press("slash", *name, "enter", "enter")
                typed = app.screen.query_one(Input)
                if name == "toggles":
                    assert typed.value == "optimised,m=bft"
                typed.value = text
                await pilot.press("enter")
            await pilot.press("ctrl+s")

    asyncio.run(session())
    assert read_toml(path) == {"market": "binance:BTCUSDT", "step": "1m", "toggles": "baseline"}


@pytest.mark.slow
@pytest.mark.parametrize("is_web", [False, True])
def test_whom_to_alert_holds_for_the_running_swarm_unless_a_web_page_says_it(is_web, tmp_path, monkeypatch):
    running = tmp_path / "session.toml"
    write_settings(load_settings(nodes=7), running)
    monkeypatch.setattr(MonitorApp, "is_web", is_web)

    async def session():
        app, _ = monitor(tmp_path / "swarm.toml")
        app._session_file = running
        async with app.run_test(size=SIZES[1]) as pilot:
            app.action_settings("on_alert")
            await pilot.pause()
            await pilot.press("enter")
            for name in (*"tell", "ctrl+s"):  # as a terminal hands on what came at once
                app.post_message(events.Key(name, name if len(name) == 1 else None))
            await settle(app, pilot)

    asyncio.run(session())
    assert settings_of(tmp_path / "swarm.toml").on_alert == ("" if is_web else "tell")
    assert read_settings(running) == load_settings(nodes=7, on_alert="" if is_web else "tell")


def test_a_required_setting_is_written_although_its_value_is_the_default(tmp_path):
    async def session():
        app, _ = monitor(tmp_path / "swarm.toml")
        async with app.run_test(size=SIZES[1]) as pilot:
            app.action_settings("on_alert")
            await pilot.pause()
            await pilot.press("enter", *"none", "ctrl+s")
            await settle(app, pilot)

    asyncio.run(session())
    assert 'on_alert = "none"' in (tmp_path / "swarm.toml").read_text(encoding="utf-8")


@pytest.mark.slow
def test_escape_leaves_the_value_and_then_the_screen_and_nothing_is_written(tmp_path):
    path = tmp_path / "swarm.toml"

    async def session():
        app, _ = monitor(path)
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            await pilot.press("S", "ctrl+s")
            await pilot.pause()
            assert "nothing has changed" in screen_text(app)
            await pilot.press("enter", "8", "escape")
            assert isinstance(app.screen, SettingsScreen)
            await pilot.press("escape")
            await pilot.pause()
            assert not isinstance(app.screen, SettingsScreen)

    asyncio.run(session())
    assert not path.exists()


@pytest.mark.slow
def test_what_is_being_typed_is_written_too_and_stays_where_it_is_not_valid(tmp_path):
    path = tmp_path / "swarm.toml"
    path.write_text("nodes = 5\n", encoding="utf-8")

    async def session():
        app, _ = monitor(path)
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            await pilot.press("S", "enter", "end", "backspace", "3", "ctrl+s")
            await pilot.pause()
            assert "nodes = '3'" in screen_text(app)
            assert app.screen.query_one(Input).has_focus
            assert path.read_text(encoding="utf-8") == "nodes = 5\n"
            await pilot.press("backspace", "9", "ctrl+s")
            await settle(app, pilot)
            assert not isinstance(app.screen, SettingsScreen)

    asyncio.run(session())
    assert path.read_text(encoding="utf-8") == "nodes = 9\n"


@pytest.mark.slow
def test_a_change_that_the_environment_overrides_is_named(tmp_path, monkeypatch):
    path = tmp_path / "swarm.toml"
    monkeypatch.setenv("TRADETUI_NODES", "6")

    async def session():
        app, _ = monitor(path)
        async with app.run_test(size=SIZES[1], notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("S", "enter", "end", "backspace", "8", "enter")
            await pilot.press(*TO_CYCLES, "enter", *"12", "ctrl+s")
            await settle(app, pilot)
            (told,) = (each.message for each in app._notifications)
            assert told.startswith("nodes, cycles written")
            assert told.endswith("except where the environment overrides it: TRADETUI_NODES")

    asyncio.run(session())
    assert path.read_text(encoding="utf-8").count("= 8") == 1


@pytest.mark.slow
@pytest.mark.parametrize("keys", [("S", "enter"), ("ctrl+p",)])
def test_a_capital_k_that_is_typed_pulls_no_kill_switch(keys, tmp_path):
    async def session():
        app, client = monitor(tmp_path / "swarm.toml")
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            await pilot.press(*keys)
            await pilot.press("K")
            await settle(app, pilot)
            assert app.screen.query_one(Input).value.endswith("K")
            assert client.session.trading == "active"
            await pilot.press("escape", "escape", "K", "K")
            await settle(app, pilot)
            assert client.session.trading == "halted", "anywhere else it acts"

    asyncio.run(session())


@pytest.mark.slow
def test_a_file_that_is_not_valid_is_said_to_be(tmp_path):
    path = tmp_path / "swarm.toml"
    path.write_text("nodes = 99\n", encoding="utf-8")

    async def session():
        app, _ = monitor(path)
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            await pilot.press("S")
            await pilot.pause()
            assert "the file is not valid" in screen_text(app)

    asyncio.run(session())


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_tour_is_one_screen_and_any_key_closes_it(size, tmp_path):
    async def session():
        app, client = monitor(tmp_path / "x.toml", tour=True)
        async with app.run_test(size=size) as pilot:
            while not isinstance(app.screen, TourScreen):  # it comes with the first figures
                await pilot.pause()
            text = await settle(app, pilot)
            assert "nothing here is made up" in text
            assert "quit; trading continues" in text, "all of it is on the screen"
            await pilot.press("b")
            await settle(app, pilot)
            assert not isinstance(app.screen, TourScreen)
            assert client.pressed == []

    asyncio.run(session())


@pytest.mark.slow
def test_a_second_key_that_waited_for_the_tour_leaves_the_monitor_under_it_alone(tmp_path):
    async def session():
        app, _ = monitor(tmp_path / "x.toml", tour=True)
        async with app.run_test(size=SIZES[0]) as pilot:
            await pilot.pause()
            tour = app.screen
            for key in "bs":
                tour.post_message(events.Key(key, key))
            await settle(app, pilot)
            assert not isinstance(app.screen, TourScreen)
            assert len(app.screen_stack) == 1

    asyncio.run(session())


@pytest.mark.slow
def test_a_key_of_ones_own_acts_at_once_and_in_the_next_monitor_until_it_is_taken_back(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))

    async def bind(name, typed, key):
        client = FakeClient(FakeSession(cycles=5))
        app = MonitorApp(client, tick_s=0.0, config_file=tmp_path / name, keymap=own_keys(), keys_file=keys_file())
        async with app.run_test(size=SIZES[0]) as pilot:
            app.action_settings("keys")
            await pilot.pause()
            await pilot.press("enter", "ctrl+u", *typed, "ctrl+s")
            assert f" {key}  freeze" in await settle(app, pilot)
            await pilot.press(key)
            assert "FROZEN" in await settle(app, pilot)

    asyncio.run(bind("here.toml", "freeze=J", "J"))
    assert own_keys() == {"freeze": "J"}
    asyncio.run(bind("elsewhere.toml", "", "space"))
    assert own_keys() == {}


@pytest.mark.slow
def test_a_change_is_not_dropped_without_a_word():
    async def body(app, client, pilot):
        await pilot.press("S", "enter", "ctrl+u", "8", "enter", "escape")
        assert "escape again" in await settle(app, pilot)
        await pilot.press("escape")
        assert not isinstance(app.screen, SettingsScreen)

    drive(SIZES[0], body)


@pytest.mark.slow
def test_settings_stand_under_headings_that_the_cursor_skips():
    async def body(app, client, pilot):
        await pilot.press("S")
        await pilot.pause()
        text = screen_text(app)
        assert text.index("Swarm") < text.index(" nodes ") < text.index("Market data") < text.index(" data_reading ")
        for key in (*["down"] * 7, "pagedown", "pagedown", "end", "pageup", "home", "pageup", "up"):
            await pilot.press(key)
            assert app.screen._chosen() in Settings.model_fields, key

    drive(SIZES[0], body)
