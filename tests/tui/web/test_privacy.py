"""A page with control neither sees nor edits secrets, code, files or addresses."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest
from textual.widgets import OptionList, Static

from core.model.records import EventRow, Severity
from core.session.settings import Settings
from tests.support.tui.fixtures import FakeClient, FakeSession
from tui.app import MonitorApp
from tui.web.privacy import PAGE_SETTINGS

SECRET = "hunter2"
CONFIG = f"""
on_alert = "tell --key {SECRET}"
headlines = "http://127.0.0.1:1/{SECRET}"
fix_order_fields = "554={SECRET}"
"""


@pytest.fixture
def on_page(tmp_path, monkeypatch):
    """Run `body(app, pilot)` in a monitor that is a page with control; return the configuration file's text."""
    monkeypatch.setattr(MonitorApp, "is_web", True)
    path = tmp_path / "tradetui.toml"

    def run(body, config=CONFIG, **snapshot):
        path.write_text(config, encoding="utf-8")
        session = FakeSession(seed=11, cycles=5)
        client = FakeClient(session)
        client.fixed = replace(session.snapshot(), **snapshot)

        async def drive():
            app = MonitorApp(client, tmp_path, lambda: session.now_ns, 0.0, config_file=path)
            async with app.run_test(size=(120, 40)) as pilot:
                await body(app, pilot)

        asyncio.run(drive())
        return path.read_text(encoding="utf-8")

    return run


async def edit(app, pilot, name, *keys):
    """Open the setting, press `keys`, and return the screen's message."""
    app.action_settings(name)
    await pilot.pause()
    await pilot.press(*keys)
    return str(app.screen.query_one("#problem", Static).content)


def test_no_setting_that_names_code_a_file_or_an_address_is_listed():
    withheld = {"on_alert", "strategy", "data", "patterns", "headlines", "market", "market_address", "venue_address"}
    withheld |= {"venue_keys", "fix_order_fields", "http_port", "kept_sessions", "recording_mb_max", "serve_proxies"}
    assert Settings.model_fields.keys() - withheld >= PAGE_SETTINGS


@pytest.mark.slow
def test_withheld_settings_are_neither_shown_nor_edited(on_page):
    async def body(app, pilot):
        assert "cannot be viewed or changed" in await edit(app, pilot, "on_alert", "enter")
        listed = app.screen.query_one(OptionList)
        assert SECRET not in "".join(str(option.prompt) for option in listed.options)
        listed.highlighted = listed.get_option_index("pace")
        await pilot.press("enter")
        listed.highlighted = listed.get_option_index("on_alert")  # as a click does
        await pilot.press("ctrl+s", "ctrl+s")

    assert on_page(body, settings={"headlines": f"http://127.0.0.1:1/{SECRET}"}) == CONFIG


@pytest.mark.slow
def test_other_settings_are_written_and_the_withheld_ones_stay(on_page):
    async def body(app, pilot):
        app.action_settings("nodes")
        await pilot.pause()
        await pilot.press("enter", "5", "ctrl+s")

    written = on_page(body)
    assert written.startswith(CONFIG)
    assert written.endswith("nodes = 5\n")


@pytest.mark.slow
def test_errors_quote_no_withheld_value(on_page):
    async def conflicting(app, pilot):
        message = await edit(app, pilot, "capital", "enter", "9", "enter")
        assert "needs an exchange's account" in message
        assert SECRET not in message

    async def invalid_file(app, pilot):
        assert await edit(app, pilot, "nodes") == (
            "the file is not valid, defaults are shown: press S in a terminal on the server to see the cause"
        )
        message = await edit(app, pilot, "nodes", "enter", "5", "ctrl+s")
        assert message == "not written: press S in a terminal on the server to see the cause"

    on_page(conflicting, CONFIG)
    on_page(invalid_file, f'on_alert = "tell {SECRET} > file"\n')


@pytest.mark.slow
def test_events_and_captions_name_no_alert_command_or_password(on_page):
    texts = (f"on_alert: /bin/{SECRET} ended with code 1", f"ws://ann:{SECRET}@127.0.0.1:1 is down", "node 2 is back")

    async def body(app, pilot):
        snapshot = app.shown().snapshot
        assert SECRET not in repr(snapshot)
        assert [event.text for event in snapshot.events][1:] == ["ws://***@127.0.0.1:1 is down", "node 2 is back"]

    events = tuple(EventRow(1, Severity.WARNING, "recorder", text) for text in texts)
    on_page(body, events=events, captions=(f"venue ws://ann:{SECRET}@127.0.0.1:1",))
